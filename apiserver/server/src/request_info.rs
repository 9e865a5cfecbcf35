//! Verb, resource and object of a request, parsed from method, path and query, for authorization and dispatch.

mod verb;

use http::Method;
use percent_encoding::percent_decode_str;

pub(crate) use self::verb::{Subresource, Verb};

/// Subresources of namespaces; any other path segment after a namespace is a resource in it.
const NAMESPACE_SUBRESOURCES: [&str; 2] = ["status", "finalize"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RequestInfo {
    /// The request is for a resource and not for a path such as `/healthz`.
    pub is_resource: bool,
    /// Percent-decoded path.
    pub path: String,
    /// Verb of a resource request.
    pub verb: Verb,
    /// HTTP method in lower case.
    pub method: String,
    /// `api` or `apis`.
    pub prefix: String,
    /// API group; empty for core.
    pub group: String,
    pub version: String,
    /// Empty for cluster scope and for all namespaces.
    pub namespace: String,
    /// Plural name.
    pub resource: String,
    pub subresource: Subresource,
    /// Name of the object; empty for collections.
    pub name: String,
    /// Path after the subresource, as in `pods/x/proxy/some/path`.
    pub rest: String,
    pub query: Query,
    /// Objects are reduced to their [views](api::policy_views).
    pub is_policy_view: bool,
}

/// Decoded query parameters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Query(pub Vec<(String, String)>);

impl Query {
    /// Parses the text after `?`. Pairs that can't be decoded or contain a semicolon are ignored, as in Go.
    pub(crate) fn parse(text: &str) -> Self {
        let pairs = text.split('&').filter(|pair| !pair.is_empty() && !pair.contains(';'));
        Self(
            pairs
                .filter_map(|pair| {
                    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
                    Some((unescape(key)?, unescape(value)?))
                })
                .collect(),
        )
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(k, _)| k == key).map(|(_, value)| value.as_str())
    }

    /// First value of a parameter; empty if it is missing.
    pub(crate) fn text(&self, key: &str) -> &str {
        self.get(key).unwrap_or_default()
    }

    pub(crate) fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(k, _)| k == key).map(|(_, value)| value.as_str())
    }

    /// Boolean parameter: true unless missing, `false` or `0`.
    pub(crate) fn flag(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| value != "0" && !value.eq_ignore_ascii_case("false"))
    }
}

/// Decodes percent-encoding and plus signs; `None` if malformed.
fn unescape(text: &str) -> Option<String> {
    let bytes = text.as_bytes();
    let broken = bytes.iter().enumerate().any(|(at, byte)| {
        let hex = |n| bytes.get(at + n).is_some_and(u8::is_ascii_hexdigit);
        *byte == b'%' && !(hex(1) && hex(2))
    });
    if broken {
        return None;
    }
    let text = text.replace('+', " ");
    Some(percent_decode_str(&text).decode_utf8_lossy().into_owned())
}

impl RequestInfo {
    /// Whether the path names something in a namespace. The path of a Namespace has one too: its own name.
    pub(crate) fn is_inside_namespace(&self) -> bool {
        let is_itself = self.resource == "namespaces" && self.name == self.namespace;
        !self.namespace.is_empty() && !is_itself
    }

    pub(crate) fn parse(method: &Method, path: &str, query: Option<&str>) -> Self {
        let query = Query::parse(query.unwrap_or_default());
        let path = percent_decode_str(path).decode_utf8_lossy().into_owned();
        let mut info = Self { path, query, ..Self::default() };
        info.method = method.as_str().to_ascii_lowercase();
        let path = info.path.clone();
        let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
        let parts = match parts[..] {
            ["api", version, ref rest @ ..] => {
                info.prefix = "api".into();
                info.version = version.into();
                rest
            }
            ["apis", group, version, ref rest @ ..] => {
                info.prefix = "apis".into();
                info.group = group.into();
                info.version = version.into();
                rest
            }
            _ => return info,
        };
        if parts.is_empty() {
            return info;
        }
        info.is_resource = true;
        info.verb = Verb::of_method(method);
        info.resource_parts(parts);
        info.settle_verb(method);
        info
    }

    /// Parses the path after the version.
    fn resource_parts(&mut self, mut parts: &[&str]) {
        match *parts {
            ["watch", ref rest @ ..] if !rest.is_empty() => {
                self.verb = Verb::Watch;
                parts = rest;
            }
            ["proxy", ref rest @ ..] if !rest.is_empty() => {
                self.verb = Verb::Proxy;
                parts = rest;
            }
            _ => {}
        }
        if let ["namespaces", namespace, ref rest @ ..] = *parts {
            self.namespace = namespace.into();
            match rest {
                [first, ..] if !NAMESPACE_SUBRESOURCES.contains(first) => parts = rest,
                _ => {}
            }
        }
        let mut parts = parts.iter().copied();
        self.resource = parts.next().unwrap_or_default().into();
        self.name = parts.next().unwrap_or_default().into();
        self.subresource = Subresource::parse(parts.next().unwrap_or_default());
        self.rest = parts.collect::<Vec<_>>().join("/");
    }

