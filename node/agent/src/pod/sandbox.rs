//! Creation of a Pod's sandbox, with the `hosts`, `hostname` and `resolv.conf` files that its containers share.

use super::container_config::pod_labels;
use super::networking::NetworkAttachment;
use super::spec::{self, PodId};
use super::{dns, qos, user_namespace};
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::metrics::measured;
use api::fields;
use k8s_openapi::api::core::v1::Pod;
use runtime::{NamespaceMode, Sandbox, SandboxConfig};
use std::net::IpAddr;

/// The kernel's limit.
const MAX_HOSTNAME_BYTES: usize = 64;

/// Creates the sandbox of a Pod on its network. `attempt` counts earlier sandboxes.
pub(super) async fn create(
    ctx: &Ctx,
    id: &PodId,
    pod: &Pod,
    attempt: u32,
    network: NetworkAttachment,
) -> Result<Sandbox> {
    if ctx.config.create_files {
        write_dns_files(ctx, id, pod, &network.ips).await?;
    }
    let handler = runtime_handler(ctx, pod).await?;
    let mut ids = None;
    if user_namespace::is_requested(pod) {
        user_namespace::check_handler(ctx, &handler)?;
        ids = Some(user_namespace::ids(&ctx.config, &id.uid).await?);
    }
    let mut config = SandboxConfig {
        user_namespace: ids,
        netns: network.netns,
        handler,
        attempt,
        ..config(ctx, id, pod)
    };
    if network.ips.is_empty() {
        config.port_mappings = super::host_port::mappings(pod);
        config.annotations = pod.metadata.annotations.clone().unwrap_or_default();
    }
    if config.hostname.len() > MAX_HOSTNAME_BYTES {
        let (name, length) = (&config.hostname, config.hostname.len());
        return Err(Error::Pod(format!(
            "failed to construct FQDN from pod hostname and cluster domain, FQDN {name} is too long \
             ({MAX_HOSTNAME_BYTES} characters is the max, {length} characters requested)"
        )));
    }
    let sandbox = super::networking::verify(
        ctx,
        measured("run_podsandbox", ctx.runtime.run_pod_sandbox(config)).await?,
    )
    .await?;
    if network.ips.is_empty() {
        let ips = super::networking::existing_ips(ctx, id, pod, Some(&sandbox));
        if let Err(error) = write_dns_files(ctx, id, pod, &ips).await {
            measured("remove_podsandbox", ctx.runtime.remove_pod_sandbox(&sandbox.id)).await?;
            return Err(error);
        }
    }
    Ok(sandbox)
}

/// Handler of the Pod's RuntimeClass; empty, which means the default runtime, without a class.
async fn runtime_handler(ctx: &Ctx, pod: &Pod) -> Result<String> {
    let class = pod.spec.as_ref().and_then(|spec| spec.runtime_class_name.as_deref());
    let Some(name) = class.filter(|name| !name.is_empty()) else { return Ok(String::new()) };
    let path = format!("/apis/node.k8s.io/v1/runtimeclasses/{name}");
    let class = ctx.client.request(http::Method::GET, &path, None).await?;
    Ok(fields::text(&class, "/handler").to_owned())
}

/// The settings that follow from the Pod alone.
fn config(ctx: &Ctx, id: &PodId, pod: &Pod) -> SandboxConfig {
    let spec = pod.spec.as_ref();
    let mode = |is_host: Option<bool>| match is_host {
        Some(true) => NamespaceMode::Node,
        _ => NamespaceMode::Pod,
    };
    let uses_fqdn = spec.and_then(|spec| spec.set_hostname_as_fqdn).unwrap_or(false);
    let fqdn = spec::fqdn(pod, &ctx.config.cluster_domain).filter(|_| uses_fqdn);
    let hostname = if spec::host_network(pod) {
        // Keeps the node's.
        String::new()
    } else {
        fqdn.unwrap_or_else(|| spec::hostname(pod))
    };
    let context = spec.and_then(|spec| spec.security_context.as_ref());
    let sysctls = context.and_then(|context| context.sysctls.as_ref()).into_iter().flatten();
    SandboxConfig {
        name: id.name.clone(),
        namespace: id.namespace.clone(),
        uid: id.uid.clone(),
        hostname,
        network: mode(spec.and_then(|spec| spec.host_network)),
        ipc: mode(spec.and_then(|spec| spec.host_ipc)),
        pid: mode(spec.and_then(|spec| spec.host_pid)),
        share_processes: spec.and_then(|spec| spec.share_process_namespace).unwrap_or(false),
        sysctls: sysctls
            .map(|one| (crate::sysctls::normalize(&one.name), one.value.clone()))
            .collect(),
        cgroup: qos::cgroup(pod),
        resources: runtime::Resources {
            pids: ctx.config.resources.pod_max_pids.unwrap_or(0),
            ..qos::pod_resources(pod)
        },
        privileged: has_privileged_container(pod),
        log_dir: ctx.config.pod_logs(&id.namespace, &id.name, &id.uid),
        labels: pod_labels(pod, id),
        ..SandboxConfig::default()
    }
}

fn has_privileged_container(pod: &Pod) -> bool {
    let Some(spec) = &pod.spec else { return false };
    let all = spec.init_containers.iter().flatten().chain(&spec.containers);
    all.filter_map(|one| one.security_context.as_ref()).any(|one| one.privileged == Some(true))
}

async fn write_dns_files(ctx: &Ctx, id: &PodId, pod: &Pod, ips: &[IpAddr]) -> Result<()> {
    let config = &ctx.config;
    let dir = config.pod_dir(&id.uid);
    tokio::fs::create_dir_all(&dir).await.map_err(Error::io("create", &dir))?;
    // A node without these files has nothing to add to them.
    let node_hosts = tokio::fs::read_to_string("/etc/hosts").await.unwrap_or_default();
    let node_resolver = tokio::fs::read_to_string(&config.resolv_conf).await.unwrap_or_default();
    let node_resolver = dns::ResolvConf::parse(&node_resolver);
    let hosts = dns::hosts_file(pod, ips, &config.cluster_domain, &node_hosts);
    let resolver =
        dns::resolv_conf(pod, &config.cluster_dns, &config.cluster_domain, &node_resolver);
    let hostname = match self::config(ctx, id, pod).hostname.as_str() {
        "" => tokio::fs::read_to_string("/proc/sys/kernel/hostname").await.unwrap_or_default(),
        name => format!("{name}\n"),
    };
    for (name, text) in
        [("etc-hosts", hosts), ("hostname", hostname), ("resolv.conf", resolver.to_string())]
    {
        let file = dir.join(name);
        tokio::fs::write(&file, text).await.map_err(Error::io("write", &file))?;
    }
    Ok(())
}
