//! Verbs and subresources of requests, as authorization and dispatch distinguish them.

use http::Method;
use std::fmt;

/// Verb of a request for a resource.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) enum Verb {
    Get,
    List,
    Watch,
    Create,
    Update,
    Patch,
    Delete,
    DeleteCollection,
    /// The legacy prefix `/proxy/` before a resource.
    Proxy,
    /// A method without a verb; also every request that is not for a resource.
    #[default]
    Other,
}

impl Verb {
    /// Verb of a method on a named object.
    pub(crate) fn of_method(method: &Method) -> Self {
        match *method {
            Method::POST => Self::Create,
            Method::GET | Method::HEAD => Self::Get,
            Method::PUT => Self::Update,
            Method::PATCH => Self::Patch,
            Method::DELETE => Self::Delete,
            _ => Self::Other,
        }
    }

    /// Name in roles, audit and metrics.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List => "list",
            Self::Watch => "watch",
            Self::Create => "create",
            Self::Update => "update",
            Self::Patch => "patch",
            Self::Delete => "delete",
            Self::DeleteCollection => "deletecollection",
            Self::Proxy => "proxy",
            Self::Other => "",
        }
    }
}

/// Part of an object that a request is for, such as `pods/status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) enum Subresource {
    /// The object itself.
    #[default]
    None,
    Approval,
    Attach,
    Binding,
    EphemeralContainers,
    Eviction,
    Exec,
    Finalize,
    Log,
    PortForward,
    Proxy,
    Resize,
    Scale,
    Status,
    Token,
    /// A name that no kind has; authorization still sees it.
    Unknown(Box<str>),
}

/// Subresources by their names in paths.
const SUBRESOURCES: [(&str, Subresource); 14] = [
    ("approval", Subresource::Approval),
    ("attach", Subresource::Attach),
    ("binding", Subresource::Binding),
    ("ephemeralcontainers", Subresource::EphemeralContainers),
    ("eviction", Subresource::Eviction),
    ("exec", Subresource::Exec),
    ("finalize", Subresource::Finalize),
    ("log", Subresource::Log),
    ("portforward", Subresource::PortForward),
    ("proxy", Subresource::Proxy),
    ("resize", Subresource::Resize),
    ("scale", Subresource::Scale),
    ("status", Subresource::Status),
    ("token", Subresource::Token),
];

impl Subresource {
    /// Reads the path segment after an object's name; empty is the object itself.
    pub(crate) fn parse(name: &str) -> Self {
        if name.is_empty() {
            return Self::None;
        }
        let known = SUBRESOURCES.iter().find(|(known, _)| *known == name);
        known.map_or_else(|| Self::Unknown(name.into()), |(_, subresource)| subresource.clone())
    }

    /// Path segment; empty for the object itself.
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::None => "",
            Self::Unknown(name) => name,
            known => {
                let row = SUBRESOURCES.iter().find(|(_, subresource)| subresource == known);
                row.map_or("", |(name, _)| name)
            }
        }
    }

    /// Whether the request is for the object itself.
    pub(crate) fn is_none(&self) -> bool {
        *self == Self::None
    }

    /// Whether the request is passed on to a node, Pod or Service.
    pub(crate) fn is_streamed(&self) -> bool {
        matches!(self, Self::Attach | Self::Exec | Self::Log | Self::PortForward | Self::Proxy)
    }
}

impl fmt::Display for Subresource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subresource_names_round_trip() {
        for (name, subresource) in SUBRESOURCES {
            assert_eq!((Subresource::parse(name).as_str(), subresource.as_str()), (name, name));
        }
        assert!(Subresource::parse("").is_none());
        assert_eq!(Subresource::parse("x").as_str(), "x");
    }
}
