//! Zone names in a Corefile.

use crate::corefile::{CorefileError, Directive};
use hickory_proto::rr::Name;
use ipnet::IpNet;

/// Parses a zone, or a network such as `10.96.0.0/12` for the reverse zones that cover it.
pub(crate) fn expand(text: &str) -> Result<Vec<Name>, String> {
    match text.parse::<IpNet>() {
        Ok(range) => Ok(reverse_zones(range)),
        Err(_) => Ok(vec![zone(text)?]),
    }
}

/// Parses a name such as `example.org` or `.`.
pub(crate) fn zone(text: &str) -> Result<Name, String> {
    let mut name =
        Name::from_ascii(text).map_err(|error| format!("invalid zone {text:?}: {error}"))?;
    name.set_fqdn(true);
    Ok(name.to_lowercase())
}

/// Parses the arguments of a directive from `from` on as zones.
pub(crate) fn zones(directive: &Directive, from: usize) -> Result<Vec<Name>, CorefileError> {
    let args = directive.args.iter().skip(from);
    // CoreDNS ignores the port of a zone that was copied from the head of a block.
    let all: Result<Vec<_>, _> = args.map(|text| expand(split_port(text).0)).collect();
    all.map(|all| all.concat()).map_err(|cause| directive.error(cause))
}

/// Splits `ZONE[:PORT]`, where the zone may be an IPv6 network.
pub(crate) fn split_port(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once(':') {
        Some((zone, port)) if !port.contains('/') => (zone, Some(port)),
        _ => (text, None),
    }
}

fn reverse_zones(range: IpNet) -> Vec<Name> {
    let bits = if range.addr().is_ipv4() { 8 } else { 4 };
    let labels = range.prefix_len().div_ceil(bits);
    let parts = range.trunc().subnets(labels * bits).into_iter().flatten();
    // Plus two labels: in-addr.arpa or ip6.arpa.
    parts.map(|part| Name::from(part.network()).trim_to(usize::from(labels) + 2)).collect()
}

/// The address that a name in `in-addr.arpa` or `ip6.arpa` stands for.
pub(crate) fn address(name: &Name) -> Option<std::net::IpAddr> {
    let range = name.parse_arpa_name().ok()?;
    (range.prefix_len() == range.max_prefix_len()).then(|| range.addr())
}

/// The most specific zone of a name.
pub(crate) fn closest<'a>(name: &Name, zones: &'a [Name]) -> Option<&'a Name> {
    zones.iter().filter(|zone| zone.zone_of(name)).max_by_key(|zone| zone.num_labels())
}

/// The labels of a name in front of its zone.
pub(crate) fn relative<'a>(
    name: &'a Name,
    zone: &Name,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    name.iter().take(name.iter().len().saturating_sub(zone.iter().len()))
}

/// Whether a name belongs to one of the zones. An empty list stands for all zones.
pub(crate) fn is_in(name: &Name, zones: &[Name]) -> bool {
    zones.is_empty() || zones.iter().any(|zone| zone.zone_of(name))
}

/// Zones in which a query without a result is passed to the next plugin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fallthrough(Option<Vec<Name>>);

impl Fallthrough {
    /// Parses `fallthrough [ZONES...]`.
    pub(crate) fn read(directive: &Directive) -> Result<Self, CorefileError> {
        directive.without_body()?;
        zones(directive, 0).map(|zones| Self(Some(zones)))
    }

    pub(crate) fn includes(&self, name: &Name) -> bool {
        self.0.as_ref().is_some_and(|zones| is_in(name, zones))
    }
}
