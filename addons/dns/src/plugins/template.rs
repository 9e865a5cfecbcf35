//! `template CLASS TYPE [ZONES...] { … }`: makes responses from the queried name.

mod text;

use super::Settings as Block;
use super::errors::Errors;
use crate::corefile::{CorefileError, Directive};
use crate::message::{Request, Response};
use crate::names::{self, Fallthrough};
use crate::zone_file;
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, Record, RecordType};
use regex::Regex;
use text::{Data, Text};

pub(crate) const NAME: &str = "template";
const OPTIONS: &str = "additional, answer, authority, fallthrough, match, rcode";

pub(crate) struct Template {
    kind: RecordType,
    zones: Vec<Name>,
    patterns: Vec<Regex>,
    code: ResponseCode,
    answers: Vec<Text>,
    authorities: Vec<Text>,
    additionals: Vec<Text>,
    fallthrough: Fallthrough,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let class = directive.arg(0, "a class and a type, such as `IN A`")?;
    let class: DNSClass =
        class.to_uppercase().parse().map_err(|_| directive.invalid("class", class))?;
    let mut template = Template {
        kind: directive.record_type(directive.arg(1, "a record type")?)?,
        zones: block.zones_of(directive, 2)?,
        patterns: Vec::new(),
        code: ResponseCode::NoError,
        answers: Vec::new(),
        authorities: Vec::new(),
        additionals: Vec::new(),
        fallthrough: Fallthrough::default(),
    };
    for option in &directive.body {
        match option.name.as_str() {
            "match" => {
                option.arg(0, "a regular expression")?;
                for pattern in &option.args {
                    template.patterns.push(option.regex(pattern)?);
                }
            }
            "answer" => template.answers.extend(texts(option)?),
            "authority" => template.authorities.extend(texts(option)?),
            "additional" => template.additionals.extend(texts(option)?),
            "rcode" => template.code = option.response_code(option.arg(0, "a response code")?)?,
            "fallthrough" => template.fallthrough = Fallthrough::read(option)?,
            "upstream" | "ederror" => {}
            _ => return Err(option.unknown(NAME, OPTIONS)),
        }
    }
    if template.patterns.is_empty() {
        template.patterns.push(directive.regex(".*")?);
    }
    // Queries of other classes are refused.
    if matches!(class, DNSClass::IN | DNSClass::ANY) {
        block.template.push(template);
    }
    Ok(())
}

fn texts(option: &Directive) -> Result<Vec<Text>, CorefileError> {
    option.arg(0, "a record in quotation marks")?;
    let parse = |text: &String| {
        Text::parse(text).map_err(|cause| option.error(format!("template {text:?}: {cause}")))
    };
    option.args.iter().map(parse).collect()
}

impl Template {
    /// Resolves a query. `None` passes it to the next template or plugin.
    pub(crate) fn resolve(
        &self,
        query: &Query,
        request: &Request,
        errors: Option<&Errors>,
    ) -> Option<Response> {
        let zone = names::closest(&query.name, &self.zones)?;
        let kind = match (self.kind, query.query_type) {
            (RecordType::ANY, kind) | (kind, RecordType::ANY) => kind,
            (own, queried) => (own == queried).then_some(own)?,
        };
        let failure = Response::empty(NAME, ResponseCode::ServFail);
        let name = query.name.to_lowercase().to_ascii();
        let Some(groups) = self.patterns.iter().find_map(|pattern| pattern.captures(&name)) else {
            return (!self.fallthrough.includes(&query.name)).then_some(failure);
        };
        let response =
            self.respond(&Data { name: &name, zone, kind, client: request.client.ip(), groups });
        if let (Err(error), Some(errors)) = (&response, errors) {
            errors.log(query, &format!("template: {error}"));
        }
        Some(response.unwrap_or(failure))
    }

    fn respond(&self, data: &Data<'_>) -> Result<Response, String> {
        let records = |texts: &[Text]| -> Result<Vec<Record>, String> {
            let mut all = Vec::new();
            for text in texts {
                all.extend(
                    zone_file::parse(text.render(data)?.trim(), &Name::root())
                        .map_err(|(_, cause)| cause)?,
                );
            }
            Ok(all)
        };
        Ok(Response {
            code: self.code,
            authorities: records(&self.authorities)?,
            additionals: records(&self.additionals)?,
            ..Response::authoritative(NAME, records(&self.answers)?)
        })
    }
}
