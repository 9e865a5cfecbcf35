//! Evaluation errors.

use std::{borrow::Cow, fmt};

/// Evaluation error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    kind: ErrorKind,
    message: Cow<'static, str>,
    lacks_overload: bool,
}

/// Kind of an evaluation error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The expression fails for this data. `||` and `&&` can absorb the error.
    Failed,
    /// The cost limit or the resource budget is exceeded.
    Expensive,
    /// A result is missing that the caller has to supply, such as an authorization decision. The
    /// caller supplies it and repeats the evaluation.
    Unanswered,
}

impl Error {
    /// Creates an error of kind [`ErrorKind::Failed`].
    pub fn new(message: impl Into<Cow<'static, str>>) -> Error {
        Error { kind: ErrorKind::Failed, message: message.into(), lacks_overload: false }
    }

    /// Creates an error of kind [`ErrorKind::Unanswered`].
    pub fn unanswered(message: impl Into<Cow<'static, str>>) -> Error {
        Error { kind: ErrorKind::Unanswered, ..Error::new(message) }
    }

    pub(crate) fn expensive() -> Error {
        let message = "operation cancelled: actual cost limit exceeded";
        Error { kind: ErrorKind::Expensive, ..Error::new(message) }
    }

    pub(crate) fn exhausted() -> Error {
        let message = "operation cancelled: the expression needs too much memory or time";
        Error { kind: ErrorKind::Expensive, ..Error::new(message) }
    }

    /// No overload of a function or operator accepts the operands.
    pub fn no_overload() -> Error {
        Error { lacks_overload: true, ..Error::new("no such overload") }
    }

    /// As [`Self::no_overload`], with the call in the message.
    pub(crate) fn no_overload_of(call: impl fmt::Display) -> Error {
        Error { lacks_overload: true, ..Error::new(format!("no such overload: {call}")) }
    }

    /// Returns whether no overload accepts the operands.
    pub fn lacks_overload(&self) -> bool {
        self.lacks_overload
    }

    /// Kind of the error.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns whether the error ends the evaluation, regardless of operators that absorb errors.
    pub(crate) fn is_final(&self) -> bool {
        self.kind != ErrorKind::Failed
    }
}

impl From<String> for Error {
    fn from(message: String) -> Error {
        Error::new(message)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
