//! Images on nodes: pulls from a registry with secrets and policies, other nodes as sources, archives, commands.

use anyhow::{Context, Result};
use harness::Cluster;
use harness::registry::{Access, Image, Packing, Proxy, Registry, Rules};
use requirements::require;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use suite::namespace::{DEMO_IMAGE, container_status, waiting_reason};
use suite::wait::until;
use suite::{KUBECTL, REGISTRY, SLEEP};

use crate::CLUSTER;

/// Starts a registry that has the demo image as `team/app:1`, and a proxy in front of it that nodes may pull from
/// without TLS.
///
/// All registries have the same layer, but not all in the same compression: nodes keep the blobs of both.
async fn registry(cluster: &Cluster, name: &str, rules: Rules) -> Result<(Registry, Proxy)> {
    let storage = cluster.dir().join(format!("registry-{name}"));
    let registry = Registry::start(&storage, cluster.gateway()?, &Access::default()).await?;
    let packing = if name == "once" { Packing::Zstd } else { Packing::Gzip };
    registry.put("team/app", Some("1"), &image(cluster, name, packing)?)?;
    let proxy = Proxy::start(Rules { upstream: registry.address, ..rules }).await?;
    for node in ["node-1", "node-2"] {
        allow_registry(cluster, node, &proxy.address.to_string(), proxy.address)?;
    }
    Ok((registry, proxy))
}

/// Lets a node pull images of `host` from a registry without TLS.
pub(crate) fn allow_registry(
    cluster: &Cluster,
    node: &str,
    host: &str,
    registry: SocketAddr,
) -> Result<()> {
    let dir = cluster.dir().join(node).join("data/certs.d").join(host);
    std::fs::create_dir_all(&dir)?;
    Ok(std::fs::write(dir.join("hosts.toml"), format!("server = \"http://{registry}\"\n"))?)
}

/// Rules of a proxy that forwards everything.
fn no_rules() -> Rules {
    let upstream = SocketAddr::from(([0, 0, 0, 0], 0));
    Rules { upstream, cut_after: None, token_for: None }
}

/// An image with the layer of the demo image. Its configuration has the test's name: credentials and names of equal
/// images would be shared between tests.
fn image(cluster: &Cluster, test: &str, packing: Packing) -> Result<Image> {
    let env = ["PATH=/bin".to_owned(), format!("TEST={test}")];
    let config = json!({"Env": env, "Cmd": ["sh", "-c", SLEEP]});
    Image::new(&config, &[(demo_layer(cluster)?, packing)])
}

fn demo_layer(cluster: &Cluster) -> Result<Vec<u8>> {
    let mut archive = tar::Archive::new(std::fs::File::open(cluster.dir().join("demo-image.tar"))?);
    for entry in archive.entries()? {
        let mut entry = entry?;
        if entry.path()? == Path::new("layer.tar") {
            let mut layer = Vec::new();
            std::io::Read::read_to_end(&mut entry, &mut layer)?;
            return Ok(layer);
        }
    }
    anyhow::bail!("no layer in the demo image")
}

/// Spec of a Pod that runs an image on a node.
fn pod(node: &str, image: &str, policy: &str) -> Value {
    json!({"nodeName": node, "containers": [{"image": image, "imagePullPolicy": policy}]})
}

