//! Tokenizer for Corefiles.

use super::CorefileError;

/// A line with at least one word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) number: usize,
    /// File and line of an imported line, as a prefix of errors; else empty.
    pub(super) origin: String,
    pub(super) words: Vec<String>,
}

impl Line {
    pub(super) fn error(&self, cause: impl std::fmt::Display) -> CorefileError {
        CorefileError::new(self.number, format!("{}{cause}", self.origin))
    }

    /// Removes an opening brace at the end of the line. Returns whether there was one.
    pub(super) fn take_opening_brace(&mut self) -> bool {
        let opens = self.words.last().is_some_and(|word| word == "{");
        if opens {
            self.words.pop();
        }
        opens
    }

    /// Whether the line is a closing brace.
    pub(super) fn is_closing_brace(&self) -> bool {
        self.words.len() == 1 && self.words[0] == "}"
    }
}

/// Splits a text into lines of words, without comments and with variables replaced.
pub(super) fn lines(text: &str) -> Result<Vec<Line>, CorefileError> {
    let mut lines: Vec<Line> = Vec::new();
    let mut number = 1;
    // A brace ends the line, so that `health { lameduck 5s }` results in three lines.
    let mut is_ended = true;
    let mut last_end = 0;
    let mut chars = text.chars().peekable();
    while let Some(&next) = chars.peek() {
        match next {
            '\n' => {
                number += 1;
                chars.next();
            }
            '#' => while chars.next_if(|char| *char != '\n').is_some() {},
            _ if next.is_whitespace() => drop(chars.next()),
            _ => {
                let at = number;
                let word = with_variables(&word(&mut chars, &mut number)?);
                let (opens, closes) = (word == "{", word == "}");
                // As in CoreDNS, a list of zones continues after a comma, and its brace may follow below.
                let continues = |line: &&mut Line| {
                    opens || line.words.last().is_some_and(|last| last.ends_with(','))
                };
                match lines
                    .last_mut()
                    .filter(|line| (continues(line) || at == last_end) && !is_ended && !closes)
                {
                    Some(line) => line.words.push(word),
                    None => {
                        lines.push(Line { number: at, origin: String::new(), words: vec![word] })
                    }
                }
                (is_ended, last_end) = (opens || closes, number);
            }
        }
    }
    Ok(lines)
}

type Chars<'a> = std::iter::Peekable<std::str::Chars<'a>>;

/// Reads the next word. A word in quotes may contain whitespace.
fn word(chars: &mut Chars<'_>, number: &mut usize) -> Result<String, CorefileError> {
    let mut word = String::new();
    if chars.next_if_eq(&'"').is_none() {
        while let Some(char) = chars.next_if(|char| !char.is_whitespace() && *char != '#') {
            word.push(char);
        }
        return Ok(word);
    }
    let start = *number;
    while let Some(char) = chars.next() {
        match char {
            '"' => return Ok(word),
            '\\' if chars.peek() == Some(&'"') => word.extend(chars.next()),
            _ => {
                *number += usize::from(char == '\n');
                word.push(char);
            }
        }
    }
    Err(CorefileError::new(start, "missing closing quotation mark"))
}

/// Replaces environment variables. Unset ones are empty.
fn with_variables(word: &str) -> String {
    let mut text = word.to_owned();
    for (begin, end) in [("{$", "}"), ("{%", "%}")] {
        let mut done = 0;
        while let Some(at) = text[done..].find(begin).map(|at| done + at) {
            let from = at + begin.len();
            let Some(length) = text[from..].find(end) else { break };
            let value = std::env::var(&text[from..from + length]).unwrap_or_default();
            text.replace_range(at..from + length + end.len(), &value);
            // Values are not expanded again, because they may contain their own name.
            done = at + value.len();
        }
    }
    text
}
