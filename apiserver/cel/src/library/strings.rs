//! Functions of strings and bytes; `size` of all types.

use super::{
    costs::{AFFIX, CONTAINS, EACH, FORMAT, JOIN, QUOTE, REPLACE, SPLIT},
    format,
};
use crate::{
    Error, budget,
    cost::{MATCHES, WALK},
    function::{Call, Row},
    value::{Text, Value},
};

pub(super) const ROWS: &[Row] = &[
    Row::new("size", &["($) -> int", "$.() -> int"], size)
        .over(&["string", "bytes", "list(A)", "map(A, B)"])
        .checks_itself(),
    Row::new("contains", &["string.(string) -> bool"], |call| {
        Ok(Value::Bool(call.text(0)?.contains(call.text(1)?)))
    })
    .cost(CONTAINS)
    .checks_itself(),
    Row::new("startsWith", &["string.(string) -> bool"], |call| {
        Ok(Value::Bool(call.text(0)?.starts_with(call.text(1)?)))
    })
    .cost(AFFIX)
    .checks_itself(),
    Row::new("endsWith", &["string.(string) -> bool"], |call| {
        Ok(Value::Bool(call.text(0)?.ends_with(call.text(1)?)))
    })
    .cost(AFFIX)
    .checks_itself(),
    Row::new("matches", &["(string, string) -> bool", "string.(string) -> bool"], matches)
        .cost(MATCHES)
        .pattern(1)
        .checks_itself(),
    Row::new("charAt", &["string.(int) -> string"], char_at),
    Row::new("indexOf", &["string.(string) -> int", "string.(string, int) -> int"], index_of)
        .cost(EACH),
    Row::new(
        "lastIndexOf",
        &["string.(string) -> int", "string.(string, int) -> int"],
        last_index_of,
    )
    .cost(EACH),
    Row::new("lowerAscii", &["string.() -> string"], |call| {
        Ok(Value::text(call.text(0)?.to_ascii_lowercase()))
    })
    .cost(WALK),
    Row::new("upperAscii", &["string.() -> string"], |call| {
        Ok(Value::text(call.text(0)?.to_ascii_uppercase()))
    })
    .cost(WALK),
    Row::new(
        "replace",
        &["string.(string, string) -> string", "string.(string, string, int) -> string"],
        replace,
    )
    .cost(REPLACE),
    Row::new(
        "split",
        &["string.(string) -> list(string)", "string.(string, int) -> list(string)"],
        split,
    )
    .cost(SPLIT),
    Row::new("substring", &["string.(int) -> string", "string.(int, int) -> string"], substring)
        .cost(WALK),
    Row::new("trim", &["string.() -> string"], |call| {
        Ok(Value::text(call.text(0)?.trim().to_owned()))
    })
    .cost(WALK),
    Row::new("join", &["list(string).() -> string", "list(string).(string) -> string"], join)
        .cost(JOIN),
    Row::new("format", &["string.(list(dyn)) -> string"], |call| {
        format::format(call.text(0)?, call.list(1)?).map(Value::text)
    })
    .cost(FORMAT)
    .since(29),
    Row::new("strings.quote", &["(string) -> string"], |call| {
        Ok(Value::text(quote(call.text(0)?)))
    })
    .cost(QUOTE)
    .since(29),
];

fn size<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    match call.arg(0)? {
        value @ (Value::String(_) | Value::Bytes(_) | Value::List(_) | Value::Map(_)) => {
            Ok(Value::Int(i64::try_from(value.size()).unwrap_or(i64::MAX)))
        }
        _ => Err(Error::no_overload_of("size")),
    }
}

fn matches<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    let text = call.text(0)?;
    call.with_pattern(1, |pattern| pattern.is_match(text)).map(Value::Bool)
}

fn out_of_range(index: i64) -> Error {
    Error::new(format!("index out of range: {index}"))
}

/// Byte offset of a character; the index after the last one is valid.
fn byte(text: &str, index: i64) -> Result<usize, Error> {
    let place = usize::try_from(index).map_err(|_| out_of_range(index))?;
    let mut places = text.char_indices().map(|(at, _)| at).chain([text.len()]);
    places.nth(place).ok_or_else(|| out_of_range(index))
}

fn characters(text: &str) -> i64 {
    i64::try_from(text.chars().count()).unwrap_or(i64::MAX)
}

