//! `acl [ZONES...] { allow|block|filter|drop [type TYPES...] [net SOURCES...] }`: restricts queries.
//! The first matching rule decides; without one, a query is allowed.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::message::{Request, Response};
use crate::names;
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use ipnet::IpNet;
use std::net::IpAddr;

const NAME: &str = "acl";

/// An empty list matches everything, and so does `None`, which stands for `*`.
pub(crate) struct Rule {
    zones: Vec<Name>,
    types: Vec<Option<RecordType>>,
    sources: Vec<Option<IpNet>>,
    rejection: Option<Response>,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let zones = names::zones(directive, 0)?;
    for option in &directive.body {
        let refused = Response::empty(NAME, ResponseCode::Refused);
        let rejection = match option.name.to_lowercase().as_str() {
            "allow" => None,
            "block" => Some(refused),
            "filter" => Some(Response::empty(NAME, ResponseCode::NoError)),
            "drop" => Some(Response { is_dropped: true, ..refused }),
            _ => return Err(option.unknown(NAME, "allow, block, drop, filter")),
        };
        let mut rule =
            Rule { zones: zones.clone(), types: Vec::new(), sources: Vec::new(), rejection };
        let words: Vec<String> = option.args.iter().map(|word| word.to_lowercase()).collect();
        for section in words.chunk_by(|_, next| next != "type" && next != "net") {
            rule.read(option, &section[0], &section[1..])?;
        }
        block.acl.push(rule);
    }
    Ok(())
}

impl Rule {
    fn read(
        &mut self,
        option: &Directive,
        section: &str,
        values: &[String],
    ) -> Result<(), CorefileError> {
        if values.is_empty() || !matches!(section, "type" | "net") {
            return Err(option.error("acl: expected `type TYPES...` or `net SOURCES...`"));
        }
        for value in values {
            match (section, value.as_str()) {
                ("type", "*") => self.types.push(None),
                ("type", _) => self.types.push(Some(option.record_type(value)?)),
                (_, "*") => self.sources.push(None),
                _ => {
                    let source =
                        value.parse::<IpAddr>().map(IpNet::from).or_else(|_| value.parse());
                    self.sources.push(Some(source.map_err(|_| option.invalid("network", value))?));
                }
            }
        }
        Ok(())
    }
}

/// The response to a query that is not allowed.
pub(crate) fn check(rules: &[Rule], query: &Query, request: &Request) -> Option<Response> {
    let rule = rules.iter().find(|rule| {
        names::is_in(&query.name, &rule.zones)
            && includes(&rule.types, |kind| *kind == query.query_type)
            && includes(&rule.sources, |source| source.contains(&request.client.ip()))
    });
    rule?.rejection.clone()
}

fn includes<T>(list: &[Option<T>], matches: impl Fn(&T) -> bool) -> bool {
    list.is_empty() || list.iter().any(|one| one.as_ref().is_none_or(&matches))
}