#[tokio::test(flavor = "multi_thread")]
async fn image_is_downloaded_once_for_several_pods() -> Result<()> {
    require!(Containers, KUBECTL, REGISTRY);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("once").await?;
    let (_registry, proxy) = registry(&cluster, "once", no_rules()).await?;
    let image = format!("{}/team/app:1", proxy.address);
    for at in 0..4 {
        ns.pod(&format!("pod-{at}"), pod("node-1", &image, "IfNotPresent")).await?;
    }
    for at in 0..4 {
        let pod = ns.until_ready(&format!("pod-{at}")).await;
        let id = container_status(&pod, "c")["imageID"].as_str().unwrap_or_default().to_owned();
        assert!(id.starts_with(&format!("{}/team/app@sha256:", proxy.address)), "{id}");
    }
    let requests = proxy.requests();
    let mut blobs: Vec<&String> = requests.iter().filter(|one| one.contains("/blobs/")).collect();
    let all = blobs.len();
    blobs.sort();
    blobs.dedup();
    assert_eq!(all, blobs.len(), "a blob was downloaded twice: {requests:?}");
    ns.until_event("pod-0", "Pulling", &format!("Pulling image \"{image}\"")).await;
    let message = ns.until_event("pod-0", "Pulled", "Successfully pulled image").await;
    assert!(message.contains(" including waiting). Image size: "), "{message}");
    assert!(message.ends_with(" bytes."), "{message}");
    ns.pod("later", pod("node-1", &image, "IfNotPresent")).await?;
    ns.until_ready("later").await;
    ns.until_event("later", "Pulled", "already present on machine and can be accessed").await;
    ns.pod("always", pod("node-1", &image, "Always")).await?;
    ns.until_ready("always").await;
    ns.until_event("always", "Pulled", "Successfully pulled image").await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn private_image_needs_a_pull_secret_also_when_it_is_present() -> Result<()> {
    require!(Containers, KUBECTL, REGISTRY);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("private").await?;
    let token_for = Some(("me".to_owned(), "secret".to_owned()));
    let (_registry, proxy) =
        registry(&cluster, "private", Rules { token_for, ..no_rules() }).await?;
    let image = format!("{}/team/app:1", proxy.address);
    let mut spec = pod("node-1", &image, "IfNotPresent");
    spec["imagePullSecrets"] = json!([{"name": "pull"}]);
    ns.pod("authorized", spec).await?;
    ns.until_waiting("authorized", "c", "ImagePullBackOff").await;
    ns.until_event("authorized", "Failed", "pull access denied").await;
    ns.until_event("authorized", "BackOff", "Back-off pulling image").await;
    ns.until_event("authorized", "FailedToRetrieveImagePullSecret", "(pull)").await;
    let server = format!("--docker-server={}", proxy.address);
    let secret = ["create", "secret", "docker-registry", "pull", &server];
    let user = ["--docker-username=me", "--docker-password=secret"];
    ns.kubectl.stdout(&[&secret[..], &user[..]].concat()).await?;
    ns.until_ready("authorized").await;

    ns.pod("pulls", pod("node-1", &image, "IfNotPresent")).await?;
    ns.pod("never", pod("node-1", &image, "Never")).await?;
    let denied = |pod: &Value| waiting_reason(pod, "c").contains("ImagePull");
    ns.until("pulls", "is denied the image", denied).await;
    ns.until_waiting("never", "c", "ErrImageNeverPull").await;
    let account = json!({"metadata": {"name": "puller"}, "imagePullSecrets": [{"name": "pull"}]});
    ns.post("v1/serviceaccounts", account).await?;
    let mut spec = pod("node-1", &image, "Never");
    spec["serviceAccountName"] = "puller".into();
    ns.pod("account", spec).await?;
    ns.until_ready("account").await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn other_nodes_serve_an_image_whose_registry_is_down() -> Result<()> {
    require!(Containers, KUBECTL, REGISTRY);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("registry-down").await?;
    let (registry, proxy) = registry(&cluster, "down", no_rules()).await?;
    let image = format!("{}/team/app:1", proxy.address);
    ns.pod("first", pod("node-1", &image, "IfNotPresent")).await?;
    ns.until_ready("first").await;
    let nodes_with_image = || async {
        let list = cluster.trireme(&["image", "list"]).await.unwrap_or_default();
        list.lines().filter(|line| line.contains(&image)).count()
    };
    until("one node has the image", || async { nodes_with_image().await == 1 }).await;
    // Nodes find images by each other's status. An earlier pull would fail and back off.
    until("the status of that node lists the image", || async {
        ns.client.text("/api/v1/nodes/node-1").await.is_ok_and(|node| node.contains(&image))
    })
    .await;
    drop((registry, proxy));
    ns.pod("second", pod("node-2", &image, "IfNotPresent")).await?;
    ns.until_ready("second").await;
    assert_eq!(nodes_with_image().await, 2);
    ns.pod("always", pod("node-2", &image, "Always")).await?;
    let waits = |pod: &Value| waiting_reason(pod, "c").contains("ImagePull");
    ns.until("always", "waits for the registry, as upstream", waits).await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn unavailable_image_is_the_reason_for_which_a_container_waits() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("unavailable").await?;
    let cases = [
        ("absent", "registry.invalid/absent:1", "Never", "ErrImageNeverPull"),
        ("pulled", "registry.invalid/absent:1", "IfNotPresent", "ImagePullBackOff"),
        ("misnamed", "Bad:1", "IfNotPresent", "InvalidImageName"),
    ];
    for (name, image, policy, _) in cases {
        ns.pod(name, pod("node-1", image, policy)).await?;
    }
    for (name, _, _, reason) in cases {
        ns.until_waiting(name, "c", reason).await;
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_archive_starts_the_pod_that_waits_for_its_image() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("archives").await?;
    let (by_command, by_directory) = ("example.invalid/command:1", "example.invalid/directory:1");
    for (name, image) in [("command", by_command), ("directory", by_directory)] {
        ns.pod(name, pod("node-2", image, "Never")).await?;
        ns.until_waiting(name, "c", "ErrImageNeverPull").await;
    }
    let image = image(&cluster, "archives", Packing::Gzip)?;
    let archive = cluster.dir().join("command.tar");
    std::fs::write(&archive, image.to_archive(by_command)?)?;
    let archive = archive.to_str().context("the path is UTF-8")?;
    let imported = cluster.trireme(&["image", "import", archive]).await?;
    let nodes = imported.lines().filter(|line| line.contains(by_command)).count();
    assert_eq!(nodes, 2, "{imported}");
    ns.until_ready("command").await;
    let directory = cluster.dir().join("node-2/data/images");
    std::fs::write(directory.join(".partial"), image.to_archive(by_directory)?)?;
    std::fs::rename(directory.join(".partial"), directory.join("directory.tar"))?;
    ns.until_ready("directory").await;
    let list = cluster.trireme(&["image", "list"]).await?;
    assert!(list.contains(by_command) && list.contains(DEMO_IMAGE), "{list}");
    let error = cluster.trireme(&["image", "import", "/etc/passwd"]).await;
    let error = format!("{:#}", error.err().context("the file is no archive")?);
    assert!(error.contains("passwd"), "{error}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_pull_export_import_and_remove_images_of_a_node() -> Result<()> {
    require!(Containers, KUBECTL, REGISTRY);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("commands").await?;
    let (_registry, proxy) = registry(&cluster, "commands", no_rules()).await?;
    let image = format!("{}/team/app:1", proxy.address);
    ns.pod("user", pod("node-1", &image, "IfNotPresent")).await?;
    ns.until_ready("user").await;
    let root = cluster.dir().join("node-1/data");
    let root = format!("--root-dir={}", root.display());
    let list = cluster.trireme(&["image", "list", &root]).await?;
    let fields = list.lines().map(|line| line.split('\t').collect::<Vec<_>>());
    let entry = fields.into_iter().find(|fields| fields[1].split(',').any(|one| one == image));
    let id = entry.and_then(|fields| fields.get(2).map(ToString::to_string)).context("an ID")?;
    // By ID, as the name could be removed while the image has another one.
    let error = cluster.trireme(&["image", "remove", &id, &root]).await;
    let error = format!("{:#}", error.err().context("the image is in use")?);
    assert!(error.contains("in use") && error.contains("of Pod"), "{error}");
    let pulled = cluster.trireme(&["image", "pull", &image, &root]).await?;
    assert!(pulled.contains(&image) && pulled.contains("MB/s"), "{pulled}");
    let archive = cluster.dir().join("exported.tar");
    let output = format!("--output={}", archive.display());
    cluster.trireme(&["image", "export", &image, &output, &root]).await?;
    let other = cluster.dir().join("other-node");
    std::fs::create_dir(&other)?;
    let other = format!("--root-dir={}", other.display());
    let archive = archive.to_str().context("the path is UTF-8")?;
    cluster.trireme(&["image", "import", archive, &other]).await?;
    let list = cluster.trireme(&["image", "list", &other]).await?;
    assert!(list.contains(&image), "{list}");
    cluster.trireme(&["image", "remove", &image, &other]).await?;
    assert_eq!(cluster.trireme(&["image", "list", &other]).await?, "");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn credential_provider_plugin_gives_access_to_a_private_registry() -> Result<()> {
    require!(Containers, KUBECTL, REGISTRY);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("plugin").await?;
    let storage = cluster.dir().join("registry-plugin");
    let user = Some(("plugin".to_owned(), "secret".to_owned()));
    let access = Access { user, ..Access::default() };
    let registry = Registry::start(&storage, cluster.gateway()?, &access).await?;
    registry.put("team/app", Some("1"), &image(&cluster, "plugin", Packing::Gzip)?)?;
    // The plugin has credentials only for one of the names.
    for host in ["registry.test", "other.test"] {
        allow_registry(&cluster, "node-1", host, registry.address)?;
        ns.pod(host, pod("node-1", &format!("{host}/team/app:1"), "IfNotPresent")).await?;
    }
    ns.until_ready("registry.test").await;
    ns.until_event("other.test", "Failed", "pull access denied").await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn image_of_127_layers_runs_without_root_on_a_low_port() -> Result<()> {
    require!(Containers, KUBECTL, REGISTRY);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("layers").await?;
    let (registry, proxy) = registry(&cluster, "layers", no_rules()).await?;
    let mut layers = vec![(demo_layer(&cluster)?, Packing::Gzip)];
    for number in 1..127 {
        let (mut layer, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_ustar());
        header.set_size(0);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        layer.append_data(&mut header, format!("layer-{number}"), std::io::empty())?;
        layers.push((layer.into_inner()?, Packing::Gzip));
    }
    let config = json!({"Env": ["PATH=/bin"], "User": "1000", "Cmd": ["sh", "-c", SLEEP]});
    registry.put("deep", Some("1"), &Image::new(&config, &layers)?)?;
    ns.pod("deep", pod("node-1", &format!("{}/deep:1", proxy.address), "Always")).await?;
    ns.until_ready("deep").await;
    let script = "httpd -p 80 >/dev/null 2>&1 && id -u && ls /layer-* | wc -l";
    assert_eq!(ns.exec("deep", script).await?, "1000\n126\n");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_uses_the_proxy_of_the_environment_and_the_credentials_of_the_node() -> Result<()> {
    require!(Containers, KUBECTL, REGISTRY);
    let cluster = CLUSTER.acquire().await?;
    let access = Access { user: Some(("me".into(), "secret".into())), ..Access::default() };
    let storage = cluster.dir().join("registry-proxied");
    let registry = Registry::start(&storage, cluster.gateway()?, &access).await?;
    registry.put("app", Some("1"), &image(&cluster, "proxied", Packing::Gzip)?)?;
    let proxy = Proxy::start(Rules { upstream: registry.address, ..no_rules() }).await?;
    let (host, root) = (registry.address.to_string(), cluster.dir().join("proxied/data"));
    allow_registry(&cluster, "proxied", &host, registry.address)?;
    let credentials = json!({"auths": {&host: {"username": "me", "password": "secret"}}});
    std::fs::write(root.join("config.json"), credentials.to_string())?;
    for (no_proxy, is_proxied) in
        [(registry.address.ip().to_string(), false), (String::new(), true)]
    {
        let mut pull = tokio::process::Command::new(harness::binary());
        pull.args(["image", "pull", &format!("{host}/app:1"), "--root-dir"]).arg(&root);
        pull.env_clear().env("HTTP_PROXY", format!("http://{}", proxy.address));
        let output = pull.env("NO_PROXY", no_proxy).output().await?;
        assert!(output.status.success(), "{output:?}");
        assert_eq!(!proxy.requests().is_empty(), is_proxied);
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn image_volumes_are_pulled_with_secrets_mounted_read_only_and_kept() -> Result<()> {
    require!(Containers, KUBECTL, REGISTRY);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("image-volume").await?;
    let token_for = Some(("me".to_owned(), "secret".to_owned()));
    let (_registry, proxy) =
        registry(&cluster, "volume", Rules { token_for, ..no_rules() }).await?;
    let image = format!("{}/team/app:1", proxy.address);
    let spec = |policy: &str, sub_path: &str, secret: &str| {
        let mounts = json!([{"name": "v", "mountPath": "/all"},
            {"name": "v", "mountPath": "/part", "subPath": sub_path}]);
        json!({"nodeName": "node-1", "imagePullSecrets": [{"name": secret}],
            "containers": [{"command": ["sh", "-c", SLEEP], "volumeMounts": mounts}],
            "volumes": [{"name": "v", "image": {"reference": image, "pullPolicy": policy}}]})
    };
    ns.pod("user", spec("Always", "bin", "login")).await?;
    ns.until_waiting("user", "c", "ImagePullBackOff").await;
    let server = format!("--docker-server={}", proxy.address);
    let login = [server.as_str(), "--docker-username=me", "--docker-password=secret"];
    let create = ["create", "secret", "docker-registry", "login"];
    ns.kubectl.stdout(&[&create[..], &login].concat()).await?;
    ns.until_ready("user").await;
    let found =
        ns.exec("user", "cmp /all/bin/busybox /part/busybox && ! touch /all/x 2>&1").await?;
    assert!(found.contains("Read-only"), "{found}");
    let root = format!("--root-dir={}", cluster.dir().join("node-1/data").display());
    let error = cluster.trireme(&["image", "remove", &image, &root]).await.err();
    assert!(format!("{error:?}").contains("in use"), "{error:?}");
    ns.pod("stranger", spec("Never", "bin", "none")).await?;
    ns.pod("typo", spec("IfNotPresent", "nib", "login")).await?;
    ns.until_waiting("stranger", "c", "ErrImageNeverPull").await;
    ns.until_event("typo", "Failed", "failed to ensure image subpath \"nib\"").await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_aci_runs_with_its_user_variables_and_writable_mount_points() -> Result<()> {
    require!(Containers, KUBECTL, Program("actool"));
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("aci").await?;
    let layout = cluster.dir().join("aci");
    std::fs::create_dir_all(layout.join("rootfs/data/old"))?;
    tar::Archive::new(&demo_layer(&cluster)?[..]).unpack(layout.join("rootfs"))?;
    std::os::unix::fs::chown(layout.join("rootfs/data"), Some(7), None)?;
    let script = "touch /data/new && echo $(id -u):$(id -g) $WORD $(ls /data; stat -c %u /v/data)";
    let manifest = json!({"acKind": "ImageManifest", "acVersion": "0.8.11",
        "name": "trireme.local/aci", "labels": [{"name": "version", "value": "1"}],
        "app": {"exec": ["/bin/sh", "-c", script], "user": "7", "group": "8",
            "environment": [{"name": "WORD", "value": "rkt"}],
            "mountPoints": [{"name": "data", "path": "/data"}]}});
    std::fs::write(layout.join("manifest"), manifest.to_string())?;
    let file = cluster.dir().join("app.aci").display().to_string();
    let mut build = tokio::process::Command::new("actool");
    assert!(build.arg("build").arg(&layout).arg(&file).status().await?.success());
    let root = format!("--root-dir={}", cluster.dir().join("node-1/data").display());
    cluster.trireme(&["image", "import", &file, &root]).await?;
    let mut spec = pod("node-1", "trireme.local/aci:1", "Never");
    spec["restartPolicy"] = "Never".into();
    spec["containers"][0]["securityContext"] = json!({"readOnlyRootFilesystem": true});
    spec["volumes"] = json!([{"name": "v", "image": {"reference": "trireme.local/aci:1"}}]);
    spec["containers"][0]["volumeMounts"] = json!([{"name": "v", "mountPath": "/v"}]);
    for (name, host_users) in [("app", true), ("mapped", false)] {
        spec["hostUsers"] = host_users.into();
        ns.pod(name, spec.clone()).await?;
        let (_, pod) = ns.until_finished(name).await;
        assert_eq!(ns.logs(name, &[]).await?, "7:8 rkt new old 7\n", "{}", pod["status"]);
    }
    cluster.release().await
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn containerd_pulls_with_the_secret_of_a_pod_and_for_that_pod_only() -> Result<()> {
        require!(Containers, KUBECTL, REGISTRY, Program("containerd"));
        let options =
            harness::Options { masters: 1, nodes: 1, runtime: "cri", ..Default::default() };
        let mut cluster = Cluster::isolated(options.with_upstream_profile()).await?;
        let ns = suite::namespace::Namespace::create(&cluster, "private").await?;
        let token_for = Some(("me".to_owned(), "secret".to_owned()));
        let (_registry, proxy) =
            registry(&cluster, "private", Rules { token_for, ..no_rules() }).await?;
        let (host, image) = (proxy.address, format!("{}/team/app:1", proxy.address));
        let dir = cluster.dir().join(format!("node-1/engine/certs.d/{host}"));
        std::fs::create_dir_all(&dir)?;
        std::fs::write(
            dir.join("hosts.toml"),
            format!("server = \"http://{host}\"\n[host.\"http://{host}\"]\n"),
        )?;
        let secret = format!(
            "create secret docker-registry pull --docker-server={host} --docker-username=me --docker-password=secret"
        );
        ns.kubectl.stdout(&secret.split(' ').collect::<Vec<_>>()).await?;
        let mut spec = pod("node-1", &image, "IfNotPresent");
        spec["imagePullSecrets"] = json!([{"name": "pull"}]);
        ns.pod("authorized", spec).await?;
        let id = container_status(&ns.until_ready("authorized").await, "c")["imageID"].to_string();
        assert!(id.contains("/team/app@sha256:"), "{id}");
        ns.pod("other", pod("node-1", &image, "IfNotPresent")).await?;
        ns.until_waiting("other", "c", "ImagePullBackOff").await;
        cluster.stop().await?;
        Ok(())
    }
}
