//! Scanner with the rules of libyaml.
//!
//! A key without `? ` is recognized only at its colon. Until then its tokens stay in a queue, so that `Key`, and
//! `BlockMapping` before it, can be inserted where the key begins. Indentation opens and closes collections in block
//! context, and has no meaning within brackets.

use std::collections::VecDeque;

use super::{line::at_line, text::Text};

/// Characters of a key without `? `, including the blanks before its colon.
pub(super) const MAX_KEY: usize = 1024;

#[derive(Debug, PartialEq)]
pub(super) struct Token {
    pub(super) kind: Kind,
    /// Line on which it begins, from 0.
    pub(super) line: usize,
}

#[derive(Debug, PartialEq)]
pub(super) enum Kind {
    StreamEnd,
    /// `---`
    DocumentStart,
    /// `...`
    DocumentEnd,
    /// `%YAML`, and whether the version is 1.1.
    Version(bool),
    /// `%TAG`
    TagPrefix {
        handle: String,
        prefix: String,
    },
    BlockSequence,
    BlockMapping,
    BlockEnd,
    /// `[`
    FlowSequence,
    /// `]`
    FlowSequenceEnd,
    /// `{`
    FlowMapping,
    /// `}`
    FlowMappingEnd,
    /// `-`
    BlockEntry,
    /// `,`
    FlowEntry,
    Key,
    Value,
    Alias(String),
    Anchor(String),
    Tag {
        handle: String,
        suffix: String,
    },
    Scalar {
        text: String,
        is_plain: bool,
    },
}

/// A position in the text.
#[derive(Clone, Copy, Default)]
pub(super) struct Mark {
    /// In characters.
    position: usize,
    pub(super) line: usize,
    pub(super) column: isize,
}

/// A possible key: it is one if a colon follows.
struct SimpleKey {
    /// Its flow level; 0 in block context.
    level: usize,
    /// Number of its first token in the stream.
    token: usize,
    /// Whether only a key is allowed in its place.
    is_required: bool,
    mark: Mark,
}

