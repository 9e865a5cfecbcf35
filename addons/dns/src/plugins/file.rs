//! `file FILE [ZONES...] { … }`: serves a zone file, as in RFC 1034, section 4.3.2.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::message::Response;
use crate::names::Fallthrough;
use crate::zone_file;
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use std::collections::HashMap;
use std::io;
use stdx::reload::Reload;

const NAME: &str = "file";

pub(crate) struct File {
    origin: Name,
    data: Reload<ZoneData, io::Error>,
    fallthrough: Fallthrough,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let path = block.directory.join(directive.arg(0, "a zone file")?);
    let (mut watched, mut fallthrough) = (vec![path.clone()], Fallthrough::default());
    for option in &directive.body {
        match option.name.as_str() {
            "fallthrough" => fallthrough = Fallthrough::read(option)?,
            "reload" if option.duration(option.arg(0, "a duration")?)?.is_zero() => watched.clear(),
            "reload" | "reload_by_mtime" | "upstream" => {}
            _ => return Err(option.unknown(NAME, "fallthrough, reload")),
        }
    }
    for origin in block.zones_of(directive, 1)? {
        let (path, zone) = (path.clone(), origin.clone());
        let load = move || {
            let text = stdx::file::read_text(&path).map_err(|error| error.to_string());
            text.and_then(|text| ZoneData::parse(&text, &zone))
                .map_err(|cause| io::Error::other(format!("{}: {cause}", path.display())))
        };
        let data = Reload::new(watched.clone(), load)
            .map_err(|error| directive.error(error.to_string()))?;
        block.file.push(File { origin, data, fallthrough: fallthrough.clone() });
    }
    Ok(())
}

/// Resolves a query. `None` passes it to the next plugin.
pub(crate) fn resolve(files: &[File], query: &Query) -> Option<Response> {
    let matching = files.iter().filter(|file| file.origin.zone_of(&query.name));
    let file = matching.max_by_key(|file| file.origin.num_labels())?;
    let response = file.data.get().resolve(query);
    (response.code != ResponseCode::NXDomain || !file.fallthrough.includes(&query.name))
        .then_some(response)
}

pub(super) struct ZoneData {
    soa: Record,
    /// Includes the names that only have names below them.
    names: HashMap<Name, Vec<Record>>,
}

impl ZoneData {
    pub(super) fn parse(text: &str, origin: &Name) -> Result<Self, String> {
        let records = zone_file::parse(text, origin)
            .map_err(|(line, cause)| format!("line {line}: {cause}"))?;
        let soa = records.iter().find(|one| one.record_type() == RecordType::SOA).cloned();
        let mut soa = soa.ok_or_else(|| format!("no SOA record for zone {origin}"))?;
        soa.name.clone_from(origin);
        let mut names: HashMap<Name, Vec<Record>> = HashMap::from([(origin.clone(), Vec::new())]);
        for record in records {
            for labels in origin.iter().len()..record.name.iter().len() {
                names.entry(record.name.trim_to(labels)).or_default();
            }
            names.entry(record.name.clone()).or_default().push(record);
        }
        Ok(Self { soa, names })
    }

    pub(super) fn origin(&self) -> &Name {
        &self.soa.name
    }

    fn records(&self, name: &Name, types: &[RecordType]) -> Vec<Record> {
        let all = self.names.get(name).into_iter().flatten();
        all.filter(|one| types.contains(&one.record_type())).cloned().collect()
    }

    pub(super) fn resolve(&self, query: &Query) -> Response {
        if matches!(query.query_type, RecordType::AXFR | RecordType::IXFR) {
            return Response::empty(NAME, ResponseCode::Refused);
        }
        let mut owner = self.origin().clone();
        for labels in owner.iter().len() + 1..=query.name.iter().len() {
            owner = query.name.trim_to(labels);
            if !self.names.contains_key(&owner) {
                owner = owner.into_wildcard();
                break;
            }
            let authorities = self.records(&owner, &[RecordType::NS]);
            if !authorities.is_empty() {
                let additionals = self.addresses_of_targets(&authorities);
                return Response {
                    authorities,
                    additionals,
                    ..Response::empty(NAME, ResponseCode::NoError)
                };
            }
        }
        let mut response = Response::authoritative(
            NAME,
            self.records(&owner, &[query.query_type, RecordType::CNAME]),
        );
        response.answers.iter_mut().for_each(|record| record.name.clone_from(&query.name));
        response.additionals = self.addresses_of_targets(&response.answers);
        if response.answers.is_empty() {
            response.authorities.push(self.soa.clone());
        }
        if !self.names.contains_key(&owner) {
            response.code = ResponseCode::NXDomain;
        }
        response
    }

    fn addresses_of_targets(&self, records: &[Record]) -> Vec<Record> {
        let targets = records.iter().filter_map(|record| match &record.data {
            RData::NS(server) => Some(&server.0),
            RData::MX(mx) => Some(&mx.exchange),
            RData::SRV(srv) => Some(&srv.target),
            _ => None,
        });
        targets.flat_map(|name| self.records(name, &[RecordType::A, RecordType::AAAA])).collect()
    }
}
