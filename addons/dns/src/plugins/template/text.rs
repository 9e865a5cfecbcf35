//! The part of Go's `text/template` that records need: fields, `index`, `parseInt`, comparisons
//! and `if`. All values are strings, and the empty one is false.

use hickory_proto::rr::{Name, RecordType};
use regex::{Captures, Regex};
use std::net::IpAddr;
use std::sync::LazyLock;

const SUPPORTED: &str =
    ".Name, .Zone, .Class, .Type, .Remote, .Group.NAME, index, parseInt, eq, ne, or, if";
/// Also limits the depth of recursion.
const MAX_BYTES: usize = 1024;

static TOKEN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#""[^"]*"|`[^`]*`|[()]|[^\s()]+"#).expect("a fixed pattern"));

/// A query that a template matches.
pub(super) struct Data<'a> {
    pub(super) name: &'a str,
    pub(super) zone: &'a Name,
    pub(super) kind: RecordType,
    pub(super) client: IpAddr,
    pub(super) groups: Captures<'a>,
}

pub(super) enum Text {
    Literal(String),
    Field(fn(&Data<'_>) -> String),
    /// A group of the pattern, by name or number.
    Group(String),
    Call(Function, Vec<Text>),
    /// Condition and both branches.
    If(Box<[Text; 3]>),
}

type Function = fn(&[String]) -> Result<String, String>;

impl Text {
    pub(super) fn parse(mut text: &str) -> Result<Self, String> {
        if text.len() > MAX_BYTES {
            return Err(format!("longer than {MAX_BYTES} bytes"));
        }
        match sequence(&mut text)? {
            (all, end) if end.is_empty() => Ok(all),
            (_, end) => Err(format!("unexpected {}", end[0])),
        }
    }

    pub(super) fn render(&self, data: &Data<'_>) -> Result<String, String> {
        match self {
            Self::Literal(text) => Ok(text.clone()),
            Self::Field(field) => Ok(field(data)),
            Self::Group(name) => {
                let group =
                    name.parse().map_or_else(|_| data.groups.name(name), |at| data.groups.get(at));
                Ok(group.map_or("", |group| group.as_str()).to_owned())
            }
            Self::Call(function, args) => {
                function(&args.iter().map(|arg| arg.render(data)).collect::<Result<Vec<_>, _>>()?)
            }
            Self::If(parts) => {
                parts[if parts[0].render(data)?.is_empty() { 2 } else { 1 }].render(data)
            }
        }
    }
}

/// Parses up to the end of the text, or up to an `else` or `end`, whose tokens it returns.
fn sequence<'a>(text: &mut &'a str) -> Result<(Text, Vec<&'a str>), String> {
    let mut parts = Vec::new();
    let end = loop {
        let Some((mut before, rest)) = text.split_once("{{") else {
            parts.push(Text::Literal(std::mem::take(text).into()));
            break Vec::new();
        };
        let (mut action, mut after) = rest.split_once("}}").ok_or("missing }}")?;
        if let Some(inner) = action.strip_prefix("- ") {
            (before, action) = (before.trim_end(), inner);
        }
        if let Some(inner) = action.strip_suffix(" -") {
            (action, after) = (inner, after.trim_start());
        }
        *text = after;
        parts.push(Text::Literal(before.into()));
        let tokens: Vec<&str> = TOKEN.find_iter(action).map(|token| token.as_str()).collect();
        parts.push(match tokens.as_slice() {
            ["else" | "end", ..] => break tokens,
            ["if", condition @ ..] => branches(condition, text)?,
            tokens => expression(tokens)?,
        });
    };
    Ok((Text::Call(|parts| Ok(parts.concat()), parts), end))
}

fn branches(condition: &[&str], text: &mut &str) -> Result<Text, String> {
    let (then, end) = sequence(text)?;
    let otherwise = match end.as_slice() {
        ["end"] => Some(Text::Literal(String::new())),
        ["else", "if", condition @ ..] => Some(branches(condition, text)?),
        ["else"] => sequence(text).map(|(otherwise, end)| (end == ["end"]).then_some(otherwise))?,
        _ => None,
    };
    Ok(Text::If(Box::new([expression(condition)?, then, otherwise.ok_or("missing {{ end }}")?])))
}

fn expression(tokens: &[&str]) -> Result<Text, String> {
    let (function, count): (Function, usize) = match tokens {
        [token] => return operand(token),
        ["(", inner @ .., ")"] => return expression(inner),
        ["index", ".Match" | ".Group", key] => return Ok(Text::Group(unquote(key))),
        ["eq", ..] => (|args| Ok(truth(args[1..].contains(&args[0]))), 2),
        ["ne", ..] => (|args| Ok(truth(args[0] != args[1])), 2),
        ["or", ..] => {
            (|args| Ok(args.iter().find(|arg| !arg.is_empty()).cloned().unwrap_or_default()), 1)
        }
        ["parseInt", ..] => {
            (|args| parse_int(args).ok_or_else(|| format!("parseInt {args:?} failed")), 3)
        }
        _ => return Err(unsupported(&tokens.join(" "))),
    };
    let (mut args, mut start, mut depth) = (Vec::new(), 1, 0);
    for (at, token) in tokens.iter().enumerate().skip(1) {
        depth += i32::from(*token == "(") - i32::from(*token == ")");
        if depth == 0 {
            args.push(expression(&tokens[start..=at])?);
            start = at + 1;
        }
    }
    if depth != 0 || args.len() < count {
        return Err(format!("{} requires {count} arguments", tokens[0]));
    }
    Ok(Text::Call(function, args))
}

fn operand(token: &str) -> Result<Text, String> {
    Ok(match token {
        ".Name" | ".Question.Name" => Text::Field(|data| data.name.into()),
        ".Zone" => Text::Field(|data| data.zone.to_ascii()),
        ".Class" => Text::Literal("IN".into()),
        ".Type" => Text::Field(|data| data.kind.to_string()),
        ".Remote" => Text::Field(|data| data.client.to_string()),
        _ if token.starts_with(['"', '`']) || token.parse::<u64>().is_ok() => {
            Text::Literal(unquote(token))
        }
        _ => Text::Group(token.strip_prefix(".Group.").ok_or_else(|| unsupported(token))?.into()),
    })
}

fn unquote(token: &str) -> String {
    token.trim_matches(['"', '`']).into()
}

fn unsupported(text: &str) -> String {
    format!("unsupported expression {text:?}; supported are {SUPPORTED}")
}

fn truth(holds: bool) -> String {
    if holds { "true" } else { "" }.into()
}

/// Go's `strconv.ParseUint(text, base, bits)`.
fn parse_int(args: &[String]) -> Option<String> {
    let base = args[1].parse().ok().filter(|base| (2..=36).contains(base))?;
    let (number, bits) = (u64::from_str_radix(&args[0], base).ok()?, args[2].parse::<u32>().ok()?);
    (bits == 0 || number.checked_shr(bits).unwrap_or(0) == 0).then(|| number.to_string())
}
