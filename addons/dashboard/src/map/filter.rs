//! Selection of the Pods and flows that a map shows.

use super::end::{End, Key};
use flows_api::{Edge, PeerKind, Verdict};

const SYSTEM_NAMESPACE: &str = "kube-system";
const DNS_PORT: u16 = 53;

#[derive(Default)]
pub(super) struct Filter<'a> {
    /// Vertex of a coarser level whose parts are shown.
    pub(super) focus: Option<Key<'a>>,
    /// Words in lower case, which an end must all contain.
    pub(super) search: &'a str,
    pub(super) shows_system: bool,
}

impl<'a> Filter<'a> {
    /// Whether the user asks for the system by name, so that hiding it would leave nothing.
    pub(super) fn names_system(namespace: &str, focus: &str) -> bool {
        namespace == SYSTEM_NAMESPACE || focus.split('/').nth(1) == Some(SYSTEM_NAMESPACE)
    }

    pub(super) fn is_narrowed(&self) -> bool {
        self.focus.is_some() || !self.search.is_empty()
    }

    pub(super) fn selects(&self, end: &End<'a>) -> bool {
        self.focus.is_none_or(|focus| end.is_part_of(focus))
            && self.search.split_whitespace().all(|word| end.contains(word))
    }

    /// Whether a Pod without traffic is hidden as part of the system. A search finds it anyway.
    pub(super) fn hides_pod(&self, end: &End) -> bool {
        !self.shows_system && self.search.is_empty() && !is_application(end)
    }

    /// Whether a flow is hidden as DNS, a probe, or traffic without an application. Denied DNS is the most common
    /// mistake in a policy, so denied flows are never hidden.
    pub(super) fn hides_flow(&self, edge: &Edge, [source, destination]: &[End; 2]) -> bool {
        let service_port = edge.service.as_ref().map(|service| service.port);
        let is_dns = [edge.port, service_port].contains(&Some(DNS_PORT));
        let is_probe = source.kind == PeerKind::Host
            && source.node == destination.node
            && service_port.is_none();
        !self.shows_system
            && edge.verdict != Verdict::Denied
            && (is_dns || is_probe || !(is_application(source) || is_application(destination)))
    }
}

fn is_application(end: &End) -> bool {
    end.kind == PeerKind::Pod && end.namespace != SYSTEM_NAMESPACE
}
