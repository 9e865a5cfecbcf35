//! Handshakes that restrictions accept or reject.

mod openssl;

use super::*;
use crate::pki::{Authority, CertSpec, Issued};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, IsCa, Issuer,
    KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Temporary directory with a server's files.
struct Files {
    dir: TempDir,
    authority: Authority,
}

impl Files {
    fn new(authority: Authority) -> Self {
        let files = Self { dir: tempfile::tempdir().unwrap(), authority };
        let server = files.issue("server");
        files.write("server.crt", &server.cert_pem);
        files.write("server.key", &server.key_pem);
        files.write("ca.crt", files.authority.cert_pem());
        files
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    fn issue(&self, cn: &str) -> Issued {
        let (cn, dns_names) = (cn.to_owned(), vec!["localhost".to_owned()]);
        let spec = CertSpec { cn, dns_names, server: true, client: true, ..CertSpec::default() };
        self.authority.issue(&spec).unwrap()
    }

    fn server(&self) -> ServerTls {
        ServerTls {
            cert: self.dir.path().join("server.crt"),
            key: self.dir.path().join("server.key"),
            client_ca: Some(self.dir.path().join("ca.crt")),
            client_auth: ClientAuth::Required,
            alpn: vec!["h2"],
        }
    }

    /// Whether a server with these restrictions accepts a client's certificate.
    async fn accepts(&self, limits: &Limits, client: &Issued) -> bool {
        self.handshake(self.server().load_limited(limits).unwrap(), client).await
    }

    /// Whether the handshake of a client with this certificate succeeds.
    async fn handshake(&self, server: Arc<ServerConfig>, client: &Issued) -> bool {
        let acceptor = TlsAcceptor::from(server);
        let identity = Some((client.cert_pem.as_bytes(), client.key_pem.as_bytes()));
        let client =
            client_from_pem(&read(&self.dir.path().join("ca.crt")).unwrap(), identity, &["h2"]);
        let connector = TlsConnector::from(client.unwrap());
        let (near, far) = tokio::io::duplex(1 << 16);
        let accepting = tokio::spawn(async move {
            let mut stream = acceptor.accept(far).await?;
            stream.write_all(b"x").await?;
            stream.flush().await
        });
        let name = "localhost".try_into().unwrap();
        let Ok(mut stream) = connector.connect(name, near).await else { return false };
        let read = stream.read_u8().await.is_ok();
        read && accepting.await.unwrap().is_ok()
    }

    /// Writes a revocation list with this certificate.
    fn revoke(&self, revoked: &Issued) -> PathBuf {
        let der = CertificateDer::from_pem_slice(revoked.cert_pem.as_bytes()).unwrap();
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).unwrap();
        let serial_number = SerialNumber::from_slice(certificate.raw_serial());
        let key = KeyPair::from_pem(&self.authority.key_pem()).unwrap();
        let issuer = Issuer::from_ca_cert_pem(self.authority.cert_pem(), &key).unwrap();
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2199, 1, 1),
            crl_number: SerialNumber::from(1_u64),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number,
                revocation_time: date_time_ymd(2020, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        self.write("crl.pem", &list.signed_by(&issuer).unwrap().pem().unwrap())
    }
}

#[tokio::test]
async fn a_revoked_certificate_is_rejected() {
    let files = Files::new(Authority::create("test").unwrap());
    let (good, bad) = (files.issue("good"), files.issue("bad"));
    assert!(files.accepts(&Limits::default(), &bad).await);
    let limits = Limits { crl: Some(files.revoke(&bad)), ..Limits::default() };
    assert!(!files.accepts(&limits, &bad).await);
    assert!(files.accepts(&limits, &good).await);
}

