//! ConfigMap `kube-system/extension-apiserver-authentication`: authorities and headers by which aggregated API servers
//! authenticate requests. It is completed as soon as it was deleted, and every minute.
//!
//! Masters may differ while their configuration is changed one after the other, so each adds its own values to those of
//! the others. Expired certificates are removed.

use client::Client;
use http::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use stdx::pki::{Certificate, split};

use crate::access::request_header;
use crate::config::Config;
use crate::fields;

const NAMESPACE: &str = "kube-system";
pub(super) const NAME: &str = "extension-apiserver-authentication";

/// Data that this master needs: certificates as PEM, lists as JSON.
pub(super) fn required(
    config: &Config,
    own_authority: &str,
    own_name: &str,
) -> std::io::Result<BTreeMap<&'static str, String>> {
    let read = |path: Option<&std::path::PathBuf>| path.map(std::fs::read_to_string).transpose();
    let proxies = config.access.request_header.as_ref();
    let names = |given: fn(&request_header::Config) -> &Vec<String>, own: &str| {
        let mut names = proxies.map(given).cloned().unwrap_or_default();
        if !names.iter().any(|name| name.eq_ignore_ascii_case(own)) {
            names.push(own.to_owned());
        }
        json!(names).to_string()
    };
    let has_own_identity = config.proxy_client_cert.is_none();
    let allowed_names = match proxies {
        // An empty list accepts all names.
        Some(proxies) if !has_own_identity || proxies.allowed_names.is_empty() => {
            json!(proxies.allowed_names).to_string()
        }
        _ => names(|proxies| &proxies.allowed_names, own_name),
    };
    let proxy_authority = read(proxies.map(|proxies| &proxies.client_ca))?.unwrap_or_default();
    Ok(BTreeMap::from([
        ("client-ca-file", read(config.tls.client_ca.as_ref())?.unwrap_or_default()),
        ("requestheader-client-ca-file", format!("{own_authority}{proxy_authority}")),
        ("requestheader-allowed-names", allowed_names),
        ("requestheader-username-headers", names(|one| &one.username_headers, "X-Remote-User")),
        ("requestheader-uid-headers", names(|one| &one.uid_headers, "X-Remote-Uid")),
        ("requestheader-group-headers", names(|one| &one.group_headers, "X-Remote-Group")),
        (
            "requestheader-extra-headers-prefix",
            names(|one| &one.extra_header_prefixes, "X-Remote-Extra-"),
        ),
    ]))
}

/// Adds missing values to the ConfigMap, which is created if it doesn't exist.
pub(super) async fn publish(
    client: &Client,
    required: &BTreeMap<&str, String>,
) -> Result<(), client::Error> {
    let collection = format!("/api/v1/namespaces/{NAMESPACE}/configmaps");
    let path = format!("{collection}/{NAME}");
    let (method, path, old) = match client.request(Method::GET, &path, None).await {
        Ok(old) => (Method::PUT, path, old),
        Err(error) if error.is_not_found() => {
            (Method::POST, collection, json!({"metadata": {"name": NAME}}))
        }
        Err(error) => return Err(error),
    };
    let mut new = old.clone();
    for (key, required) in required {
        let known = old["data"][key].as_str().unwrap_or_default();
        let combined = if key.ends_with("ca-file") {
            certificates(known, required)
        } else {
            names(known, required)
        };
        if !combined.is_empty() {
            new["data"][key] = combined.into();
        }
    }
    if fields::has(&new, "/data") && new != old {
        client.request(method, &path, Some(&new)).await?;
        tracing::info!(configmap = NAME, "authorities of aggregated API servers updated");
    }
    Ok(())
}

/// Certificates of both bundles that haven't expired.
fn certificates(known: &str, required: &str) -> String {
    let now = jiff::Timestamp::now();
    let mut all: Vec<String> = Vec::new();
    for one in split(known).into_iter().chain(split(required)) {
        let is_valid = Certificate::from_pem(one.as_bytes())
            .is_ok_and(|certificate| certificate.remaining(now).is_positive());
        if is_valid && !all.contains(&one) {
            all.push(one);
        }
    }
    all.concat()
}

/// Union of two JSON lists.
fn names(known: &str, required: &str) -> String {
    let read = |text: &str| serde_json::from_str::<Vec<String>>(text).unwrap_or_default();
    let mut all = read(known);
    for name in read(required) {
        if !all.contains(&name) {
            all.push(name);
        }
    }
    Value::from(all).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::pki::Authority;

    #[test]
    fn values_of_all_masters_are_kept() {
        assert_eq!(
            names(r#"["X-User"]"#, r#"["X-Remote-User","X-User"]"#),
            r#"["X-User","X-Remote-User"]"#
        );
        assert_eq!(names("not a list", r#"["a"]"#), r#"["a"]"#);
        let authorities = ["a", "b"].map(|name| Authority::create(name).expect("an authority"));
        let [one, other] = authorities.each_ref().map(Authority::cert_pem);
        let both = certificates(one, other);
        assert_eq!(split(&both).len(), 2);
        assert_eq!(certificates(&both, one), both);
        assert_eq!(certificates("garbage", one), split(one).concat());
    }
}
