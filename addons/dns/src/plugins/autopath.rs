//! `autopath [ZONES...] @kubernetes|FILE`: tries a client's search domains in the server, so that an
//! external name takes one query instead of four.

use super::Settings as Block;
use super::kubernetes::Kubernetes;
use crate::corefile::{CorefileError, Directive};
use crate::message::{Request, Response};
use crate::names;
use hickory_proto::rr::{Name, RData, Record, rdata::CNAME};

pub(crate) struct Autopath {
    zones: Vec<Name>,
    /// Whether the search starts with the three domains of the client's Pod.
    is_for_pods: bool,
    search: Vec<Name>,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let mut rest = directive.clone();
    let source = rest
        .args
        .pop()
        .ok_or_else(|| directive.error("autopath requires @kubernetes or a file"))?;
    let is_for_pods = source == "@kubernetes";
    let text = if is_for_pods {
        std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default()
    } else {
        stdx::file::read_text(block.directory.join(&source))
            .map_err(|error| directive.error(format!("autopath: {source}: {error}")))?
    };
    let line =
        text.lines().rev().find_map(|line| line.trim().strip_prefix("search")).unwrap_or_default();
    let search = line.split_whitespace().filter_map(|word| names::zone(word).ok());
    let search = search.filter(|domain| !domain.is_root()).chain([Name::root()]).collect();
    block.autopath = Some(Autopath { zones: names::zones(&rest, 0)?, is_for_pods, search });
    directive.without_body()
}

impl Autopath {
    /// The names that the client would query next, if `name` is in its first search domain.
    pub(crate) fn candidates(
        &self,
        name: &Name,
        request: &Request,
        kubernetes: Option<&Kubernetes>,
    ) -> Option<Vec<Name>> {
        let mut search =
            if self.is_for_pods { kubernetes?.search_domains(name, request)? } else { Vec::new() };
        search.extend_from_slice(&self.search);
        let (first, others) = search.split_first()?;
        let within = |domain: &Name| {
            Name::from_labels(names::relative(name, first).chain(domain.iter())).ok()
        };
        (names::is_in(name, &self.zones) && first.zone_of(name))
            .then(|| others.iter().filter_map(within).collect())
    }
}

/// Makes the queried name an alias of the name that was found.
pub(crate) fn alias(queried: &Name, mut response: Response) -> Response {
    if let Some(first) = response.answers.first() {
        let alias =
            Record::from_rdata(queried.clone(), first.ttl, RData::CNAME(CNAME(first.name.clone())));
        response.answers.insert(0, alias);
    }
    response
}
