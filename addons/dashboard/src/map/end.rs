//! Ends of connections, and the vertex to which each belongs at a level of the map.

use super::pod::Pod;
use flows_api::{Peer, PeerKind};
use serde::Deserialize;
use std::{fmt, net::IpAddr};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    Namespace,
    #[default]
    Workload,
    Pod,
    Container,
    Process,
    Host,
}

impl Level {
    const ALL: [Self; 6] =
        [Self::Namespace, Self::Workload, Self::Pod, Self::Container, Self::Process, Self::Host];
}

/// Identity of a vertex. Its text, such as `container/shop/web-0/proxy`, stands in URLs, and `web/map/vertex.js` reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Key<'a> {
    Namespace(&'a str),
    /// Namespace, kind and name.
    Workload([&'a str; 3]),
    /// Namespace and name.
    Pod([&'a str; 2]),
    /// The Pod's key and the container.
    Container([&'a str; 3]),
    /// The container's key and the process.
    Process([&'a str; 4]),
    Host(&'a str),
    /// Node and process.
    HostProcess([&'a str; 2]),
    /// One master that is no node, or all.
    Master(Option<IpAddr>),
    /// One address outside the cluster, or all.
    External(Option<IpAddr>),
    Unknown(Option<IpAddr>),
    Hidden,
}

impl<'a> Key<'a> {
    /// Parses the key of a vertex that has parts.
    pub(super) fn parse_group(text: &'a str) -> Option<Self> {
        Some(match *text.split('/').collect::<Vec<_>>() {
            ["namespace", name] => Self::Namespace(name),
            ["workload", namespace, kind, name] => Self::Workload([namespace, kind, name]),
            ["pod", namespace, name] => Self::Pod([namespace, name]),
            ["container", namespace, pod, name] => Self::Container([namespace, pod, name]),
            ["host", name] => Self::Host(name),
            ["master"] => Self::Master(None),
            ["external"] => Self::External(None),
            ["unknown"] => Self::Unknown(None),
            _ => return None,
        })
    }
}

impl fmt::Display for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Namespace(name) => write!(f, "namespace/{name}"),
            Self::Workload(path) => write!(f, "workload/{}", path.join("/")),
            Self::Pod(path) => write!(f, "pod/{}", path.join("/")),
            Self::Container(path) => write!(f, "container/{}", path.join("/")),
            Self::Process(path) => write!(f, "process/{}", path.join("/")),
            Self::Host(name) => write!(f, "host/{name}"),
            Self::HostProcess(path) => write!(f, "host-process/{}", path.join("/")),
            Self::Master(Some(address)) => write!(f, "master/{address}"),
            Self::Master(None) => f.write_str("master"),
            Self::External(Some(address)) => write!(f, "external/{address}"),
            Self::External(None) => f.write_str("external"),
            Self::Unknown(Some(address)) => write!(f, "unknown/{address}"),
            Self::Unknown(None) => f.write_str("unknown"),
            Self::Hidden => f.write_str("hidden"),
        }
    }
}

/// A peer of a flow, or a Pod that may become one. Unknown names are empty, as in the text of a [`Key`].
#[derive(Clone, Copy, Default)]
pub(super) struct End<'a> {
    pub(super) kind: PeerKind,
    pub(super) namespace: &'a str,
    pub(super) node: &'a str,
    workload: (&'a str, &'a str),
    pod: &'a str,
    container: &'a str,
    process: &'a str,
    address: Option<IpAddr>,
    is_master: bool,
}

impl<'a> End<'a> {
    pub(super) fn of_peer(peer: &'a Peer) -> Self {
        let text = |field: &'a Option<String>| field.as_deref().unwrap_or_default();
        let pod = text(&peer.pod);
        Self {
            kind: peer.kind,
            namespace: text(&peer.namespace),
            node: text(&peer.node),
            workload: peer.workload.as_ref().map_or(("Pod", pod), |it| (&it.kind, &it.name)),
            pod,
            container: text(&peer.container),
            process: text(&peer.process),
            address: peer.address,
            is_master: peer.master,
        }
    }

    pub(super) fn of_container(pod: &'a Pod, container: &'a str) -> Self {
        Self {
            kind: PeerKind::Pod,
            namespace: &pod.namespace,
            node: &pod.node,
            workload: (&pod.workload.kind, &pod.workload.name),
            pod: &pod.name,
            container,
            ..Self::default()
        }
    }

    pub(super) fn key(&self, level: Level) -> Key<'a> {
        let Self { namespace, node, workload: (kind, name), pod, container, process, .. } = *self;
        let is_detailed = matches!(level, Level::Pod | Level::Container | Level::Process);
        let address = self.address.filter(|_| is_detailed);
        match (self.kind, level) {
            (PeerKind::Hidden, _) => Key::Hidden,
            (PeerKind::External, _) if self.is_master => Key::Master(address),
            (PeerKind::External, _) => Key::External(address),
            (PeerKind::Unknown, _) => Key::Unknown(address),
            (PeerKind::Host, Level::Process) if !process.is_empty() => {
                Key::HostProcess([node, process])
            }
            (PeerKind::Host, _) | (PeerKind::Pod, Level::Host) => Key::Host(node),
            (PeerKind::Pod, Level::Namespace) => Key::Namespace(namespace),
            (PeerKind::Pod, Level::Workload) => Key::Workload([namespace, kind, name]),
            (PeerKind::Pod, Level::Pod) => Key::Pod([namespace, pod]),
            (PeerKind::Pod, Level::Container) => Key::Container([namespace, pod, container]),
            (PeerKind::Pod, Level::Process) => Key::Process([namespace, pod, container, process]),
        }
    }

    pub(super) fn is_part_of(&self, group: Key<'a>) -> bool {
        Level::ALL.iter().any(|level| self.key(*level) == group)
    }

    /// Whether a name or the address contains a word in lower case.
    pub(super) fn contains(&self, word: &str) -> bool {
        let names = [self.namespace, self.workload.1, self.pod, self.container, self.node];
        names.iter().any(|name| name.contains(word))
            || self.process.to_lowercase().contains(word)
            || self.address.is_some_and(|address| address.to_string().contains(word))
    }
}
