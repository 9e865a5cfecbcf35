//! JSON parser with the errors of Go's.

use std::borrow::Cow;

use serde_json::Value;

use super::{
    depth::{MAX_BODY_DEPTH, check_depth},
    doc::Doc,
    error::Error,
    problems::Problems,
};

/// Parses a body.
pub(super) fn scan(bytes: &[u8]) -> Result<Doc<'_>, Error> {
    let mut scanner = Scanner { bytes, text: str::from_utf8(bytes).unwrap_or_default(), at: 0 };
    scanner.skip_spaces();
    let doc = scanner.value(0).map_err(Error::Syntax)?;
    scanner.skip_spaces();
    match scanner.bytes.get(scanner.at) {
        None => Ok(doc),
        Some(c) => Err(Error::Syntax(unexpected(*c, "after top-level value"))),
    }
}

/// Parses a body to a value, without a type. Also returns errors about duplicate keys.
pub(super) fn parse(bytes: &[u8]) -> Result<(Value, Vec<String>), Error> {
    let doc = scan(bytes)?;
    let mut duplicates = Problems::default();
    let value = doc.into_value(&mut String::new(), &mut duplicates);
    Ok((check_depth(value)?, duplicates.into_messages()))
}

struct Scanner<'a> {
    bytes: &'a [u8],
    /// `bytes` as text; empty unless they are UTF-8.
    text: &'a str,
    at: usize,
}

/// Go's error for an unexpected byte.
fn unexpected(c: u8, context: &str) -> String {
    let quoted = match c {
        b'\'' => "'\\''".to_owned(),
        b'"' => "'\"'".to_owned(),
        b'\\' => "'\\\\'".to_owned(),
        b'\t' => "'\\t'".to_owned(),
        b'\n' => "'\\n'".to_owned(),
        b'\r' => "'\\r'".to_owned(),
        7 => "'\\a'".to_owned(),
        8 => "'\\b'".to_owned(),
        11 => "'\\v'".to_owned(),
        12 => "'\\f'".to_owned(),
        c if c < 0x20 || c == 0x7f => format!("'\\x{c:02x}'"),
        0x80..=0xa0 | 0xad => format!("'\\u{c:04x}'"),
        c => format!("'{}'", char::from(c)),
    };
    format!("invalid character {quoted} {context}")
}

const END: &str = "unexpected end of JSON input";

impl<'a> Scanner<'a> {
    fn skip_spaces(&mut self) {
        while matches!(self.bytes.get(self.at), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
    }

    /// The text from an offset to the current one, with replacement characters for invalid bytes.
    fn since(&self, start: usize) -> Cow<'a, str> {
        let lossy = || String::from_utf8_lossy(&self.bytes[start..self.at]);
        self.text.get(start..self.at).map_or_else(lossy, Cow::Borrowed)
    }

    fn peek(&self) -> Result<u8, String> {
        self.bytes.get(self.at).copied().ok_or_else(|| END.to_owned())
    }

