//! Attributes of a request, which authorizers and the audit policy match.

use crate::request_info::RequestInfo;

/// Attributes of a request that authorization checks.
#[derive(Debug, Clone, Default)]
pub(crate) struct Attributes<'a> {
    /// Verb of a resource request, or lower-case HTTP method of another.
    pub verb: &'a str,
    /// Whether the request is for a resource.
    pub is_resource: bool,
    pub group: &'a str,
    pub version: &'a str,
    pub resource: &'a str,
    /// Subresource; empty for the object itself.
    pub subresource: &'a str,
    /// Namespace; empty for cluster scope and for all namespaces.
    pub namespace: &'a str,
    /// Object name; empty for collections.
    pub name: &'a str,
    /// Path of a request that is not for a resource.
    pub path: &'a str,
    /// Field selector of a list or watch.
    pub field_selector: &'a str,
    /// Label selector of a list or watch.
    pub label_selector: &'a str,
}

impl<'a> Attributes<'a> {
    /// Attributes of a parsed request.
    pub(crate) fn of(info: &'a RequestInfo) -> Self {
        Self {
            verb: info.verb_name(),
            is_resource: info.is_resource,
            group: &info.group,
            version: &info.version,
            resource: &info.resource,
            subresource: info.subresource.as_str(),
            namespace: &info.namespace,
            name: &info.name,
            path: &info.path,
            field_selector: info.query.text("fieldSelector"),
            label_selector: info.query.text("labelSelector"),
        }
    }

    /// `resource/subresource`, or the resource alone.
    pub(crate) fn full_resource(&self) -> String {
        if self.subresource.is_empty() {
            self.resource.to_owned()
        } else {
            format!("{}/{}", self.resource, self.subresource)
        }
    }
}
