//! Parser for the Corefile: server blocks with one directive per plugin, in the format of CoreDNS.
//!
//! ```text
//! example.org:1053 {   # zones with ports; port 53 when none is given
//!     errors           # a directive
//!     cache 30 {       # one with arguments and a body
//!         denial 5
//!     }
//! }
//! ```
//!
//! `{$NAME}` and `{%NAME%}` are replaced by environment variables, `import` by a snippet `(name) {
//! … }` or by files.

mod import;
mod tokens;

use crate::{Error, message};
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use regex::Regex;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use tokens::Line;

/// Maximum depth of braces.
const MAX_NESTING: usize = 8;
/// Keeps sums of times from overflowing.
const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// A syntax error or invalid setting in a Corefile.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {cause}")]
pub struct CorefileError {
    /// Line number, starting at 1.
    pub line: usize,
    pub cause: String,
}

impl CorefileError {
    fn new(line: usize, cause: impl Into<String>) -> Self {
        Self { line, cause: cause.into() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Block {
    /// Zones with optional ports, such as `example.org:1053`.
    pub(crate) keys: Vec<String>,
    pub(crate) directives: Vec<Directive>,
    /// Line of the first key.
    line: Line,
}

impl Block {
    pub(crate) fn error(&self, cause: String) -> CorefileError {
        self.line.error(cause)
    }
}

/// A name with arguments and an optional body of nested directives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Directive {
    pub(crate) name: String,
    pub(crate) args: Vec<String>,
    pub(crate) body: Vec<Directive>,
    line: Line,
}

impl Directive {
    /// Creates an error at this directive.
    pub(crate) fn error(&self, cause: impl Into<String>) -> CorefileError {
        self.line.error(cause.into())
    }

    /// The error for an unknown option. `self` is the option.
    pub(crate) fn unknown(&self, plugin: &str, known: &str) -> CorefileError {
        self.error(format!("{plugin}: unknown option {:?}; supported are {known}", self.name))
    }

    /// Fails if there is a body.
    pub(crate) fn without_body(&self) -> Result<(), CorefileError> {
        match self.body.first() {
            None => Ok(()),
            Some(first) => Err(first.error(format!("{} has no options", self.name))),
        }
    }

    /// Fails if there are arguments or a body.
    pub(crate) fn without_args_or_body(&self) -> Result<(), CorefileError> {
        self.max_args(0)?;
        self.without_body()
    }

    /// Fails if there are more than `count` arguments.
    pub(crate) fn max_args(&self, count: usize) -> Result<(), CorefileError> {
        match self.args.get(count) {
            None => Ok(()),
            Some(extra) => Err(self.error(format!("{}: unexpected argument {extra:?}", self.name))),
        }
    }

    /// Returns a required argument.
    pub(crate) fn arg(&self, at: usize, what: &str) -> Result<&str, CorefileError> {
        let arg = self.args.get(at).map(String::as_str);
        arg.ok_or_else(|| self.error(format!("{} requires {what}", self.name)))
    }

    /// Parses an integer.
    pub(crate) fn number<T: std::str::FromStr>(&self, text: &str) -> Result<T, CorefileError> {
        text.parse().map_err(|_| self.error(format!("{}: invalid number {text:?}", self.name)))
    }

    /// Parses a duration such as `5s` or `1m30s`. A number without a unit is in seconds.
    pub(crate) fn duration(&self, text: &str) -> Result<Duration, CorefileError> {
        let duration = text
            .parse()
            .ok()
            .map(Duration::from_secs)
            .or_else(|| stdx::go_duration::parse(text).ok());
        duration
            .map(|duration| duration.min(MAX_DURATION))
            .ok_or_else(|| self.invalid("duration", text))
    }

    /// The error for an invalid argument.
    pub(crate) fn invalid(&self, what: &str, text: &str) -> CorefileError {
        self.error(format!("{}: invalid {what} {text:?}", self.name))
    }

    pub(crate) fn regex(&self, text: &str) -> Result<Regex, CorefileError> {
        Regex::new(text).map_err(|error| self.error(format!("{}: {error}", self.name)))
    }

    pub(crate) fn record_type(&self, text: &str) -> Result<RecordType, CorefileError> {
        text.to_uppercase().parse().map_err(|_| self.invalid("record type", text))
    }

    /// Parses a response code, by name or number.
    pub(crate) fn response_code(&self, text: &str) -> Result<ResponseCode, CorefileError> {
        let named = message::CODES.iter().position(|name| name.eq_ignore_ascii_case(text));
        let number = named.and_then(|at| u8::try_from(at).ok()).or_else(|| text.parse().ok());
        number
            .filter(|number| *number < 16)
            .map(ResponseCode::from_low)
            .ok_or_else(|| self.invalid("response code", text))
    }
}

/// Loads and parses a Corefile.
pub(crate) fn load(path: &Path) -> Result<Vec<Block>, Error> {
    let text = stdx::file::read_text(path)
        .map_err(|source| Error::File { path: path.display().to_string(), source })?;
    parse(&text, path.parent().unwrap_or(Path::new("")))
        .map_err(|error| Error::Corefile { path: path.display().to_string(), error })
}

/// Parses a Corefile. Paths of imported files are relative to `directory`.
pub(crate) fn parse(text: &str, directory: &Path) -> Result<Vec<Block>, CorefileError> {
    let lines = import::expand(tokens::lines(text)?, directory)?;
    let mut lines = lines.into_iter();
    let mut blocks = Vec::new();
    while let Some(mut line) = lines.next() {
        let (opens, closes) = (line.take_opening_brace(), line.is_closing_brace());
        let keys = line.words.iter().flat_map(|word| word.split(',')).map(str::trim);
        let keys: Vec<String> = keys.filter(|key| !key.is_empty()).map(str::to_owned).collect();
        if keys.is_empty() || closes {
            return Err(
                line.error("expected a server block, which starts with its zones, such as `. {`")
            );
        }
        // Without braces, the whole file is one block.
        let directives = directives(&mut lines, opens.then_some(&line), 0)?;
        blocks.push(Block { keys, directives, line });
    }
    if blocks.is_empty() {
        return Err(CorefileError::new(1, "missing server block, such as `. { … }`"));
    }
    Ok(blocks)
}

/// Parses directives up to the closing brace for line `opened`, or up to the end of the file.
fn directives(
    lines: &mut std::vec::IntoIter<Line>,
    opened: Option<&Line>,
    depth: usize,
) -> Result<Vec<Directive>, CorefileError> {
    let mut found = Vec::new();
    while let Some(mut line) = lines.next() {
        if line.is_closing_brace() {
            return match opened {
                Some(_) => Ok(found),
                None => Err(line.error("unexpected }")),
            };
        }
        let opens = line.take_opening_brace();
        if depth == MAX_NESTING {
            return Err(line.error(format!("more than {MAX_NESTING} nested braces")));
        }
        let mut words = std::mem::take(&mut line.words).into_iter();
        let Some(name) = words.next() else {
            return Err(line.error("missing name before {"));
        };
        let body = if opens { directives(lines, Some(&line), depth + 1)? } else { Vec::new() };
        found.push(Directive { name, args: words.collect(), body, line });
    }
    match opened {
        Some(line) => Err(line.error("missing } for this {")),
        None => Ok(found),
    }
}

/// Parses the address of an HTTP endpoint: `:8080`, `localhost:9153` or `[::1]:80`.
pub(crate) fn endpoint(
    directive: &Directive,
    text: &str,
) -> Result<(Option<IpAddr>, u16), CorefileError> {
    let bad = || {
        directive.error(format!(
            "{}: invalid address {text:?}, expected for example :8080",
            directive.name
        ))
    };
    let (host, port) = text.rsplit_once(':').ok_or_else(bad)?;
    let port = port.parse().map_err(|_| bad())?;
    let host = match host.trim_start_matches('[').trim_end_matches(']') {
        // In Go, both unspecified addresses stand for both families.
        "" | "0.0.0.0" | "::" => None,
        "localhost" => Some(IpAddr::from([127, 0, 0, 1])),
        host => Some(host.parse().map_err(|_| bad())?),
    };
    Ok((host, port))
}

#[cfg(test)]
mod tests;
