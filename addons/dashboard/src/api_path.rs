//! API paths that the page may ask for.

use api::status::Status;
use percent_encoding::percent_decode_str;

/// Checks a path without a query and returns its subresource. Positions are those of upstream's `RequestInfoFactory`.
///
/// `proxy` is refused: its content is a workload's, and must not appear under the dashboard's origin.
pub(crate) fn check(path: &str) -> Result<Option<String>, Status> {
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let segments: Vec<&str> = decoded.trim_end_matches('/').split('/').skip(1).collect();
    if !path.starts_with('/')
        || path.contains(['?', '#'])
        || path.parse::<http::Uri>().is_err()
        || decoded.matches('/').count() != path.matches('/').count()
        || segments.iter().any(|segment| matches!(*segment, "" | "." | ".."))
    {
        return Err(Status::bad_request(&format!("invalid API path {path:?}")));
    }
    let (["api", _, rest @ ..] | ["apis", _, _, rest @ ..]) = &segments[..] else {
        return Ok(None);
    };
    let subresource = match rest.strip_prefix(&["watch"]).unwrap_or(rest) {
        ["proxy", ..] => Some(&"proxy"),
        ["namespaces", _, rest @ ..] => rest.get(2),
        rest => rest.get(2),
    };
    if subresource == Some(&"proxy") {
        return Err(Status::new(403, "Forbidden", "the dashboard does not pass on proxy requests"));
    }
    Ok(subresource.map(|name| (*name).to_owned()))
}

/// Checks a namespace that becomes part of a path. An empty one stands for all.
pub(crate) fn check_namespace(name: &str) -> Result<(), Status> {
    if name.is_empty() || api::meta::dns1123_label(name).is_empty() {
        return Ok(());
    }
    let message = format!("invalid namespace {name:?}: must be a lowercase RFC 1123 label");
    Err(Status::bad_request(&message))
}

#[cfg(test)]
mod tests {
    use super::{check, check_namespace};

    #[test]
    fn a_namespace_cannot_lead_to_another_path() {
        let accepted =
            ["", "shop", "a/pods/b/proxy", "a?", ".."].map(|it| check_namespace(it).is_ok());
        assert_eq!(accepted, [true, true, false, false, false]);
    }

    #[test]
    fn the_proxy_is_refused_in_every_spelling() {
        for path in [
            "/api/v1/namespaces/a/pods/b/proxy",
            "/api/v1/namespaces/a/services/b:80/proxy/index.html",
            "/api/v1/nodes/a/%70roxy/",
            "/api/v1/nodes/a%2Fproxy",
            "/api/v1/nodes//a/proxy",
            "/api/v1/nodes/a/b/%2e%2e/proxy",
            "/api/v1/nodes/a/proxy?",
            "/api/v1/watch/nodes/a/proxy",
            "/api/v1/proxy/nodes/a",
            "api/v1/nodes/a/proxy",
        ] {
            assert!(check(path).is_err(), "{path}");
        }
    }

    #[test]
    fn objects_and_namespaces_may_be_named_proxy() {
        assert_eq!(check("/apis/apps/v1/namespaces/proxy/deployments/proxy"), Ok(None));
        assert_eq!(check("/api/v1/namespaces/proxy"), Ok(None));
        assert_eq!(check("/api/v1/namespaces/a/pods/proxy/exec"), Ok(Some("exec".into())));
    }
}
