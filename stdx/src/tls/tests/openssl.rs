//! Certificates and a server of the program `openssl`.

use super::*;
use crate::pki::der::{elements, sequence};
use std::process::{Command, Stdio};
use tokio::io::{AsyncBufReadExt, BufReader};

fn command(files: &Files, arguments: &str) -> Command {
    let mut command = Command::new("openssl");
    command.args(arguments.split(' ')).current_dir(files.dir.path());
    command
}

fn openssl(files: &Files, arguments: &str) -> String {
    let output = command(files, arguments).output().expect("openssl is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Arguments for a request with a new key in `NAME.key`.
fn request(name: &str, curve: &str) -> String {
    format!(
        "req -newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -keyout {name}.key -subj /CN={name} -addext subjectAltName=DNS:localhost"
    )
}

/// A certificate of version 1 for `user`. Built here, as OpenSSL writes version 3 from release 3.2 on.
fn version1(files: &Files) -> Issued {
    use base64::Engine;
    use rcgen::SigningKey;
    use x509_parser::asn1_rs::{BitString, ToDer};
    let issued = files.issue("user");
    let der = certificates(issued.cert_pem.as_bytes()).unwrap().remove(0);
    let parts = elements(&der).unwrap();
    let content = sequence(&elements(parts[0]).unwrap()[1..7]).unwrap();
    let signature = KeyPair::from_pem(&files.authority.key_pem()).unwrap().sign(&content).unwrap();
    let signature = BitString::new(0, &signature).to_der_vec().unwrap();
    let der = sequence(&[&content[..], parts[1], &signature[..]]).unwrap();
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    let cert_pem = format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
    files.write("user.crt", &cert_pem);
    assert!(openssl(files, "x509 -in user.crt -text").contains("Version: 1 "));
    Issued { cert_pem, ..issued }
}

#[tokio::test]
async fn a_client_certificate_of_version_1_is_verified_like_any_other() {
    let files = Files::new(Authority::create("test").unwrap());
    let user = version1(&files);
    for max_version in [Version::Tls12, Version::Tls13] {
        assert!(files.accepts(&Limits { max_version, ..Limits::default() }, &user).await);
    }
    let requested = ServerTls { client_auth: ClientAuth::Requested, ..files.server() };
    assert!(files.handshake(requested.load().unwrap(), &user).await);
    let verifier = requested.client_verifier().unwrap().unwrap();
    let chain = certificates(user.cert_pem.as_bytes()).unwrap();
    verifier.verify(&chain).unwrap();

    let far_future =
        rustls_pki_types::UnixTime::since_unix_epoch(std::time::Duration::from_secs(1 << 34));
    assert!(verifier.verifier.get().verify_client_cert(&chain[0], &[], far_future).is_err());
    let mut renamed = chain[0].to_vec();
    let at = renamed.windows(4).position(|text| text == b"user").unwrap();
    renamed[at] = b'U';
    assert!(verifier.verify(&[renamed.into()]).is_err());
    let foreign = version1(&Files::new(Authority::create("test").unwrap()));
    assert!(!files.accepts(&Limits::default(), &foreign).await);
    assert!(
        !files
            .accepts(&Limits { crl: Some(files.revoke(&user)), ..Limits::default() }, &user)
            .await
    );
}

#[tokio::test]
async fn a_server_certificate_of_version_1_serves_only_clients_that_verify_no_name() {
    let files = Files::new(Authority::create("test").unwrap());
    let server = version1(&files);
    files.write("server.crt", &server.cert_pem);
    assert!(files.server().load().is_err(), "the key is another certificate's");
    files.write("server.key", &server.key_pem);
    let (_, shown) = negotiate(files.server().load().unwrap(), "localhost").await;
    assert_eq!(shown, certificates(server.cert_pem.as_bytes()).unwrap()[0]);
    assert!(!files.accepts(&Limits::default(), &files.issue("client")).await);
}

#[test]
fn an_authority_may_sign_with_any_curve_and_hash() {
    let files = Files::new(Authority::create("test").unwrap());
    openssl(&files, &(request("user", "P-256") + " -out user.csr"));
    for curve in ["P-256", "P-384", "P-521"] {
        openssl(&files, &(request("ca", curve) + " -x509 -out ca.crt"));
        let verifier = files.server().client_verifier().unwrap().unwrap();
        for hash in ["sha256", "sha384", "sha512"] {
            let pem = openssl(
                &files,
                &format!(
                    "x509 -req -in user.csr -CA ca.crt -CAkey ca.key -copy_extensions copy -{hash}"
                ),
            );
            let chain = certificates(pem.as_bytes()).unwrap();
            assert_eq!(verifier.verify(&chain), Ok(()), "{curve} {hash}");
            let mut damaged = chain[0].to_vec();
            *damaged.last_mut().unwrap() ^= 1;
            assert!(verifier.verify(&[damaged.into()]).is_err(), "{curve} {hash}");
        }
    }
}

#[tokio::test]
async fn a_p521_key_gets_a_certificate_and_works_on_both_sides() {
    use crate::csr::{Request, Usage};
    let files = Files::new(Authority::create("test").unwrap());
    let request = Request::parse(&openssl(&files, &request("server", "P-521"))).unwrap();
    let usages = [Usage::DigitalSignature, Usage::ServerAuth, Usage::ClientAuth];
    let cert =
        request.sign(&files.authority, &usages, std::time::Duration::from_secs(3600)).unwrap();
    files.write("server.crt", &cert);
    let key = openssl(&files, "ec -in server.key");
    let identity = Some((cert.as_bytes(), key.as_bytes()));
    let client = client_from_pem(files.authority.cert_pem().as_bytes(), identity, &[]).unwrap();
    files.server().load().unwrap();
    for options in ["-tls1_2", "-tls1_3 -groups P-521"] {
        let arguments = format!(
            "s_server -www -accept 127.0.0.1:0 -cert server.crt -key server.key -CAfile ca.crt -Verify 1 {options}"
        );
        let mut server = tokio::process::Command::from(command(&files, &arguments));
        let mut server =
            server.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
        let stream = loop {
            if let Some(address) = lines.next_line().await.unwrap().unwrap().strip_prefix("ACCEPT ")
            {
                break tokio::net::TcpStream::connect(address).await.unwrap();
            }
        };
        let connecting =
            TlsConnector::from(client.clone()).connect("localhost".try_into().unwrap(), stream);
        let mut stream = connecting.await.unwrap();
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
        let status = BufReader::new(stream).lines().next_line().await.unwrap().unwrap();
        assert_eq!(status, "HTTP/1.0 200 ok", "{options}");
    }
}