pub(super) struct Scanner<'a> {
    text: &'a str,
    problem: Option<&'static str>,
    /// Position in `text`, in bytes.
    at: usize,
    pub(super) mark: Mark,
    /// Scanned tokens that have not been taken.
    tokens: VecDeque<Token>,
    /// Number of tokens that have been taken.
    taken: usize,
    /// Whether no token can be inserted before the first one of the queue any more.
    is_ready: bool,
    /// Column of the innermost block collection; -1 outside of any.
    pub(super) indent: isize,
    indents: Vec<isize>,
    pub(super) is_key_allowed: bool,
    /// Number of open brackets.
    flow_level: usize,
    /// Possible keys, at most one for each flow level, in ascending order of levels and tokens.
    keys: Vec<SimpleKey>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a Text<'_>) -> Self {
        Self {
            text: &text.chars,
            problem: text.problem,
            at: 0,
            mark: Mark::default(),
            tokens: VecDeque::new(),
            taken: 0,
            is_ready: false,
            indent: -1,
            indents: Vec::new(),
            is_key_allowed: true,
            flow_level: 0,
            keys: Vec::new(),
        }
    }

    /// The next token.
    pub(super) fn peek(&mut self) -> Result<&Token, String> {
        while !self.is_ready {
            if self.tokens.is_empty() || self.may_be_key()? {
                self.fetch()?;
            } else {
                self.is_ready = true;
            }
        }
        Ok(&self.tokens[0])
    }

    /// Takes the next token.
    pub(super) fn take(&mut self) -> Result<Token, String> {
        let line = self.peek()?.line;
        self.taken += 1;
        self.is_ready = false;
        Ok(self.tokens.pop_front().unwrap_or(Token { kind: Kind::StreamEnd, line }))
    }

    /// Whether the first token of the queue may still turn out to be a key.
    fn may_be_key(&mut self) -> Result<bool, String> {
        match self.keys.binary_search_by_key(&self.taken, |key| key.token) {
            Ok(at) => self.is_possible(at),
            Err(_) => Ok(false),
        }
    }

    /// Whether a colon can still follow a possible key: on the same line, within [`MAX_KEY`]. Otherwise the key is
    /// removed.
    fn is_possible(&mut self, at: usize) -> Result<bool, String> {
        let key = &self.keys[at];
        let length = self.mark.position - key.mark.position;
        if key.mark.line == self.mark.line && length <= MAX_KEY {
            return Ok(true);
        }
        if key.is_required {
            return Err(self.error("could not find expected ':'"));
        }
        self.keys.remove(at);
        Ok(false)
    }

    /// Records that a key may begin here.
    fn save_key(&mut self) -> Result<(), String> {
        if self.is_key_allowed {
            let is_required = !self.in_flow() && self.indent == self.mark.column;
            let token = self.taken + self.tokens.len();
            self.drop_key()?;
            self.keys.push(SimpleKey {
                level: self.flow_level,
                token,
                is_required,
                mark: self.mark,
            });
        }
        Ok(())
    }

    /// Removes and returns the possible key of the current level.
    fn take_key(&mut self) -> Option<SimpleKey> {
        self.keys.pop_if(|key| key.level == self.flow_level)
    }

    /// Removes the possible key of the current level.
    fn drop_key(&mut self) -> Result<(), String> {
        match self.take_key() {
            Some(key) if key.is_required => Err(self.error("could not find expected ':'")),
            _ => Ok(()),
        }
    }

    pub(super) fn in_flow(&self) -> bool {
        self.flow_level > 0
    }

    /// Opens a block collection if its column is deeper than that of the current one.
    fn open_block(&mut self, kind: Kind, mark: Mark, at: usize) {
        if !self.in_flow() && self.indent < mark.column {
            self.indents.push(self.indent);
            self.indent = mark.column;
            self.tokens.insert(at, Token { kind, line: mark.line });
        }
    }

    /// Closes the block collections that are indented deeper than `column`.
    fn close_blocks(&mut self, column: isize) {
        while !self.in_flow() && self.indent > column {
            self.push(Kind::BlockEnd, self.mark.line);
            self.indent = self.indents.pop().unwrap_or(-1);
        }
    }

    fn push(&mut self, kind: Kind, line: usize) {
        self.tokens.push_back(Token { kind, line });
    }

    /// Adds at least one token to the queue.
    fn fetch(&mut self) -> Result<(), String> {
        let result = self.fetch_token();
        match self.problem {
            // Upstream looks four characters ahead.
            Some(problem) if self.at + 4 > self.text.len() => Err(problem.to_owned()),
            _ => result,
        }
    }

    fn fetch_token(&mut self) -> Result<(), String> {
        self.skip_to_token();
        self.close_blocks(self.mark.column);
        let (line, is_flow) = (self.mark.line, self.in_flow());
        let is_indicator = is_flow || self.is_blank_or_end(1);
        match self.byte(0) {
            0 => self.stream_end(),
            b'%' if self.mark.column == 0 => {
                self.close_blocks(-1);
                self.drop_key()?;
                self.is_key_allowed = false;
                let kind = self.directive()?;
                self.push(kind, line);
                Ok(())
            }
            b'-' if self.is_at_marker() => self.marker(Kind::DocumentStart),
            b'.' if self.is_at_marker() => self.marker(Kind::DocumentEnd),
            b'[' => self.flow_start(Kind::FlowSequence),
            b'{' => self.flow_start(Kind::FlowMapping),
            b']' => self.flow_end(Kind::FlowSequenceEnd),
            b'}' => self.flow_end(Kind::FlowMappingEnd),
            b',' => {
                self.drop_key()?;
                self.is_key_allowed = true;
                self.indicator(Kind::FlowEntry)
            }
            b'-' if self.is_blank_or_end(1) => self.block_entry(),
            b'?' if is_indicator => self.key(),
            b':' if is_indicator => self.value(),
            b'|' | b'>' if !is_flow => {
                self.drop_key()?;
                self.is_key_allowed = true;
                let text = self.block_scalar()?;
                self.push(Kind::Scalar { text, is_plain: false }, line);
                Ok(())
            }
            b'\t' | b'|' | b'>' | b'%' | b'@' | b'`' => {
                Err(self.error("found character that cannot start any token"))
            }
            first => {
                self.save_key()?;
                self.is_key_allowed = false;
                let kind = match first {
                    b'*' => Kind::Alias(self.anchor()?),
                    b'&' => Kind::Anchor(self.anchor()?),
                    b'!' => self.tag()?,
                    b'\'' | b'"' => Kind::Scalar { text: self.quoted()?, is_plain: false },
                    _ => Kind::Scalar { text: self.plain()?, is_plain: true },
                };
                self.push(kind, line);
                Ok(())
            }
        }
    }

    /// Skips blanks, comments and line breaks. Tabs aren't allowed as indentation.
    fn skip_to_token(&mut self) {
        loop {
            if self.at == 0 && self.rest(0).starts_with("\u{feff}".as_bytes()) {
                self.skip();
            }
            let is_tab_blank = self.in_flow() || !self.is_key_allowed;
            while self.byte(0) == b' ' || is_tab_blank && self.byte(0) == b'\t' {
                self.skip();
            }
            self.skip_comment();
            if self.line_break().is_empty() {
                return;
            }
            if !self.in_flow() {
                self.is_key_allowed = true;
            }
        }
    }

    fn stream_end(&mut self) -> Result<(), String> {
        if self.mark.column != 0 {
            self.mark.column = 0;
            self.mark.line += 1;
        }
        self.close_blocks(-1);
        self.drop_key()?;
        self.is_key_allowed = false;
        self.push(Kind::StreamEnd, self.mark.line);
        Ok(())
    }

    /// `---` or `...`
    fn marker(&mut self, kind: Kind) -> Result<(), String> {
        self.close_blocks(-1);
        self.drop_key()?;
        self.is_key_allowed = false;
        self.skip();
        self.skip();
        self.indicator(kind)
    }

    fn flow_start(&mut self, kind: Kind) -> Result<(), String> {
        self.save_key()?;
        self.flow_level += 1;
        self.is_key_allowed = true;
        self.indicator(kind)
    }

    fn flow_end(&mut self, kind: Kind) -> Result<(), String> {
        self.drop_key()?;
        self.flow_level = self.flow_level.saturating_sub(1);
        self.is_key_allowed = false;
        self.indicator(kind)
    }

    fn block_entry(&mut self) -> Result<(), String> {
        if !self.in_flow() && !self.is_key_allowed {
            return Err(self.error("block sequence entries are not allowed in this context"));
        }
        self.open_block(Kind::BlockSequence, self.mark, self.tokens.len());
        self.drop_key()?;
        self.is_key_allowed = true;
        self.indicator(Kind::BlockEntry)
    }

    /// `?`
    fn key(&mut self) -> Result<(), String> {
        if !self.in_flow() && !self.is_key_allowed {
            return Err(self.error("mapping keys are not allowed in this context"));
        }
        self.open_block(Kind::BlockMapping, self.mark, self.tokens.len());
        self.drop_key()?;
        self.is_key_allowed = !self.in_flow();
        self.indicator(Kind::Key)
    }

    /// `:`
    fn value(&mut self) -> Result<(), String> {
        let has_key = self.keys.last().is_some_and(|key| key.level == self.flow_level);
        let is_key = has_key && self.is_possible(self.keys.len() - 1)?;
        let key = if is_key { self.keys.pop() } else { None };
        if let Some(SimpleKey { token, mark, .. }) = key {
            let at = token - self.taken;
            self.tokens.insert(at, Token { kind: Kind::Key, line: mark.line });
            self.open_block(Kind::BlockMapping, mark, at);
            self.is_key_allowed = false;
        } else {
            if !self.in_flow() && !self.is_key_allowed {
                return Err(self.error("mapping values are not allowed in this context"));
            }
            self.open_block(Kind::BlockMapping, self.mark, self.tokens.len());
            self.is_key_allowed = !self.in_flow();
        }
        self.indicator(Kind::Value)
    }

    /// Adds the token of the current character.
    fn indicator(&mut self, kind: Kind) -> Result<(), String> {
        self.push(kind, self.mark.line);
        self.skip();
        Ok(())
    }
}

