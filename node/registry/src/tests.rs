//! References, credentials and host configurations. Pulls are tested in
//! `tests/suite/tests/cluster/image_pull.rs`.

use crate::hosts::Hosts;
use crate::{Credential, Keyring, Reference};
use tempfile::TempDir;

#[test]
fn references_are_split_into_registry_repository_and_tag_or_digest() {
    let parts = |text: &str| {
        let parsed = Reference::parse(text).unwrap();
        (parsed.registry.clone(), parsed.repository.clone(), parsed.to_string())
    };
    let full = |text: &str| parts(text).2;
    assert_eq!(full("busybox"), "docker.io/library/busybox:latest");
    assert_eq!(full("me/app:2"), "docker.io/me/app:2");
    for host in ["", "index."].map(|old| format!("{old}{}", crate::reference::DEFAULT_REGISTRY)) {
        assert_eq!(full(&format!("{host}/busybox")), full("busybox"));
        assert_eq!(full(&format!("{host}/me/app")), full("me/app"));
    }
    let (registry, repository, _) = parts("localhost:5000/a/b");
    assert_eq!((registry.as_str(), repository.as_str()), ("localhost:5000", "a/b"));
    let digest = format!("sha256:{}", "0a".repeat(32));
    assert_eq!(full(&format!("quay.io/a/b:1@{digest}")), format!("quay.io/a/b@{digest}"));
    for bad in ["", "Busybox", "a b", "a//b", "x@sha256:12", "app:", "x@md5:00", "a/../b"] {
        assert!(Reference::parse(bad).is_err(), "{bad:?} was accepted");
    }
}

#[test]
fn credentials_are_found_by_host_path_and_pattern() {
    // "me:secret" and "you:other"
    let json = br#"{"auths": {
        "https://index.docker.io/v1/": {"auth": "bWU6c2VjcmV0"},
        "*.example.org": {"username": "star", "password": "1"},
        "a.example.org/team": {"auth": "eW91Om90aGVy"},
        "localhost:5000": {"identitytoken": "t"}}, "credsStore": "ignored"}"#;
    let keyring = Keyring::from_config_json(json).unwrap();
    let names = |repository: &str| -> Vec<String> {
        keyring.find(repository).into_iter().map(|found| found.username).collect()
    };
    assert_eq!(names("docker.io/library/busybox"), ["me"]);
    assert_eq!(names("a.example.org/team/app"), ["you", "star"]);
    assert_eq!(names("b.example.org/team/app"), ["star"]);
    assert!(names("example.org/app").is_empty() && names("a.b.example.org/app").is_empty());
    assert!(names("a.example.org:5000/app").is_empty(), "another port is another registry");
    assert_eq!(keyring.find("localhost:5000/app")[0].identity_token, "t");
}