#[tokio::test]
async fn a_running_server_reloads_changed_files() {
    let mut files = Files::new(Authority::create("test").unwrap());
    let (good, bad) = (files.issue("good"), files.issue("bad"));
    let crl = files.revoke(&files.issue("nobody"));
    let limits = Limits { crl: Some(crl), ..Limits::default() };
    let server = files.server().load_limited(&limits).unwrap();
    assert!(files.handshake(server.clone(), &bad).await);
    files.revoke(&bad);
    assert!(!files.handshake(server.clone(), &bad).await, "revoked since");
    assert!(files.handshake(server.clone(), &good).await);
    files.authority = Authority::create("another").unwrap();
    let renewed = files.issue("server");
    files.write("ca.crt", files.authority.cert_pem());
    files.write("server.crt", &renewed.cert_pem);
    let client = files.issue("good");
    assert!(
        !files.handshake(server.clone(), &client).await,
        "the old certificate is served until the key matches"
    );
    files.write("server.key", &renewed.key_pem);
    files.revoke(&bad);
    assert!(files.handshake(server.clone(), &client).await);
    assert!(!files.handshake(server, &good).await, "its authority was removed");
}

#[tokio::test]
async fn a_requested_certificate_is_verified_after_the_handshake() {
    let files = Files::new(Authority::create("test").unwrap());
    let tls = ServerTls { client_auth: ClientAuth::Requested, ..files.server() };
    let (own, foreign) = (files.issue("own"), self_signed_authority("localhost"));
    for client in [&own, &foreign] {
        assert!(files.handshake(tls.load().unwrap(), client).await);
    }
    let clients = tls.client_verifier().unwrap().unwrap();
    let verify = |shown: &Issued| clients.verify(&certificates(shown.cert_pem.as_bytes()).unwrap());
    assert!(verify(&own).is_ok() && verify(&own).is_ok());
    assert!(verify(&foreign).is_err());
}

/// A self-signed certificate authority used as a leaf, as created by `openssl req -x509`.
fn self_signed_authority(name: &str) -> Issued {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let cert = params.self_signed(&key).unwrap();
    Issued { cert_pem: cert.pem(), key_pem: key.serialize_pem() }
}

#[tokio::test]
async fn a_trusted_ca_certificate_is_accepted_as_leaf() {
    let files = Files::new(Authority::create("test").unwrap());
    let shown_by = |server: &Issued| {
        files.write("server.crt", &server.cert_pem);
        files.write("server.key", &server.key_pem);
        files.write("ca.crt", &server.cert_pem);
    };
    let own = self_signed_authority("localhost");
    shown_by(&own);
    assert!(files.accepts(&Limits::default(), &own).await);
    assert!(
        !files.accepts(&Limits::default(), &self_signed_authority("localhost")).await,
        "another is not trusted"
    );
    let signed = files.issue("signed by another");
    shown_by(&signed);
    assert!(files.accepts(&Limits::default(), &signed).await, "no authority, and trusted itself");
    let elsewhere = self_signed_authority("elsewhere");
    shown_by(&elsewhere);
    assert!(!files.accepts(&Limits::default(), &elsewhere).await, "the name does not fit");
}

