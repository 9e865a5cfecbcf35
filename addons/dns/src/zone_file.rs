//! Records in the text format of RFC 1035, section 5.
//!
//! hickory parses the data of each record. Entries are split here, because its parser reports no
//! line numbers, and rejects `@` in data and records without a TTL.

use hickory_proto::rr::{Name, RData, Record};
use hickory_proto::serialize::txt::{Parser, parse_ttl};

/// TTL of records before the first one that has a TTL.
const DEFAULT_TTL: u32 = 3600;

/// A record or a control entry, without comments and parentheses.
#[derive(Default)]
struct Entry {
    line: usize,
    /// Whether the line starts with a blank, which repeats the previous owner.
    is_indented: bool,
    words: Vec<String>,
}

struct Reader {
    origin: Name,
    /// Value of `$TTL`.
    ttl: Option<u32>,
    records: Vec<Record>,
}

/// Parses records; the error is a line number and a cause.
pub(crate) fn parse(text: &str, origin: &Name) -> Result<Vec<Record>, (usize, String)> {
    let mut reader = Reader { origin: origin.clone(), ttl: None, records: Vec::new() };
    for entry in entries(text)? {
        reader.read(&entry).map_err(|cause| (entry.line, cause))?;
    }
    Ok(reader.records)
}

fn entries(text: &str) -> Result<Vec<Entry>, (usize, String)> {
    let (mut all, mut entry, mut is_open) = (Vec::new(), Entry::default(), false);
    for (number, line) in (1..).zip(text.lines()) {
        if !is_open {
            (entry.line, entry.is_indented) = (number, line.starts_with([' ', '\t']));
        }
        let (mut word, mut is_quoted, mut chars) = (String::new(), false, line.chars());
        while let Some(char) = chars.next() {
            match char {
                '\\' => word.extend([char].into_iter().chain(chars.next())),
                ';' if !is_quoted => break,
                ' ' | '\t' | '(' | ')' if !is_quoted => {
                    is_open = char == '(' || is_open && char != ')';
                    entry.words.push(std::mem::take(&mut word));
                }
                _ => {
                    is_quoted ^= char == '"';
                    word.push(char);
                }
            }
        }
        if is_quoted {
            return Err((number, "missing closing quotation mark".into()));
        }
        entry.words.push(word);
        if !is_open {
            entry.words.retain(|word| !word.is_empty());
            all.push(std::mem::take(&mut entry));
        }
    }
    if is_open { Err((entry.line, "missing ) for this (".into())) } else { Ok(all) }
}

impl Reader {
    fn read(&mut self, entry: &Entry) -> Result<(), String> {
        match entry.words.as_slice() {
            [] => {}
            [first, name] if first.eq_ignore_ascii_case("$ORIGIN") => {
                self.origin = self.name(name)?
            }
            [first, ttl] if first.eq_ignore_ascii_case("$TTL") => {
                self.ttl = Some(parse_ttl(ttl).map_err(|error| error.to_string())?);
            }
            [first, ..] if first.starts_with('$') => {
                return Err(format!("{first}: supported are $ORIGIN NAME and $TTL SECONDS"));
            }
            words if entry.is_indented => {
                let owner = self.records.last().map_or(&self.origin, |last| &last.name);
                self.add(owner.clone(), words)?;
            }
            [owner, words @ ..] => self.add(self.name(owner)?, words)?,
        }
        Ok(())
    }

    fn name(&self, text: &str) -> Result<Name, String> {
        let name = if text == "@" { Ok(self.origin.clone()) } else { Name::from_ascii(text) };
        name.and_then(
            |name| if name.is_fqdn() { Ok(name) } else { name.append_domain(&self.origin) },
        )
        .map_err(|error| format!("invalid name {text:?}: {error}"))
    }

    /// Adds a record from `[TTL] [IN] TYPE DATA`.
    fn add(&mut self, owner: Name, mut words: &[String]) -> Result<(), String> {
        let mut ttl = self.ttl.or(self.records.last().map(|last| last.ttl));
        while let [first, rest @ ..] = words {
            match parse_ttl(first) {
                Ok(seconds) => ttl = Some(seconds),
                Err(_) if first.eq_ignore_ascii_case("IN") => {}
                Err(_) => break,
            }
            words = rest;
        }
        let data = self
            .data(words)
            .map_err(|cause| format!("invalid record {:?}: {cause}", words.join(" ")))?;
        self.records.push(Record::from_rdata(owner, ttl.unwrap_or(DEFAULT_TTL), data));
        Ok(())
    }

    fn data(&self, words: &[String]) -> Result<RData, String> {
        let origin = self.origin.to_ascii();
        let words: Vec<&str> =
            words.iter().map(|word| if word == "@" { &origin } else { word }.as_str()).collect();
        let parser =
            Parser::new(format!("@ 0 IN {}\n", words.join(" ")), None, Some(self.origin.clone()));
        let (_, sets) = parser.parse().map_err(|error| error.to_string())?;
        let record = sets.values().find_map(|set| set.records_without_rrsigs().next());
        record.map(|record| record.data.clone()).ok_or_else(|| "no data".into())
    }
}