#[test]
fn the_older_dockercfg_format_is_supported() {
    let keyring = Keyring::from_dockercfg(br#"{"quay.io": {"auth": "bWU6c2VjcmV0"}}"#).unwrap();
    let found =
        Credential { username: "me".into(), password: "secret".into(), ..Credential::default() };
    assert_eq!(keyring.find("quay.io/app"), [found]);
}

#[test]
fn an_invalid_credential_is_not_quoted_in_the_error() {
    let error =
        Keyring::from_config_json(br#"{"auths": {"quay.io": {"auth": "secret"}}}"#).unwrap_err();
    assert!(
        error.to_string().contains("quay.io") && !error.to_string().contains("secret"),
        "{error}"
    );
}

fn hosts(files: &[(&str, &str)]) -> (TempDir, Hosts) {
    let dir = tempfile::tempdir().unwrap();
    for (file, text) in files {
        let file = dir.path().join(file);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
    }
    let hosts = Hosts { dirs: vec![dir.path().to_owned()] };
    (dir, hosts)
}

#[test]
fn mirrors_are_tried_in_the_order_of_the_file_and_before_the_registry() {
    let file = r#"
        server = "https://registry-1.docker.io"
        [host."https://z.example.org"]
          capabilities = ["pull"]
          ca = "z.pem"
          dial_timeout = "500ms"
        [host."http://a.example.org:5000/v2/hub"]
          override_path = true
          skip_verify = true
          client = [["/c.pem", "/k.pem"]]
          [host."http://a.example.org:5000/v2/hub".header]
            x-one = "1"
            x-many = ["2", "3"]
    "#;
    let (dir, hosts) = hosts(&[("docker.io/hosts.toml", file)]);
    let found = hosts.endpoints("docker.io").unwrap();
    let urls: Vec<&str> = found.iter().map(|endpoint| endpoint.url.as_str()).collect();
    let expected = [
        "https://z.example.org/v2",
        "http://a.example.org:5000/v2/hub",
        "https://registry-1.docker.io/v2",
    ];
    assert_eq!(urls, expected);
    assert!(!found[0].resolves && found[1].resolves && found[2].resolves);
    assert!(found[0].mirror && found[1].mirror && !found[2].mirror);
    assert_eq!(found[0].tls.ca, [dir.path().join("docker.io/z.pem")]);
    assert_eq!(found[0].dial_timeout.as_millis(), 500);
    assert!(found[1].tls.skip_verify && found[1].tls.client.is_some());
    assert_eq!(found[1].headers.len(), 3);
}

#[test]
fn registries_without_configuration_use_https_except_on_loopback() {
    let files = [
        ("quay.io/ca.crt", ""),
        ("quay.io/me.cert", ""),
        ("quay.io/me.key", ""),
        ("bad/hosts.toml", "server = 1"),
    ];
    let (dir, hosts) = hosts(&files);
    let urls = |registry: &str| -> Vec<String> {
        let found = hosts.endpoints(registry).unwrap();
        found.iter().map(|endpoint| endpoint.url.to_string()).collect()
    };
    assert_eq!(urls("docker.io"), ["https://registry-1.docker.io/v2"]);
    assert_eq!(urls("example.org:5000"), ["https://example.org:5000/v2"]);
    assert_eq!(urls("localhost:5000"), ["https://localhost:5000/v2", "http://localhost:5000/v2"]);
    assert_eq!(urls("127.0.0.1:5000")[1], "http://127.0.0.1:5000/v2");
    let tls = hosts.endpoints("quay.io").unwrap()[0].tls.clone();
    assert_eq!(tls.ca, [dir.path().join("quay.io/ca.crt")]);
    assert_eq!(tls.client.unwrap().1, dir.path().join("quay.io/me.key"));
    let error = hosts.endpoints("bad").unwrap_err().to_string();
    assert!(error.contains("bad/hosts.toml") && error.contains("server must be a URL"), "{error}");
}

/// A scripted server on loopback: gives each response to one request. Returns its address and the
/// heads of the requests, in lower case.
fn scripted(
    responses: Vec<(String, &'static str)>,
) -> (String, std::thread::JoinHandle<Vec<String>>) {
    use std::io::{BufRead, BufReader, Write};
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let respond = move |(head, body): (String, &str)| {
        let (mut stream, _) = listener.accept().unwrap();
        let lines = BufReader::new(&stream).lines().map(Result::unwrap);
        let request: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let response = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).unwrap();
        request.join("\n").to_lowercase()
    };
    (address, std::thread::spawn(move || responses.into_iter().map(respond).collect()))
}

#[tokio::test]
async fn a_busy_registry_and_redirects_are_handled_and_credentials_stay_with_their_host() {
    let digest = crate::digest(b"");
    let redirect = |to: &str| (format!("307 Moved\r\nlocation: {to}"), "");
    let challenge =
        |at: &str| (format!("401 No\r\nwww-authenticate: Bearer realm=http://{at}"), "");
    let token = |body| ("200 OK".to_owned(), body);
    let (issuer, at_issuer) = scripted(vec![token(r#"{"token":"a"}"#), token(r#"{"token":"b"}"#)]);
    let (login, at_login) = scripted(vec![redirect("/new"), redirect(&format!("http://{issuer}"))]);
    let found = (format!("200 OK\r\ndocker-content-digest: {digest}"), "");
    let (backend, at_backend) = scripted(vec![challenge(&issuer), found]);
    let busy = ("429 Busy".to_owned(), "");
    let (front, at_front) =
        scripted(vec![busy, challenge(&login), redirect(&format!("http://{backend}"))]);
    let repository = crate::Repository {
        reference: Reference::parse(&format!("{front}/app")).unwrap(),
        endpoints: Hosts::default().endpoints(&front).unwrap().split_off(1),
        peers: Vec::new(),
        peers_resolve: false,
        credential: Some(Credential { username: "me".into(), ..Credential::default() }),
        mirrors: Keyring::default(),
        connections: crate::Connections::default(),
        authorized: parking_lot::Mutex::default(),
        unreachable: parking_lot::Mutex::default(),
    };
    assert_eq!(repository.resolve().await.unwrap(), digest);
    let sent = [at_front, at_login, at_issuer, at_backend].map(|server| {
        let requests = server.join().unwrap();
        assert!(requests.iter().all(|head| head.contains("user-agent: trireme/")));
        let lines = requests.iter().flat_map(|head| head.lines());
        lines.filter_map(|line| line.strip_prefix("authorization: ")).collect::<Vec<_>>().join(",")
    });
    assert_eq!(sent, ["bearer a", "basic bwu6,basic bwu6", "", "bearer b"]);
}