#[tokio::test]
async fn versions_and_cipher_suites_can_be_restricted() {
    let files = Files::new(Authority::create("test").unwrap());
    let client = files.issue("client");
    let suites = |names: &[&str]| names.iter().map(ToString::to_string).collect();
    for limits in [
        Limits { max_version: Version::Tls12, ..Limits::default() },
        Limits { min_version: Version::Tls13, ..Limits::default() },
        Limits { cipher_suites: suites(&["TLS_AES_128_GCM_SHA256"]), ..Limits::default() },
        Limits {
            cipher_suites: suites(&["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]),
            max_version: Version::Tls12,
            ..Limits::default()
        },
        Limits {
            cipher_suites: suites(&["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"]),
            max_version: Version::Tls12,
            ..Limits::default()
        },
    ] {
        assert!(files.accepts(&limits, &client).await, "{limits:?}");
    }
    let unknown = Limits { cipher_suites: suites(&["TLS_MISSPELT"]), ..Limits::default() };
    let refused = files.server().load_limited(&unknown).map(|_| ()).unwrap_err();
    assert_eq!(refused.to_string(), "unexpected TLS cipher suite \"TLS_MISSPELT\"");
}

#[tokio::test]
async fn certificates_without_an_allowed_name_are_rejected() {
    let files = Files::new(Authority::create("test").unwrap());
    let allowed = |common_names: &[&str], hosts: &[&str]| {
        let all = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        let allowed = Allowed { common_names: all(common_names), hosts: all(hosts) };
        Limits { allowed, ..Limits::default() }
    };
    let client = files.issue("m1");
    for limits in [allowed(&["m0", "m1"], &[]), allowed(&[], &["elsewhere", "localhost"])] {
        assert!(files.accepts(&limits, &client).await, "{limits:?}");
    }
    for limits in [allowed(&["m0"], &[]), allowed(&[], &["elsewhere"]), allowed(&["m"], &[])] {
        assert!(!files.accepts(&limits, &client).await, "{limits:?}");
    }
}

#[tokio::test]
async fn one_seed_gives_one_authority() {
    let files = Files::new(Authority::from_seed("test", [7; 32]).unwrap());
    let other = Files::new(Authority::from_seed("test", [7; 32]).unwrap());
    assert!(files.accepts(&Limits::default(), &other.issue("other")).await);
    let stranger = Files::new(Authority::from_seed("test", [8; 32]).unwrap());
    assert!(!files.accepts(&Limits::default(), &stranger.issue("stranger")).await);
}

/// Connects without verification; returns the version and the server's certificate.
async fn negotiate(
    server: Arc<ServerConfig>,
    name: &'static str,
) -> (rustls::ProtocolVersion, CertificateDer<'static>) {
    let (near, far) = tokio::io::duplex(1 << 16);
    let client = TlsConnector::from(Arc::new(unverified::config(&[])));
    let (client, _server) = tokio::join!(
        client.connect(name.try_into().unwrap(), near),
        TlsAcceptor::from(server).accept(far)
    );
    let (_, client) = client.unwrap().into_inner();
    (client.protocol_version().unwrap(), client.peer_certificates().unwrap()[0].clone())
}

#[tokio::test]
async fn a_list_of_tls12_suites_leaves_tls13_on() {
    let files = Files::new(Authority::create("test").unwrap());
    let names = ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_RSA_WITH_AES_128_GCM_SHA256"];
    let limits = Limits { cipher_suites: names.map(str::to_owned).into(), ..Limits::default() };
    let server = files.server().load_limited(&limits).unwrap();
    let suites = &server.crypto_provider().cipher_suites;
    assert_eq!(suites.iter().filter(|suite| suite.tls13().is_none()).count(), 1);
    assert_eq!(negotiate(server, "localhost").await.0, rustls::ProtocolVersion::TLSv1_3);
}

#[tokio::test]
async fn the_server_name_chooses_the_certificate() {
    let files = Files::new(Authority::create("test").unwrap());
    let flags =
        [("own.test", ""), ("taken.test", ""), ("wild", ":*.test"), ("named", ":x, taken.test")];
    let sni = flags.map(|(name, names)| {
        let issued = files.issue(name);
        let cert = files.write(&format!("{name}.crt"), &issued.cert_pem);
        let key = files.write(&format!("{name}.key"), &issued.key_pem);
        format!("{},{}{names}", cert.display(), key.display()).parse::<SniCertificate>().unwrap()
    });
    let server = files.server().load_with_sni(&Limits::default(), &sni).unwrap();
    for (name, expected) in [
        ("own.test", "own.test"),
        ("localhost", "own.test"),
        ("taken.test", "named"),
        ("other.test", "wild"),
        ("two.labels.test", "server"),
        ("127.0.0.1", "server"),
    ] {
        let expected = read(&files.dir.path().join(format!("{expected}.crt"))).unwrap();
        assert_eq!(
            negotiate(server.clone(), name).await.1,
            certificates(&expected).unwrap()[0],
            "{name}"
        );
    }
    for invalid in ["a.crt", "a.crt,a.key:", "a.crt,a.key:127.0.0.1"] {
        assert!(invalid.parse::<SniCertificate>().is_err(), "{invalid}");
    }
}