/// Access to the text.
impl<'a> Scanner<'a> {
    /// Returns an error with the current line. Upstream counts these lines from 1, and omits the first.
    pub(super) fn error(&self, message: &str) -> String {
        at_line(if self.mark.line == 0 { 0 } else { self.mark.line + 1 }, message)
    }

    /// The text from `ahead` bytes after the current position.
    fn rest(&self, ahead: usize) -> &'a [u8] {
        self.text.as_bytes().get(self.at + ahead..).unwrap_or_default()
    }

    /// The byte `ahead` of the current position; 0 at the end of the text.
    pub(super) fn byte(&self, ahead: usize) -> u8 {
        self.text.as_bytes().get(self.at + ahead).copied().unwrap_or(0)
    }

    pub(super) fn is_blank(&self) -> bool {
        matches!(self.byte(0), b' ' | b'\t')
    }

    fn break_length(&self, ahead: usize) -> usize {
        match self.rest(ahead) {
            [b'\r', b'\n', ..] | [0xc2, 0x85, ..] => 2,
            [b'\r' | b'\n', ..] => 1,
            [0xe2, 0x80, 0xa8 | 0xa9, ..] => 3,
            _ => 0,
        }
    }

    pub(super) fn is_break(&self, ahead: usize) -> bool {
        match self.byte(ahead) {
            b'\r' | b'\n' => true,
            0xc2 | 0xe2 => self.break_length(ahead) > 0,
            _ => false,
        }
    }

    pub(super) fn is_break_or_end(&self) -> bool {
        self.byte(0) == 0 || self.is_break(0)
    }

    pub(super) fn is_blank_or_end(&self, ahead: usize) -> bool {
        matches!(self.byte(ahead), 0 | b' ' | b'\t') || self.is_break(ahead)
    }

    /// Whether the line begins with `---` or `...`, and this is its beginning.
    pub(super) fn is_at_marker(&self) -> bool {
        let rest = self.rest(0);
        self.mark.column == 0
            && (rest.starts_with(b"---") || rest.starts_with(b"..."))
            && self.is_blank_or_end(3)
    }

    /// Skips a character.
    pub(super) fn skip(&mut self) {
        self.at += match self.byte(0) {
            0 => 0,
            1..0x80 => 1,
            0x80..0xe0 => 2,
            0xe0..0xf0 => 3,
            0xf0.. => 4,
        };
        self.mark.position += 1;
        self.mark.column += 1;
    }

    /// Skips a character and returns it.
    pub(super) fn char(&mut self) -> &'a str {
        let begin = self.at;
        self.skip();
        &self.text[begin..self.at]
    }

    /// Skips characters while a condition holds, and returns them.
    pub(super) fn skip_while(&mut self, condition: impl Fn(&Self) -> bool) -> &'a str {
        let begin = self.at;
        while self.byte(0) != 0 && condition(self) {
            self.skip();
        }
        &self.text[begin..self.at]
    }

    pub(super) fn skip_comment(&mut self) {
        if self.byte(0) == b'#' {
            self.skip_while(|s| !s.is_break(0));
        }
    }

    /// Skips a line break, if there is one, and returns its text in a scalar.
    pub(super) fn line_break(&mut self) -> &'a str {
        let (begin, length) = (self.at, self.break_length(0));
        if length == 0 {
            return "";
        }
        self.at += length;
        self.mark.position += 1;
        self.mark.column = 0;
        self.mark.line += 1;
        if length == 3 { &self.text[begin..self.at] } else { "\n" }
    }
}
