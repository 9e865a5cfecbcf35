//! Parser for label selectors.

use super::{
    error::Error,
    lexer::{Token, scan},
    requirement::{Operator, Requirement},
};
use crate::{meta, status::FieldError};

/// Parses a label selector to its requirements, sorted by key.
pub(super) fn parse(text: &str) -> Result<Vec<Requirement>, Error> {
    let mut parser = Parser { tokens: scan(text), at: 0 };
    let mut out = parser.selector()?;
    out.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(out)
}

struct Parser<'a> {
    tokens: Vec<(Token, &'a str)>,
    at: usize,
}

impl<'a> Parser<'a> {
    /// The next token. `in` and `notin` are identifiers except where an operator is expected.
    fn peek(&self, expects_operator: bool) -> (Token, &'a str) {
        let (token, text) = self.tokens[self.at.min(self.tokens.len() - 1)];
        match token {
            Token::In | Token::NotIn if !expects_operator => (Token::Identifier, text),
            _ => (token, text),
        }
    }

    fn next(&mut self, expects_operator: bool) -> (Token, &'a str) {
        let out = self.peek(expects_operator);
        self.at += 1;
        out
    }

    fn selector(&mut self) -> Result<Vec<Requirement>, Error> {
        let mut out = Vec::new();
        loop {
            match self.peek(false) {
                (Token::Identifier | Token::Not, _) => {}
                (Token::End, _) => return Ok(out),
                (_, text) => {
                    let why =
                        format!("found '{text}', expected: !, identifier, or 'end of string'");
                    return Err(Error(why));
                }
            }
            let requirement = self.requirement();
            let error = |error: Error| Error(format!("unable to parse requirement: {}", error.0));
            out.push(requirement.map_err(error)?);
            match self.next(false) {
                (Token::End, _) => return Ok(out),
                (Token::Comma, _) => match self.peek(false) {
                    (Token::Identifier | Token::Not, _) => {}
                    (_, text) => {
                        let why = format!("found '{text}', expected: identifier after ','");
                        return Err(Error(why));
                    }
                },
                (_, text) => {
                    return Err(Error(format!("found '{text}', expected: ',' or 'end of string'")));
                }
            }
        }
    }

    fn requirement(&mut self) -> Result<Requirement, Error> {
        let (mut token, mut key) = self.next(false);
        let is_negated = token == Token::Not;
        if is_negated {
            (token, key) = self.next(false);
        }
        if token != Token::Identifier {
            return Err(Error(format!("found '{key}', expected: identifier")));
        }
        let why = meta::label_key(key);
        if !why.is_empty() {
            let error = FieldError::invalid("<nil>", key, &why.join("; "));
            return Err(Error(error.to_string()));
        }
        if is_negated {
            return Requirement::new(key, Operator::DoesNotExist, Vec::new());
        }
        if matches!(self.peek(false).0, Token::End | Token::Comma) {
            return Requirement::new(key, Operator::Exists, Vec::new());
        }
        let operator = self.operator()?;
        let mut values = match operator {
            Operator::In | Operator::NotIn => self.values()?,
            _ => vec![self.value()?],
        };
        values.sort();
        values.dedup();
        Requirement::new(key, operator, values)
    }

    fn operator(&mut self) -> Result<Operator, Error> {
        let (token, text) = self.next(true);
        Ok(match token {
            Token::In => Operator::In,
            Token::NotIn => Operator::NotIn,
            Token::Equals => Operator::Equals,
            Token::DoubleEquals => Operator::DoubleEquals,
            Token::NotEquals => Operator::NotEquals,
            Token::Greater => Operator::Greater,
            Token::Less => Operator::Less,
            _ => {
                let known = "in, notin, =, ==, !=, gt, lt";
                return Err(Error(format!("found '{text}', expected: {known}")));
            }
        })
    }

    fn value(&mut self) -> Result<String, Error> {
        if matches!(self.peek(false).0, Token::End | Token::Comma) {
            return Ok(String::new());
        }
        match self.next(false) {
            (Token::Identifier, text) => Ok(text.to_owned()),
            (_, text) => Err(Error(format!("found '{text}', expected: identifier"))),
        }
    }

    /// Parses a list in parentheses. Items may be empty.
    fn values(&mut self) -> Result<Vec<String>, Error> {
        let (token, text) = self.next(false);
        if token != Token::Open {
            return Err(Error(format!("found '{text}' expected: '('")));
        }
        match self.peek(false) {
            (Token::Identifier | Token::Comma, _) => {}
            (Token::Close, _) => {
                self.at += 1;
                return Ok(vec![String::new()]);
            }
            (_, text) => {
                return Err(Error(format!("found '{text}', expected: ',', ')' or identifier")));
            }
        }
        let mut out = Vec::new();
        loop {
            match self.next(false) {
                (Token::Identifier, text) => {
                    out.push(text.to_owned());
                    match self.peek(false) {
                        (Token::Comma, _) => {}
                        (Token::Close, _) => break,
                        (_, text) => {
                            return Err(Error(format!("found '{text}', expected: ',' or ')'")));
                        }
                    }
                }
                (Token::Comma, _) => {
                    if out.is_empty() {
                        out.push(String::new());
                    }
                    match self.peek(false).0 {
                        Token::Close => {
                            out.push(String::new());
                            break;
                        }
                        Token::Comma => {
                            self.at += 1;
                            out.push(String::new());
                        }
                        _ => {}
                    }
                }
                (_, text) => {
                    return Err(Error(format!("found '{text}', expected: ',', or identifier")));
                }
            }
        }
        self.at += 1;
        Ok(out)
    }
}
