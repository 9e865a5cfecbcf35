//! A node's image store against a real registry on loopback: compressions, platforms, credentials, mirrors, and
//! interrupted downloads.

use anyhow::{Context, Result};
use harness::registry::{Access, Image, Packing, Proxy, Registry, Rules, architecture, index};
use registry::{Credential, Hosts};
use requirements::require;
use runtime::Pull;
use runtime::image::Store;
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stdx::pki::{Authority, CertSpec};
use suite::REGISTRY;

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// `cap_net_bind_service=ep` as an extended attribute.
const CAPABILITY: &[u8] = &[1, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// An image store in a temporary directory.
struct Node {
    dir: tempfile::TempDir,
    store: Arc<Store>,
}

impl Node {
    fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let store = Arc::new(Store::open(&dir.path().join("images"))?);
        Ok(Self { dir, store })
    }

    async fn pull(
        &self,
        image: &str,
        credential: Option<(&str, &str)>,
    ) -> runtime::Result<runtime::Image> {
        let credential = credential.map(|(name, password)| Credential {
            username: name.into(),
            password: password.into(),
            ..Credential::default()
        });
        let hosts = Hosts { dirs: vec![self.dir.path().join("certs.d")] };
        let keys = vec![runtime::NODE_PODS_ACCESSIBLE.into()];
        let wanted = Pull { image: image.into(), credential, keys, hosts, ..Pull::default() };
        self.store.pull(wanted).await
    }

    /// Path of a file in the topmost layer that has it.
    fn file(&self, image: &str, name: &str) -> Result<PathBuf> {
        let record = self.store.resolve(image).context("the image is present")?;
        let mut dirs = self.store.lower_dirs(&record).into_iter().map(|dir| dir.join(name));
        dirs.find(|path| path.exists()).with_context(|| format!("no {name} in {image}"))
    }
}

/// Name, content and extended attributes.
type File<'a> = (&'a str, &'a [u8], &'a [(&'a str, &'a [u8])]);

/// A tar archive.
fn tar(files: &[File<'_>]) -> Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, bytes, attributes) in files {
        tar.append_pax_extensions(attributes.iter().copied())?;
        let mut header = tar::Header::new_ustar();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o755);
        header.set_uid(7);
        header.set_gid(8);
        tar.append_data(&mut header, name, *bytes)?;
    }
    Ok(tar.into_inner()?)
}

/// An image with one file, `text`.
fn small(text: &str) -> Result<Image> {
    Image::new(&json!({}), &[(tar(&[("text", text.as_bytes(), &[])])?, Packing::Gzip)])
}

#[tokio::test(flavor = "multi_thread")]
async fn layers_of_all_compressions_are_unpacked_for_this_platform() -> Result<()> {
    require!(Root, REGISTRY);
    let node = Node::new()?;
    let registry =
        Registry::start(&node.dir.path().join("registry"), LOOPBACK, &Access::default()).await?;
    let attribute: &[(&str, &[u8])] = &[("SCHILY.xattr.security.capability", CAPABILITY)];
    let layers = [
        (tar(&[("plain", b"1", &[]), ("both", b"old", &[])])?, Packing::Plain),
        (tar(&[("gzip", b"2", attribute)])?, Packing::Gzip),
        (tar(&[("zstd", b"3", &[]), ("both", b"new", &[])])?, Packing::Zstd),
    ];
    let image = Image::new(&json!({"User": "7"}), &layers)?;
    let other = small("for another platform")?;
    let all = index(&[("s390x", &other), (architecture(), &image)]);
    registry.put("team/app", None, &image)?;
    registry.put("team/app", None, &other)?;
    registry.put("team/app", Some("1"), &all)?;
    let proxy =
        Proxy::start(Rules { upstream: registry.address, cut_after: None, token_for: None });
    let proxy = proxy.await?;

    let name = format!("{}/team/app:1", proxy.address);
    let pulled = node.pull(&name, None).await?;
    assert_eq!((&pulled.tags, pulled.user.as_str()), (&vec![name.clone()], "7"));
    assert_eq!(pulled.digests, [format!("{}/team/app@{}", proxy.address, all.digest)]);
    for (file, text) in [("plain", "1"), ("gzip", "2"), ("zstd", "3"), ("both", "new")] {
        assert_eq!(std::fs::read_to_string(node.file(&name, file)?)?, text);
    }
    let attribute = xattr::get(node.file(&name, "gzip")?, "security.capability")?;
    assert_eq!(attribute.as_deref(), Some(CAPABILITY));

    // A present image is checked with HEAD requests and not downloaded again, under any name.
    let before = proxy.requests().len();
    let by_digest = format!("{}/team/app@{}", proxy.address, image.digest);
    for name in [&name, &by_digest] {
        assert_eq!(node.pull(name, None).await?.id, pulled.id);
    }
    let after = proxy.requests()[before..].to_vec();
    assert!(after.iter().all(|request| request.starts_with("HEAD ")), "{after:?}");
    let missing = node.pull(&format!("{}/team/app:2", proxy.address), None).await;
    let error = stdx::chain(&missing.unwrap_err());
    assert!(
        error.contains("failed to resolve reference") && error.ends_with("team/app:2: not found"),
        "{error}"
    );
    export_and_import(&node, &name, &pulled)
}