    /// Turns GET without a name into LIST or WATCH, and DELETE without a name into DELETECOLLECTION.
    fn settle_verb(&mut self, method: &Method) {
        if self.name.is_empty() && self.verb == Verb::Get {
            self.verb = Verb::List;
        }
        if matches!(self.verb, Verb::List | Verb::Watch) {
            if self.verb == Verb::List && self.query.flag("watch") {
                self.verb = Verb::Watch;
            }
            if self.name.is_empty() {
                self.name = only_name(self.query.text("fieldSelector")).unwrap_or_default();
            }
        }
        if self.name.is_empty() && *method == Method::DELETE {
            self.verb = Verb::DeleteCollection;
        }
    }

    /// Whether the request lasts as long as the client wants. Such requests don't count as [in
    /// flight](crate::inflight).
    pub(crate) fn long_running(&self) -> bool {
        self.is_resource
            && (matches!(self.verb, Verb::Watch | Verb::Proxy) || self.subresource.is_streamed())
    }

    /// Whether the request is read-only.
    pub(crate) fn reads(&self) -> bool {
        if self.is_resource {
            return matches!(self.verb, Verb::Get | Verb::List | Verb::Watch);
        }
        matches!(self.method.as_str(), "get" | "head")
    }

    /// Verb in roles and metrics: that of the resource, or the HTTP method.
    pub(crate) fn verb_name(&self) -> &str {
        if self.is_resource { self.verb.as_str() } else { &self.method }
    }

    /// `resource/subresource`, or the resource alone.
    pub(crate) fn full_resource(&self) -> String {
        if self.subresource.is_none() {
            self.resource.clone()
        } else {
            format!("{}/{}", self.resource, self.subresource)
        }
    }
}

/// Name in a field selector `metadata.name=…`.
fn only_name(selector: &str) -> Option<String> {
    let name = selector.split(',').find_map(|term| {
        let value = term.strip_prefix("metadata.name=")?;
        Some(value.strip_prefix('=').unwrap_or(value))
    })?;
    let plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-.:_".contains(&b));
    (plain && !name.is_empty()).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(method: Method, uri: &str) -> RequestInfo {
        let (path, query) = uri.split_once('?').map_or((uri, None), |(p, q)| (p, Some(q)));
        RequestInfo::parse(&method, path, query)
    }

    #[test]
    fn paths_are_parsed_to_verb_resource_and_object() {
        let cases = [
            (Method::GET, "/api/v1/pods", "list", "", "pods", "", ""),
            (Method::GET, "/api/v1/pods?watch=", "watch", "", "pods", "", ""),
            (Method::GET, "/api/v1/watch/pods", "watch", "", "pods", "", ""),
            (Method::GET, "/api/v1/namespaces/a/pods/x/log", "get", "a", "pods", "x", "log"),
            (Method::GET, "/api/v1/namespaces/a", "get", "a", "namespaces", "a", ""),
            (
                Method::PUT,
                "/api/v1/namespaces/a/finalize",
                "update",
                "a",
                "namespaces",
                "a",
                "finalize",
            ),
            (
                Method::DELETE,
                "/apis/apps/v1/namespaces/a/deployments",
                "deletecollection",
                "a",
                "deployments",
                "",
                "",
            ),
            (
                Method::GET,
                "/api/v1/pods?fieldSelector=metadata.name%3Dx",
                "list",
                "",
                "pods",
                "x",
                "",
            ),
        ];
        for (method, uri, verb, namespace, resource, name, subresource) in cases {
            let info = parse(method, uri);
            let got = (
                info.verb_name(),
                &*info.namespace,
                &*info.resource,
                &*info.name,
                info.subresource.as_str(),
            );
            assert_eq!(got, (verb, namespace, resource, name, subresource), "{uri}");
            assert!(info.is_resource);
        }
        assert!(!parse(Method::GET, "/healthz").is_resource);
        assert!(!parse(Method::GET, "/apis/apps/v1").is_resource);
    }

    #[test]
    fn boolean_parameters_are_true_unless_false_or_zero() {
        let query = Query::parse("a=false&b=0&c&d=abc&e=FALSE&f=%zz");
        let flags: Vec<bool> = ["a", "b", "c", "d", "e", "f"].map(|key| query.flag(key)).into();
        assert_eq!(flags, [false, false, true, true, false, false]);
    }
}
