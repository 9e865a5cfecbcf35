//! Validation of names, label keys and values, and similar strings.
//!
//! A function returns upstream's messages about everything that is wrong with a string. Upstream measures object names
//! in "characters" and label keys in "bytes"; the limits are the same.

/// Bytes of a DNS label.
const MAX_LABEL: usize = 63;

/// Bytes of a DNS subdomain.
const MAX_SUBDOMAIN: usize = 253;

fn too_long(limit: usize, unit: &str) -> String {
    format!("must be no more than {limit} {unit}")
}

/// The message about a string that doesn't match a regular expression.
fn mismatch(rule: &str, examples: &[&str], regex: &str) -> String {
    let examples: Vec<String> = examples.iter().map(|e| format!("'{e}', ")).collect();
    let examples = examples.join(" or ");
    format!("{rule} (e.g. {examples}regex used for validation is '{regex}')")
}

/// Whether the first, the last and all bytes of a string are allowed.
fn matches(text: &str, first: fn(u8) -> bool, inner: fn(u8) -> bool, last: fn(u8) -> bool) -> bool {
    let bytes = text.as_bytes();
    let (Some(a), Some(z)) = (bytes.first(), bytes.last()) else { return false };
    first(*a) && last(*z) && bytes.iter().all(|byte| inner(*byte))
}

fn lower(byte: u8) -> bool {
    byte.is_ascii_lowercase() || byte.is_ascii_digit()
}

fn lower_dash(byte: u8) -> bool {
    lower(byte) || byte == b'-'
}

fn alnum(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
}

fn word(byte: u8) -> bool {
    alnum(byte) || matches!(byte, b'-' | b'_' | b'.')
}

/// Checks a DNS label of RFC 1123.
pub fn dns1123_label(text: &str) -> Vec<String> {
    label(text, "characters")
}

/// As [`dns1123_label`], with the message of declarative validation.
pub fn short_name(text: &str) -> Vec<String> {
    label(text, "bytes")
}

/// As [`dns1123_subdomain`], with the message of declarative validation.
pub fn long_name(text: &str) -> Vec<String> {
    subdomain(text, "bytes")
}

/// As [`long_name`], with another message for a name that is no subdomain.
pub(crate) fn long_name_with(text: &str, mismatch: &str) -> Vec<String> {
    let length = (text.len() > MAX_SUBDOMAIN).then(|| too_long(MAX_SUBDOMAIN, "bytes"));
    length.into_iter().chain((!is_subdomain(text)).then(|| mismatch.to_owned())).collect()
}

fn label(text: &str, unit: &str) -> Vec<String> {
    let mut out = Vec::new();
    if text.len() > MAX_LABEL {
        out.push(too_long(MAX_LABEL, unit));
    }
    if !matches(text, lower, lower_dash, lower) {
        let rule = "a lowercase RFC 1123 label must consist of lower case alphanumeric characters \
                    or '-', and must start and end with an alphanumeric character";
        // A valid subdomain has its own message.
        if is_subdomain(text) {
            out.push("must not contain dots".to_owned());
        } else {
            let regex = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
            out.push(mismatch(rule, &["my-name", "123-abc"], regex));
        }
    }
    out
}

/// Checks a DNS label of RFC 1035, which begins with a letter.
pub fn dns1035_label(text: &str) -> Vec<String> {
    let mut out = Vec::new();
    if text.len() > MAX_LABEL {
        out.push(too_long(MAX_LABEL, "characters"));
    }
    if !matches(text, |byte| byte.is_ascii_lowercase(), lower_dash, lower) {
        let rule = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', \
                    start with an alphabetic character, and end with an alphanumeric character";
        out.push(mismatch(rule, &["my-name", "abc-123"], "[a-z]([-a-z0-9]*[a-z0-9])?"));
    }
    out
}

fn is_subdomain(text: &str) -> bool {
    text.split('.').all(|label| matches(label, lower, lower_dash, lower))
}

/// Checks a DNS subdomain of RFC 1123.
pub fn dns1123_subdomain(text: &str) -> Vec<String> {
    subdomain(text, "characters")
}

fn subdomain(text: &str, unit: &str) -> Vec<String> {
    let mut out = Vec::new();
    if text.len() > MAX_SUBDOMAIN {
        out.push(too_long(MAX_SUBDOMAIN, unit));
    }
    if !is_subdomain(text) {
        let rule = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric \
                    characters, '-' or '.', and must start and end with an alphanumeric character";
        let regex = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*";
        out.push(mismatch(rule, &["example.com"], regex));
    }
    out
}

/// Checks the key of a label or annotation, the name of a finalizer or resource.
pub fn label_key(text: &str) -> Vec<String> {
    qualified_name(text)
}