/// Exports an image, imports it into another store and removes it.
fn export_and_import(node: &Node, name: &str, pulled: &runtime::Image) -> Result<()> {
    let archive = node.dir.path().join("app.tar");
    node.store.export(&[name.to_owned()], &archive)?;
    let other = Node::new()?;
    let imported = other.store.import(&archive)?;
    assert_eq!((&imported[0].id, &imported[0].tags), (&pulled.id, &pulled.tags));
    node.store.remove(name)?;
    for dir in ["layers", "blobs"] {
        let left = std::fs::read_dir(node.dir.path().join("images").join(dir))?.count();
        assert_eq!(left, 0, "{dir} are deleted");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_download_resumes_with_a_range_request() -> Result<()> {
    require!(Root, REGISTRY);
    let node = Node::new()?;
    let registry =
        Registry::start(&node.dir.path().join("registry"), LOOPBACK, &Access::default()).await?;
    // Random bytes can't be compressed.
    let bytes: Vec<u8> = std::iter::repeat_with(rand::random).take(1 << 20).collect();
    let image = Image::new(&json!({}), &[(tar(&[("data", &bytes, &[])])?, Packing::Gzip)])?;
    registry.put("app", Some("1"), &image)?;
    let rules = Rules { upstream: registry.address, cut_after: Some(300_000), token_for: None };
    let proxy = Proxy::start(rules).await?;
    let name = format!("{}/app:1", proxy.address);
    node.pull(&name, None).await?;
    assert_eq!(std::fs::read(node.file(&name, "data")?)?, bytes);
    let requests = proxy.requests();
    let ranges: Vec<_> = requests.iter().filter(|request| request.contains("bytes=")).collect();
    assert!(ranges.len() >= 3, "{requests:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn layer_with_a_wrong_digest_is_rejected() -> Result<()> {
    require!(Root, REGISTRY);
    let node = Node::new()?;
    let registry =
        Registry::start(&node.dir.path().join("registry"), LOOPBACK, &Access::default()).await?;
    let mut bad = small("good")?;
    let layer = bad.blobs.iter_mut().find(|(_, bytes)| bytes.starts_with(&[0x1f, 0x8b]));
    let last = layer.context("a layer")?.1.last_mut().context("bytes")?;
    *last ^= 1;
    registry.put("bad", Some("1"), &bad)?;
    let error = node.pull(&format!("{}/bad:1", registry.address), None).await;
    let error = stdx::chain(&error.unwrap_err());
    assert!(error.contains("layer sha256:"), "{error}");
    assert_eq!(node.store.list().len(), 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn registry_with_basic_or_token_authentication_needs_credentials() -> Result<()> {
    require!(Root, REGISTRY);
    let node = Node::new()?;
    let user = ("me".to_owned(), "secret".to_owned());
    let access = Access { user: Some(user.clone()), ..Access::default() };
    let closed = Registry::start(&node.dir.path().join("closed"), LOOPBACK, &access).await?;
    let open = Registry::start(&node.dir.path().join("open"), LOOPBACK, &Access::default()).await?;
    let rules = Rules { upstream: open.address, cut_after: None, token_for: Some(user) };
    let proxy = Proxy::start(rules).await?;
    for registry in [&closed, &open] {
        registry.put("private", Some("1"), &small("private")?)?;
    }
    for (kind, address) in [("basic", closed.address), ("token", proxy.address)] {
        let name = format!("{address}/private:1");
        for wrong in [None, Some(("me", "wrong"))] {
            let error = stdx::chain(&node.pull(&name, wrong).await.unwrap_err());
            assert!(error.contains("pull access denied"), "{kind}: {error}");
        }
        node.pull(&name, Some(("me", "secret"))).await?;
        assert_eq!(std::fs::read_to_string(node.file(&name, "text")?)?, "private");
    }
    Ok(())
}

/// Writes a CA certificate, and a certificate for loopback with its key.
fn certificates(dir: &Path) -> Result<(PathBuf, PathBuf, PathBuf)> {
    let authority = Authority::create("a private authority")?;
    let spec = CertSpec {
        cn: "registry".into(),
        ips: vec![LOOPBACK],
        server: true,
        ..CertSpec::default()
    };
    let issued = authority.issue(&spec)?;
    let files = ["ca.pem", "tls.crt", "tls.key"].map(|name| dir.join(name));
    for (file, text) in files.iter().zip([authority.cert_pem(), &issued.cert_pem, &issued.key_pem])
    {
        std::fs::write(file, text)?;
    }
    let [ca, cert, key] = files;
    Ok((ca, cert, key))
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_serves_images_while_the_registry_is_down() -> Result<()> {
    require!(Root, REGISTRY);
    let node = Node::new()?;
    let (ca, cert, key) = certificates(node.dir.path())?;
    let access = Access { tls: Some((cert, key)), ..Access::default() };
    let mirror = Registry::start(&node.dir.path().join("mirror"), LOOPBACK, &access).await?;
    mirror.put("library/tool", Some("latest"), &small("from the mirror")?)?;
    // The port is free: connections are refused.
    let down = std::net::TcpListener::bind((LOOPBACK, 0))?.local_addr()?;
    let hosts = node.dir.path().join("certs.d/docker.io");
    std::fs::create_dir_all(&hosts)?;
    let file = |ca: &str| {
        format!(
            "server = \"https://{down}\"\n[host.\"https://{down}\"]\n[host.\"https://{}\"]\n{ca}",
            mirror.address
        )
    };
    std::fs::write(hosts.join("hosts.toml"), file(""))?;
    let error = stdx::chain(&node.pull("tool", None).await.unwrap_err());
    assert!(error.contains("failed to do request"), "{error}");
    std::fs::write(
        hosts.join("hosts.toml"),
        file(&format!("ca = {:?}", ca.display().to_string())),
    )?;
    let pulled = node.pull("tool", None).await?;
    assert_eq!(pulled.tags, ["docker.io/library/tool:latest"]);
    assert_eq!(std::fs::read_to_string(node.file("tool", "text")?)?, "from the mirror");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_layer_is_restored_by_a_pull() -> Result<()> {
    require!(Root, REGISTRY);
    let node = Node::new()?;
    let registry =
        Registry::start(&node.dir.path().join("registry"), LOOPBACK, &Access::default()).await?;
    registry.put("app", Some("1"), &small("restored")?)?;
    let name = format!("{}/app:1", registry.address);
    node.pull(&name, None).await?;
    std::fs::remove_dir_all(node.dir.path().join("images/layers"))?;
    node.pull(&name, None).await?;
    assert_eq!(std::fs::read_to_string(node.file(&name, "text")?)?, "restored");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn digests_of_a_private_image_give_no_access_to_its_stored_content() -> Result<()> {
    require!(Root, REGISTRY);
    let node = Node::new()?;
    let registry =
        Registry::start(&node.dir.path().join("registry"), LOOPBACK, &Access::default()).await?;
    let pull = async |repository: &str, image: &Image, key: &str| {
        registry.put(repository, Some("1"), image)?;
        let image = format!("{}/{repository}:1", registry.address);
        anyhow::Ok(
            node.store.pull(Pull { image, keys: vec![key.into()], ..Pull::default() }).await?,
        )
    };
    let private = small("private")?;
    pull("private", &private, "secret:owner").await?;
    let (mut no_config, mut no_layer) = (private.clone(), private.clone());
    no_config.blobs.remove(0);
    no_layer.blobs.remove(1);
    let no_manifest = index(&[(architecture(), &private)]);
    for (repository, image) in [("a", &no_manifest), ("b", &no_config), ("c", &no_layer)] {
        let error = pull(repository, image, "secret:other").await.err().context(repository)?;
        assert!(format!("{error:#}").contains("not found"), "{error:#}");
    }
    // The owner needs no download, and a repository that has all content gives access.
    pull("d", &no_layer, "secret:owner").await?;
    pull("copy", &private, "secret:other").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn image_pulled_with_credentials_of_the_node_is_not_public_for_other_nodes() -> Result<()> {
    require!(Root, REGISTRY);
    let node = Node::new()?;
    let registry =
        Registry::start(&node.dir.path().join("registry"), LOOPBACK, &Access::default()).await?;
    for (name, credential) in [("public", None), ("private", Some(("me", "secret")))] {
        registry.put(name, Some("latest"), &small(name)?)?;
        let repository = format!("{}/{name}", registry.address);
        let image = node.pull(&repository, credential).await?;
        assert!(image.allows(&repository, &[]), "all Pods of this node may use it");
        let blob = node.store.shared_blob(&repository, &image.id).context("a blob")?;
        assert_eq!(blob.keys.contains(runtime::NODE_PODS_ACCESSIBLE), credential.is_none());
    }
    Ok(())
}
