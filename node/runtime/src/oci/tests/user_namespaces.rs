//! Pods with `hostUsers: false`.

use super::*;
use requirements::Requirement;
use std::fs;
use std::os::unix::fs::{MetadataExt, chown};

const IDS: IdRange = IdRange { first: 3 << 16, length: 1 << 16 };
const KERNEL: Requirement =
    Requirement::Condition("Linux 5.19", || oci::is_kernel_at_least([5, 19]));

async fn node(runtime: &str) -> Node {
    let mut node = Node::with_runtime("userns", |_| runtime.into()).await;
    node.driver.sandbox_template.user_namespace = Some(IDS);
    node
}

#[tokio::test]
async fn root_of_the_pod_is_not_the_nodes_and_files_keep_their_owners() {
    requirements::require!(Containers, KERNEL);
    let node = node("runc").await;
    let volume = node.dir.path().join("volume");
    stdx::file::replace_unsynced(&volume.join("old"), b"", 0o600).unwrap();
    chown(volume.join("old"), Some(7), Some(8)).unwrap();
    let sysctls = [("kernel.shm_rmid_forced".into(), "1".into())].into();
    let config = SandboxConfig { sysctls, share_processes: true, ..node.sandbox_config() };
    let sandbox = node.runtime.run_pod_sandbox(config).await.unwrap();
    let mut config = node.shell("echo up >/dev/stdout; sleep 1000");
    config.mounts =
        vec![Mount { source: Some(volume.clone()), target: "/v".into(), ..Mount::default() }];
    config.security.add_capabilities = vec!["ALL".into()];
    config.security.unmasked_proc = true;
    let id = node.start(&sandbox, config).await;
    node.until_up().await;
    for (script, expected) in [
        ("echo $(cat /proc/self/uid_map)", "0 196608 65536"),
        (
            "touch /bin/new /v/new /dev/shm/new && echo $(stat -c %u:%g / /bin/sh /v/old)",
            "0:0 0:0 7:8",
        ),
        ("ip link set lo mtu 2000 && cat /sys/class/net/lo/mtu", "2000"),
        ("cat /proc/sys/kernel/shm_rmid_forced", "1"),
        ("grep -c ' /proc' /proc/mounts", "1"),
        ("readlink /proc/1/root || echo hidden", "hidden"),
    ] {
        assert_eq!(node.run_in(&id, script).await.trim(), expected, "{script}");
    }
    let pid = node.runtime.inspect_container(&id).await.unwrap().pid.unwrap();
    let paths = [format!("/proc/{pid}").into(), volume.join("old"), volume.join("new")];
    assert_eq!(paths.map(|path| path.metadata().unwrap().uid()), [IDS.first, 7, 0]);
    node.runtime.remove_pod_sandbox(&sandbox.id).await.unwrap();
    assert_eq!(fs::read_dir(volume).unwrap().count(), 2);
    node.cleanup().await;
}

#[tokio::test]
async fn a_volume_whose_ids_cannot_be_mapped_has_to_be_read_only() {
    requirements::require!(Containers, KERNEL);
    let node = node("runc").await;
    let sandbox = node.sandbox().await;
    let source = Some("/proc/version".into());
    let mut config = node.shell("grep Linux /v");
    config.mounts = vec![Mount { source, target: "/v".into(), ..Mount::default() }];
    let id = node.runtime.create_container(&sandbox.id, config.clone()).await.unwrap();
    let error = node.runtime.start_container(&id).await.unwrap_err().to_string();
    assert!(error.contains("mount /v: `hostUsers: false` needs a file system"), "{error}");
    config.mounts[0].read_only = true;
    node.succeeds(config).await;
    node.cleanup().await;
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn runc_and_crun_keep_the_contract_in_a_user_namespace() {
        requirements::require!(Containers, KERNEL, Program("crun"));
        for runtime in ["runc", CRUN] {
            let node = node(runtime).await;
            contract::run_all(&node, &[]).await;
            node.cleanup().await;
        }
    }
}