/// Checks a name of up to 63 bytes with an optional prefix: a DNS subdomain and a slash.
pub fn qualified_name(text: &str) -> Vec<String> {
    let rule = "must consist of alphanumeric characters, '-', '_' or '.', and must start and end \
                with an alphanumeric character";
    let regex = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]";
    let shape = || mismatch(rule, &["MyName", "my.name", "123-abc"], regex);
    let mut out = Vec::new();
    let name = match text.split_once('/') {
        None => text,
        Some((prefix, name)) if !name.contains('/') => {
            if prefix.is_empty() {
                out.push("prefix part must be non-empty".to_owned());
            } else {
                out.extend(
                    subdomain(prefix, "bytes").iter().map(|why| format!("prefix part {why}")),
                );
            }
            name
        }
        Some(_) => {
            let shape = shape();
            return vec![format!(
                "a valid label key {shape} with an optional DNS subdomain prefix and '/' (e.g. \
                 'example.com/MyName')"
            )];
        }
    };
    if name.is_empty() {
        out.push("name part must be non-empty".to_owned());
    } else if name.len() > MAX_LABEL {
        out.push(format!("name part {}", too_long(MAX_LABEL, "bytes")));
    }
    if !matches(name, alnum, word, alnum) {
        out.push(format!("name part {}", shape()));
    }
    out
}

/// Checks the value of a label.
pub fn label_value(text: &str) -> Vec<String> {
    let mut out = Vec::new();
    if text.len() > MAX_LABEL {
        out.push(too_long(MAX_LABEL, "bytes"));
    }
    if !text.is_empty() && !matches(text, alnum, word, alnum) {
        let rule = "a valid label must be an empty string or consist of alphanumeric characters, \
                    '-', '_' or '.', and must start and end with an alphanumeric character";
        let regex = "(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?";
        out.push(mismatch(rule, &["MyValue", "my_value", "12345"], regex));
    }
    out
}

/// Checks a name that is used as a segment of a URL path.
pub fn path_segment(text: &str) -> Vec<String> {
    if matches!(text, "." | "..") {
        return vec![format!("may not be '{text}'")];
    }
    let invalid = ["/", "%"].into_iter().filter(|part| text.contains(part));
    invalid.map(|part| format!("may not contain '{part}'")).collect()
}

/// Checks a key of a ConfigMap or Secret, which is used as a file name.
pub fn config_map_key(text: &str) -> Vec<String> {
    let mut out = Vec::new();
    if text.len() > MAX_SUBDOMAIN {
        out.push(too_long(MAX_SUBDOMAIN, "characters"));
    }
    if text.is_empty() || !text.bytes().all(word) {
        let rule = "a valid config key must consist of alphanumeric characters, '-', '_' or '.'";
        out.push(mismatch(rule, &["key.name", "KEY_NAME", "key-name"], "[-._a-zA-Z0-9]+"));
    }
    match text {
        "." => out.push("must not be '.'".to_owned()),
        ".." => out.push("must not be '..'".to_owned()),
        _ if text.starts_with("..") => out.push("must not start with '..'".to_owned()),
        _ => {}
    }
    out
}

/// Checks the name of an environment variable.
pub fn env_var_name(text: &str) -> Vec<String> {
    if text.is_empty() {
        return vec!["environment variable name must be non-empty".to_owned()];
    }
    if text.bytes().all(|byte| (b' '..=b'~').contains(&byte) && byte != b'=') {
        return Vec::new();
    }
    let why = "a valid environment variable name must consist only of printable ASCII characters \
               other than '='";
    vec![why.to_owned()]
}

/// Checks the name of a port, an IANA service name.
pub fn port_name(text: &str) -> Vec<String> {
    let mut out = Vec::new();
    if text.len() > 15 {
        out.push(too_long(15, "characters"));
    }
    if text.is_empty() || !text.bytes().all(lower_dash) {
        let why = "must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)";
        out.push(why.to_owned());
    }
    if !text.bytes().any(|byte| byte.is_ascii_lowercase()) {
        out.push("must contain at least one letter (a-z)".to_owned());
    }
    if text.contains("--") {
        out.push("must not contain consecutive hyphens".to_owned());
    }
    if text.starts_with('-') || text.ends_with('-') {
        out.push("must not begin or end with a hyphen".to_owned());
    }
    out
}

/// Applies a check for names to `generateName`, which may end with a dash.
pub fn prefixed(check: fn(&str) -> Vec<String>, prefix: &str) -> Vec<String> {
    match prefix.strip_suffix('-') {
        Some(rest) if !rest.is_empty() => check(&format!("{rest}a")),
        _ => check(prefix),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_names_are_accepted() {
        for name in ["a", "a-b", "1", "a.b-c.d"] {
            assert!(dns1123_subdomain(name).is_empty(), "{name}");
        }
        assert!(dns1123_label("a-1").is_empty() && !dns1123_label("-a").is_empty());
        assert!(dns1035_label("a-1").is_empty() && !dns1035_label("1a").is_empty());
        assert!(qualified_name("example.com/My.Name_1").is_empty());
        assert!(label_value("").is_empty() && !label_value("a b").is_empty());
        assert!(prefixed(dns1123_subdomain, "web-").is_empty());
        assert!(config_map_key("a_B.c").is_empty() && port_name("http-1").is_empty());
    }

    #[test]
    fn messages_are_those_of_upstream() {
        assert_eq!(qualified_name("/x"), ["prefix part must be non-empty"]);
        assert_eq!(path_segment("a/b%"), ["may not contain '/'", "may not contain '%'"]);
        assert_eq!(qualified_name(&"a".repeat(64)), ["name part must be no more than 63 bytes"]);
        assert_eq!(
            label_value("@"),
            ["a valid label must be an empty string or consist of alphanumeric characters, '-', \
              '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  \
              or 'my_value',  or '12345', regex used for validation is \
              '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"]
        );
    }
}
