//! Limits for the size, the nesting and the cost of expressions.
//!
//! A unit of cost is about 50 ns in cel-go. The values are those of Kubernetes, so that both
//! servers accept the same expressions.

/// Maximum number of code points of an expression.
pub const EXPRESSION_SIZE: usize = 100_000;
/// Maximum nesting of an expression.
pub const EXPRESSION_DEPTH: u32 = 250;
/// Maximum number of nodes after macro expansion; some macros duplicate their target.
pub(crate) const TREE_SIZE: u32 = 200_000;
/// Maximum depth of the tree after macro expansion; a macro adds up to four levels.
pub(crate) const TREE_DEPTH: u16 = 500;
/// Maximum number of type names in a type: `map(T, T)` doubles with each nesting.
pub(crate) const TYPE_SIZE: u32 = 5_000;
/// Maximum number of reported errors per expression.
pub(crate) const ISSUES: usize = 100;
/// Maximum length in bytes of a line that is quoted in an error.
pub(crate) const SNIPPET_SIZE: usize = 16_384;

/// Cost limit of an evaluation.
pub const PER_CALL: u64 = 1_000_000;
/// Cost limit per request for all rules of a custom resource, or all expressions of a policy
/// binding.
pub const PER_REQUEST: u64 = 10_000_000;
/// Cost limit per request for the match conditions of a webhook or policy binding.
pub const MATCH_CONDITIONS: u64 = 2_500_000;
/// Cost limit of a device selector, estimated and actual.
pub const DEVICE_SELECTOR: u64 = 1_000_000;
/// Request size in bytes that estimates assume.
pub const REQUEST_SIZE: u64 = 3 * 1024 * 1024;

/// Cost of reading a variable or field.
pub(crate) const SELECT: u64 = 1;
/// Cost of creating a list.
pub const NEW_LIST: u64 = 10;
/// Cost of creating a map.
pub const NEW_MAP: u64 = 30;
/// Cost of creating an object.
pub const NEW_OBJECT: u64 = 40;
/// Cost of traversing a character.
pub const PER_CHARACTER: f64 = 0.1;
/// Cost per character of a regular expression, multiplied by the cost of traversing the string.
pub const PER_PATTERN_CHARACTER: f64 = 0.25;