fn char_at<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    let text = call.text(0)?;
    let rest = &text[byte(text, call.int(1)?)?..];
    Ok(Value::text(rest.chars().take(1).collect::<String>()))
}

fn index_of<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    let (text, wanted) = (call.text(0)?, call.text(1)?);
    let start = if call.args.len() > 2 { call.int(2)? } else { 0 };
    if start < 0 {
        return Err(out_of_range(start));
    }
    let Ok(from) = byte(text, start) else {
        return Ok(Value::Int(if wanted.is_empty() { characters(text) } else { -1 }));
    };
    let found = text[from..].find(wanted).map(|at| characters(&text[..from + at]));
    Ok(Value::Int(found.unwrap_or(-1)))
}

fn last_index_of<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    let (text, wanted) = (call.text(0)?, call.text(1)?);
    let length = characters(text);
    let last = if call.args.len() > 2 { call.int(2)? } else { length };
    if last < 0 {
        return Err(out_of_range(last));
    }
    if wanted.is_empty() {
        return Ok(Value::Int(last.min(length)));
    }
    if call.args.len() > 2 && last >= length {
        return Ok(Value::Int(-1));
    }
    // The match can begin at `last` and extend beyond it.
    let end = last.saturating_add(characters(wanted)).min(length);
    let found = text[..byte(text, end)?].rfind(wanted).map(|at| characters(&text[..at]));
    Ok(Value::Int(found.unwrap_or(-1)))
}

fn replace<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    let (text, old, new) = (call.text(0)?, call.text(1)?, call.text(2)?);
    let count = if call.args.len() > 3 { call.int(3)? } else { -1 };
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let found = text.matches(old).take(count).count();
    budget::text(found.saturating_mul(new.len()).saturating_add(text.len()))?;
    Ok(Value::text(text.replacen(old, new, count)))
}

fn split<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    let (text, separator) = (call.text(0)?, call.text(1)?);
    let count = if call.args.len() > 2 { call.int(2)? } else { -1 };
    let most = usize::try_from(count).unwrap_or(usize::MAX);
    budget::elements(text.matches(separator).take(most).count())?;
    if most == 0 {
        return Ok(Value::texts([]));
    }
    if !separator.is_empty() {
        return Ok(Value::texts(text.splitn(most, separator).map(str::to_owned)));
    }
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        let length = if parts.len() + 1 == most { rest.len() } else { character.len_utf8() };
        parts.push(rest[..length].to_owned());
        rest = &rest[length..];
    }
    Ok(Value::texts(parts))
}

fn substring<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    let (text, start) = (call.text(0)?, call.int(1)?);
    let end = if call.args.len() > 2 { call.int(2)? } else { i64::MAX };
    if start > end {
        return Err(Error::new(format!("invalid substring range. start: {start}, end: {end}")));
    }
    let from = byte(text, start)?;
    let to = if call.args.len() > 2 { byte(text, end)? } else { text.len() };
    Ok(Value::text(text[from..to].to_owned()))
}

fn join<'a>(call: Call<'_, 'a>) -> Result<Value<'a>, Error> {
    let separator = if call.args.len() > 1 { call.text(1)? } else { "" };
    let mut texts: Vec<Text<'a>> = Vec::new();
    for value in call.list(0)?.iter() {
        match value? {
            Value::String(text) => texts.push(text),
            value => return Err(Error::new(format!("join: invalid input: {value}"))),
        }
    }
    let length = |text: &Text<'_>| text.len() + separator.len();
    budget::text(texts.iter().map(length).fold(0, usize::saturating_add))?;
    let texts: Vec<&str> = texts.iter().map(|text| &**text).collect();
    Ok(Value::text(texts.join(separator)))
}

/// Quotes a string as a CEL literal.
fn quote(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for character in text.chars() {
        match character {
            '\u{7}' => quoted.push_str("\\a"),
            '\u{8}' => quoted.push_str("\\b"),
            '\u{c}' => quoted.push_str("\\f"),
            '\n' => quoted.push_str("\\n"),
            '\r' => quoted.push_str("\\r"),
            '\t' => quoted.push_str("\\t"),
            '\u{b}' => quoted.push_str("\\v"),
            '\\' => quoted.push_str("\\\\"),
            '"' => quoted.push_str("\\\""),
            _ => quoted.push(character),
        }
    }
    quoted.push('"');
    quoted
}
