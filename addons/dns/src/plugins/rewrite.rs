//! `rewrite [continue|stop] name|type|ttl|rcode|cname …`: changes queries and their responses.
//!
//! Records of the new name always get the client's name back, because resolvers reject others.
//! CoreDNS needs an `answer` rule for that.

mod pattern;

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::message::Response;
use crate::names;
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use pattern::Pattern;

const FORMS: &str = "name [MATCH] FROM TO [answer …], type FROM TO, ttl [MATCH] NAME SECONDS, \
    rcode [MATCH] NAME FROM TO, cname [MATCH] FROM TO";

pub(crate) struct Rule {
    action: Action,
    /// Whether later rules are applied too.
    continues: bool,
}

enum Action {
    Name(Pattern, Answers),
    Type { from: RecordType, to: RecordType },
    Ttl { names: Pattern, min: u32, max: u32 },
    Code { names: Pattern, from: ResponseCode, to: ResponseCode },
    Alias(Pattern),
}

/// The `answer` rules of a name rule.
#[derive(Default)]
struct Answers {
    /// Whether all names at and below the new name move back to the client's.
    is_auto: bool,
    owners: Vec<Pattern>,
    values: Vec<Pattern>,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    // A body only continues the arguments.
    let body = directive.body.iter().flat_map(|line| [&line.name].into_iter().chain(&line.args));
    let mut words: Vec<&str> = directive.args.iter().chain(body).map(String::as_str).collect();
    let mut keyword = |known: &[&'static str]| {
        let found = known
            .iter()
            .copied()
            .find(|one| words.first().is_some_and(|word| word.eq_ignore_ascii_case(one)))?;
        words.remove(0);
        Some(found)
    };
    let continues = keyword(&["continue", "stop"]) == Some("continue");
    let field = keyword(&["name", "type", "ttl", "rcode", "cname"]).unwrap_or_default();
    let kind = keyword(&pattern::KINDS).unwrap_or("exact");
    let pattern = |from, to| Pattern::new(directive, kind, from, to);
    let action = match (field, &words[..]) {
        ("name", &[from, to, ref rest @ ..]) => {
            Action::Name(pattern(from, to)?, Answers::read(directive, [kind, from, to], rest)?)
        }
        ("type", &[from, to]) => {
            Action::Type { from: directive.record_type(from)?, to: directive.record_type(to)? }
        }
        ("ttl", &[name, range]) => {
            let (min, max) = range.split_once('-').unwrap_or((range, range));
            let bound =
                |text: &str, open| if text.is_empty() { Ok(open) } else { directive.number(text) };
            let (min, max) = (bound(min, 0)?, bound(max, u32::MAX)?);
            if min > max {
                return Err(directive.invalid("range", range));
            }
            Action::Ttl { names: pattern(name, "")?, min, max }
        }
        ("rcode", &[name, from, to]) => Action::Code {
            names: pattern(name, "")?,
            from: directive.response_code(from)?,
            to: directive.response_code(to)?,
        },
        ("cname", &[from, to]) => Action::Alias(pattern(from, to)?),
        _ => return Err(unexpected(directive, &words)),
    };
    block.rewrite.push(Rule { action, continues });
    Ok(())
}

fn unexpected(directive: &Directive, words: &[&str]) -> CorefileError {
    directive.error(format!("rewrite: unexpected {:?}; supported are {FORMS}", words.join(" ")))
}

impl Answers {
    fn read(
        directive: &Directive,
        [kind, from, to]: [&str; 3],
        mut words: &[&str],
    ) -> Result<Self, CorefileError> {
        let mut answers = Self { is_auto: kind == "exact", ..Self::default() };
        if words.first().is_some_and(|first| *first != "answer") {
            return Err(unexpected(directive, words));
        }
        while !words.is_empty() {
            words = match words.strip_prefix(&["answer"]).unwrap_or(words) {
                ["auto", rest @ ..] if kind == "suffix" => {
                    answers.owners.push(Pattern::new(directive, kind, to, from)?);
                    answers.values.push(Pattern::new(directive, kind, to, from)?);
                    rest
                }
                ["auto", rest @ ..] => {
                    answers.is_auto = true;
                    rest
                }
                [part @ ("name" | "value"), from, to, rest @ ..] => {
                    let list =
                        if *part == "name" { &mut answers.owners } else { &mut answers.values };
                    list.push(Pattern::new(directive, "regex", from, to)?);
                    rest
                }
                _ => return Err(unexpected(directive, words)),
            };
        }
        Ok(answers)
    }

    fn restore(&self, record: &mut Record, old: &Name, new: &Name) {
        let restore = |name: &mut Name, patterns: &[Pattern]| {
            for pattern in patterns.iter().rev() {
                pattern.replace(name);
            }
            if self.is_auto
                && new.zone_of(name)
                && let Ok(moved) = Name::from_labels(names::relative(name, new).chain(old.iter()))
            {
                *name = moved;
            }
        };
        if record.name == *new {
            record.name.clone_from(old);
        } else {
            restore(&mut record.name, &self.owners);
        }
        let value = match &mut record.data {
            RData::CNAME(target) => &mut target.0,
            RData::NS(target) => &mut target.0,
            RData::PTR(target) => &mut target.0,
            RData::MX(mx) => &mut mx.exchange,
            RData::SRV(srv) => &mut srv.target,
            RData::SOA(soa) => &mut soa.mname,
            _ => return,
        };
        restore(value, &self.values);
    }
}

/// A query after the rules.
pub(crate) struct Rewritten<'a> {
    pub(crate) query: Query,
    /// The rules that matched, each with the name before it.
    applied: Vec<(&'a Action, Name)>,
}

/// Applies rules to a query; `None` if the result is no valid name.
pub(crate) fn apply<'a>(rules: &'a [Rule], query: &Query) -> Option<Rewritten<'a>> {
    let (mut query, mut applied) = (query.clone(), Vec::new());
    for rule in rules {
        let before = query.name.clone();
        match &rule.action {
            Action::Name(pattern, _) => match pattern.apply(&before) {
                Some(name) => query.name = name.ok()?,
                None => continue,
            },
            Action::Type { from, to } if *from == query.query_type => query.query_type = *to,
            Action::Ttl { names, .. } | Action::Code { names, .. }
                if names.apply(&before).is_some() => {}
            Action::Alias(_) => {}
            _ => continue,
        }
        applied.push((&rule.action, before));
        if !rule.continues {
            break;
        }
    }
    Some(Rewritten { query, applied })
}

impl Rewritten<'_> {
    /// Applies the `cname` rules. The answers then end with the changed alias, which is unresolved.
    pub(crate) fn change_aliases(&self, response: &mut Response) {
        for (action, _) in self.applied.iter().rev() {
            let Action::Alias(pattern) = action else { continue };
            let changed = response.answers.iter_mut().position(|record| match &mut record.data {
                RData::CNAME(target) => pattern.replace(&mut target.0),
                _ => false,
            });
            if let Some(at) = changed {
                response.answers.truncate(at + 1);
            }
        }
    }

    pub(crate) fn change_response(&self, response: &mut Response) {
        let mut new = &self.query.name;
        for (action, old) in self.applied.iter().rev() {
            match action {
                Action::Name(_, answers) => {
                    response.records_mut().for_each(|record| answers.restore(record, old, new))
                }
                Action::Ttl { min, max, .. } => response
                    .records_mut()
                    .for_each(|record| record.ttl = record.ttl.clamp(*min, *max)),
                Action::Code { from, to, .. } if response.code == *from => response.code = *to,
                _ => {}
            }
            new = old;
        }
    }
}