    fn value(&mut self, depth: usize) -> Result<Doc<'a>, String> {
        let c = self.peek()?;
        if depth >= MAX_BODY_DEPTH && matches!(c, b'{' | b'[') {
            return Err(unexpected(c, "exceeded max depth"));
        }
        match c {
            b'{' => self.object(depth + 1),
            b'[' => self.array(depth + 1),
            b'"' => self.string().map(Doc::Str),
            b'-' | b'0'..=b'9' => self.number().map(Doc::Num),
            b't' => self.literal("true").map(|()| Doc::Bool(true)),
            b'f' => self.literal("false").map(|()| Doc::Bool(false)),
            b'n' => self.literal("null").map(|()| Doc::Null),
            c => Err(unexpected(c, "looking for beginning of value")),
        }
    }

    fn literal(&mut self, word: &str) -> Result<(), String> {
        for (i, want) in word.bytes().enumerate() {
            let c = self.peek()?;
            if c != want {
                debug_assert!(i > 0, "the first letter chose the literal");
                let context = format!("in literal {word} (expecting '{}')", char::from(want));
                return Err(unexpected(c, &context));
            }
            self.at += 1;
        }
        Ok(())
    }

    fn object(&mut self, depth: usize) -> Result<Doc<'a>, String> {
        self.at += 1;
        let mut fields = Vec::new();
        self.skip_spaces();
        if self.peek()? == b'}' {
            self.at += 1;
            return Ok(Doc::Obj(fields));
        }
        loop {
            self.skip_spaces();
            let c = self.peek()?;
            if c != b'"' {
                return Err(unexpected(c, "looking for beginning of object key string"));
            }
            let key = self.string()?;
            self.skip_spaces();
            match self.peek()? {
                b':' => self.at += 1,
                c => return Err(unexpected(c, "after object key")),
            }
            self.skip_spaces();
            fields.push((key, self.value(depth)?));
            self.skip_spaces();
            match self.peek()? {
                b',' => self.at += 1,
                b'}' => {
                    self.at += 1;
                    return Ok(Doc::Obj(fields));
                }
                c => return Err(unexpected(c, "after object key:value pair")),
            }
        }
    }

    fn array(&mut self, depth: usize) -> Result<Doc<'a>, String> {
        self.at += 1;
        let mut items = Vec::new();
        self.skip_spaces();
        if self.peek()? == b']' {
            self.at += 1;
            return Ok(Doc::Arr(items));
        }
        loop {
            self.skip_spaces();
            items.push(self.value(depth)?);
            self.skip_spaces();
            match self.peek()? {
                b',' => self.at += 1,
                b']' => {
                    self.at += 1;
                    return Ok(Doc::Arr(items));
                }
                c => return Err(unexpected(c, "after array element")),
            }
        }
    }

    fn digits(&mut self) {
        while matches!(self.bytes.get(self.at), Some(b'0'..=b'9')) {
            self.at += 1;
        }
    }

    fn number(&mut self) -> Result<Cow<'a, str>, String> {
        let start = self.at;
        if self.peek()? == b'-' {
            self.at += 1;
        }
        match self.peek()? {
            b'0' => self.at += 1,
            b'1'..=b'9' => self.digits(),
            c => return Err(unexpected(c, "in numeric literal")),
        }
        if self.bytes.get(self.at) == Some(&b'.') {
            self.at += 1;
            match self.peek()? {
                b'0'..=b'9' => self.digits(),
                c => return Err(unexpected(c, "after decimal point in numeric literal")),
            }
        }
        if matches!(self.bytes.get(self.at), Some(b'e' | b'E')) {
            self.at += 1;
            if matches!(self.peek()?, b'+' | b'-') {
                self.at += 1;
            }
            match self.peek()? {
                b'0'..=b'9' => self.digits(),
                c => return Err(unexpected(c, "in exponent of numeric literal")),
            }
        }
        Ok(self.since(start))
    }

    fn string(&mut self) -> Result<Cow<'a, str>, String> {
        self.at += 1;
        let start = self.at;
        loop {
            match self.peek()? {
                b'"' => {
                    let text = self.since(start);
                    self.at += 1;
                    return Ok(text);
                }
                b'\\' => return self.escaped(start).map(Cow::Owned),
                c if c < 0x20 => return Err(unexpected(c, "in string literal")),
                _ => self.at += 1,
            }
        }
    }

    /// The rest of a string, from an escape sequence on.
    fn escaped(&mut self, start: usize) -> Result<String, String> {
        let mut out = self.since(start).into_owned();
        let mut plain = self.at;
        loop {
            let c = self.peek()?;
            if c != b'\\' && c != b'"' {
                if c < 0x20 {
                    return Err(unexpected(c, "in string literal"));
                }
                self.at += 1;
                continue;
            }
            out.push_str(&self.since(plain));
            self.at += 1;
            if c == b'"' {
                return Ok(out);
            }
            let escape = self.peek()?;
            self.at += 1;
            match escape {
                b'"' | b'\\' | b'/' => out.push(char::from(escape)),
                b'b' => out.push('\u{8}'),
                b'f' => out.push('\u{c}'),
                b'n' => out.push('\n'),
                b'r' => out.push('\r'),
                b't' => out.push('\t'),
                b'u' => out.push(self.unicode()?),
                c => return Err(unexpected(c, "in string escape code")),
            }
            plain = self.at;
        }
    }

    /// The character of a `\u` escape sequence, or of two for a surrogate pair.
    fn unicode(&mut self) -> Result<char, String> {
        let high = self.hex4()?;
        if (0xd800..0xdc00).contains(&high) && self.bytes[self.at..].starts_with(b"\\u") {
            let back = self.at;
            self.at += 2;
            let low = self.hex4()?;
            if (0xdc00..0xe000).contains(&low) {
                let code = 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00);
                return Ok(char::from_u32(code).unwrap_or('\u{fffd}'));
            }
            self.at = back;
        }
        Ok(char::from_u32(high).unwrap_or('\u{fffd}'))
    }

    fn hex4(&mut self) -> Result<u32, String> {
        let mut code = 0;
        for _ in 0..4 {
            let c = self.peek()?;
            let digit = char::from(c)
                .to_digit(16)
                .ok_or_else(|| unexpected(c, "in \\u hexadecimal character escape"))?;
            code = code * 16 + digit;
            self.at += 1;
        }
        Ok(code)
    }
}
