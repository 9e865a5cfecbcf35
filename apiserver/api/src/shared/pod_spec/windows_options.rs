//! Windows options of security contexts.

use serde_json::Value;

use crate::{
    fields::{get, text},
    meta,
    status::{Errors, Path},
};

/// Bytes of a GMSA credential specification.
const MAX_SPEC: usize = 64 << 10;

const MAX_DOMAIN: usize = 256;

const MAX_USER: usize = 104;
const FORBIDDEN_IN_USER: &str = r#""/\:;|=,+*?<>@[]"#;

pub(crate) fn validate(options: &Value, path: &Path<'_>, errors: &mut Errors) {
    if let Some(name) = get(options, "gmsaCredentialSpecName").as_str() {
        let messages = meta::dns1123_subdomain(name);
        errors.invalid_each(&path.child("gmsaCredentialSpecName"), name, messages);
    }
    if let Some(spec) = get(options, "gmsaCredentialSpec").as_str() {
        let at = path.child("gmsaCredentialSpec");
        if spec.is_empty() {
            errors.invalid(&at, spec, "gmsaCredentialSpec cannot be an empty string");
        } else if spec.len() > MAX_SPEC {
            errors.invalid(&at, spec, "gmsaCredentialSpec size must be under 64 KiB");
        }
    }
    if get(options, "runAsUserName").is_string() {
        user_name(text(options, "runAsUserName"), &path.child("runAsUserName"), errors);
    }
}

/// Validates the name of a user, which may have a domain and a backslash before it.
fn user_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    let (domain, user) = match name.split('\\').collect::<Vec<_>>().as_slice() {
        _ if name.is_empty() => {
            errors.invalid(path, name, "runAsUserName cannot be an empty string");
            return;
        }
        _ if name.contains(|c: char| c.is_ascii_control()) => {
            errors.invalid(path, name, "runAsUserName cannot contain control characters");
            return;
        }
        [user] => (None, *user),
        [domain, user] => (Some(*domain), *user),
        _ => {
            let why = "runAsUserName cannot contain more than one backslash";
            errors.invalid(path, name, why);
            return;
        }
    };
    if let Some(domain) = domain {
        if domain.len() >= MAX_DOMAIN {
            let why = "runAsUserName's Domain length must be under 256 characters";
            errors.invalid(path, name, why);
        }
        if !is_net_bios(domain) && !is_dns(domain) {
            let why = "runAsUserName's Domain doesn't match the NetBios nor the DNS format";
            errors.invalid(path, name, why);
        }
    }
    if user.is_empty() {
        errors.invalid(path, name, "runAsUserName's User cannot be empty");
    } else if user.len() > MAX_USER {
        let why = "runAsUserName's User length must not be longer than 104 characters";
        errors.invalid(path, name, why);
    }
    if !user.is_empty() && user.chars().all(|c| matches!(c, '.' | ' ')) {
        let why = "runAsUserName's User cannot contain only periods or spaces";
        errors.invalid(path, name, why);
    }
    if user.contains(|c| FORBIDDEN_IN_USER.contains(c)) {
        let why = format!(
            "runAsUserName's User cannot contain the following characters: {FORBIDDEN_IN_USER}"
        );
        errors.invalid(path, name, &why);
    }
}

/// Whether a domain is a NetBIOS name.
fn is_net_bios(domain: &str) -> bool {
    (1..=15).contains(&domain.chars().count())
        && !domain.starts_with('.')
        && !domain.contains(|c| "\\/:*?\"<>|".contains(c))
}

/// Whether a domain is a DNS name; upper-case letters are allowed.
fn is_dns(domain: &str) -> bool {
    domain.split('.').all(|label| meta::dns1123_label(&label.to_lowercase()).is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::FieldError;
    use serde_json::json;

    #[test]
    fn user_names_may_have_a_domain() {
        let found = |name: &str| {
            let mut errors = Errors::default();
            validate(&json!({"runAsUserName": name}), &Path::new("o"), &mut errors);
            errors.finish().iter().map(FieldError::body).collect::<Vec<_>>()
        };
        for valid in ["user", "DOMAIN\\user", "a.example.com\\user"] {
            assert!(found(valid).is_empty(), "{valid}");
        }
        assert_eq!(found(""), ["Invalid value: \"\": runAsUserName cannot be an empty string"]);
        for invalid in ["a\\b\\c", "a\\", "a\nb", "...", "a:b\\user"] {
            assert_eq!(found(invalid).len(), 1, "{invalid}");
        }
    }
}
