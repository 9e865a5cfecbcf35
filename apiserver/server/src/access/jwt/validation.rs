//! Validation of issuers, with upstream's messages, and compilation of their expressions.

use api::status::FieldError;
use std::collections::HashSet;
use url::Url;

use super::configuration::{
    AuthenticationConfiguration, ClaimMappings, ClaimValidationRule, ExtraMapping, Issuer,
    JwtAuthenticator, Mapping, UserValidationRule,
};
use super::expressions::{Expression, Variable};

/// Maximum number of issuers.
const MAX_ISSUERS: usize = 64;

/// Compiled expressions of an issuer; `None` and empty where it has claims instead.
#[derive(Debug, Default)]
pub struct Expressions {
    pub username: Option<Expression>,
    pub groups: Option<Expression>,
    pub uid: Option<Expression>,
    /// Values by key.
    pub extra: Vec<(String, Expression)>,
    /// Conditions for claims, with their messages.
    pub claim_rules: Vec<(Expression, String)>,
    /// Conditions for users, with their messages.
    pub user_rules: Vec<(Expression, String)>,
}

/// Validates a configuration. `own` are the issuers of ServiceAccount tokens, which others can't be.
pub fn validate(
    configuration: &AuthenticationConfiguration,
    own: &[String],
) -> Result<Vec<Expressions>, Vec<FieldError>> {
    if configuration.jwt.len() > MAX_ISSUERS {
        return Err(vec![FieldError::too_many("jwt", configuration.jwt.len(), MAX_ISSUERS)]);
    }
    let mut errors = Vec::new();
    let mut compiled = Vec::new();
    let (mut urls, mut discovery_urls) = (HashSet::new(), HashSet::new());
    for (at, one) in configuration.jwt.iter().enumerate() {
        let path = format!("jwt[{at}]");
        let mut found = Vec::new();
        check_issuer(&one.issuer, own, &mut found);
        compiled.push(compile(one, &mut found));
        if !urls.insert(&one.issuer.url) {
            found.push(FieldError::duplicate("issuer.url", one.issuer.url.as_str()));
        }
        let discovery_url = &one.issuer.discovery_url;
        if !discovery_url.is_empty() && !discovery_urls.insert(discovery_url) {
            found.push(FieldError::duplicate("issuer.discoveryURL", discovery_url.as_str()));
        }
        errors.extend(found.into_iter().map(|error| error.under(&path)));
    }
    if let Some(anonymous) = &configuration.anonymous
        && !anonymous.enabled
        && !anonymous.conditions.is_empty()
    {
        let text = "enabled should be set to true when conditions are defined";
        errors.push(FieldError::invalid_omitted("anonymous.conditions", text));
    }
    if errors.is_empty() { Ok(compiled) } else { Err(errors) }
}

fn check_issuer(issuer: &Issuer, own: &[String], errors: &mut Vec<FieldError>) {
    match issuer.url.as_str() {
        "" => errors.push(FieldError::required("issuer.url", "")),
        url => check_url("issuer.url", url, own, errors),
    }
    if !issuer.discovery_url.is_empty() {
        let (field, url) = ("issuer.discoveryURL", issuer.discovery_url.as_str());
        if issuer.url.trim_end_matches('/') == url.trim_end_matches('/') {
            let text = "discoveryURL must be different from URL";
            errors.push(FieldError::invalid(field, url, text));
        }
        check_url(field, url, &[], errors);
    }
    check_audiences(issuer, errors);
    let ca = issuer.certificate_authority.as_bytes();
    let is_valid = stdx::tls::certificates(ca).is_ok_and(|found| !found.is_empty());
    if !ca.is_empty() && !is_valid {
        let text = "data does not contain any valid RSA or ECDSA certificates";
        errors.push(FieldError::invalid("issuer.certificateAuthority", "<omitted>", text));
    }
    if !issuer.egress_selector_type.is_empty() {
        let text = "egress selectors are not supported: the server connects directly";
        let value = issuer.egress_selector_type.as_str();
        errors.push(FieldError::invalid("issuer.egressSelectorType", value, text));
    }
}

fn check_url(field: &str, text: &str, disallowed: &[String], errors: &mut Vec<FieldError>) {
    let mut invalid = |detail: &str| errors.push(FieldError::invalid(field, text, detail));
    if disallowed.iter().any(|issuer| issuer == text) {
        let all = disallowed.join(" ");
        invalid(&format!("URL must not overlap with disallowed issuers: [{all}]"));
    }
    let url = match Url::parse(text) {
        Ok(url) => url,
        Err(error) => return invalid(&format!("parse {text:?}: {error}")),
    };
    if url.scheme() != "https" {
        invalid("URL scheme must be https");
    }
    if !url.username().is_empty() || url.password().is_some() {
        invalid("URL must not contain a username or password");
    }
    if url.query().is_some_and(|query| !query.is_empty()) {
        invalid("URL must not contain a query");
    }
    if url.fragment().is_some_and(|fragment| !fragment.is_empty()) {
        invalid("URL must not contain a fragment");
    }
}

fn check_audiences(issuer: &Issuer, errors: &mut Vec<FieldError>) {
    let field = "issuer.audiences";
    let mut seen = HashSet::new();
    for (at, audience) in issuer.audiences.iter().enumerate() {
        let field = format!("{field}[{at}]");
        if audience.is_empty() {
            errors.push(FieldError::required(&field, ""));
        }
        if !seen.insert(audience) {
            errors.push(FieldError::duplicate(&field, audience.as_str()));
        }
    }
    let policy = issuer.audience_match_policy.as_str();
    let text = match (issuer.audiences.len(), policy) {
        (0, _) => {
            let text = "at least one issuer.audiences is required";
            return errors.push(FieldError::required(field, text));
        }
        (_, "MatchAny") | (1, "") => return,
        (1, _) => "audienceMatchPolicy must be empty or MatchAny for single audience",
        _ => "audienceMatchPolicy must be MatchAny for multiple audiences",
    };
    errors.push(FieldError::invalid("issuer.audienceMatchPolicy", policy, text));
}

/// Compiles all expressions of an issuer.
fn compile(issuer: &JwtAuthenticator, errors: &mut Vec<FieldError>) -> Expressions {
    let claim_rules = claim_rules(&issuer.claim_validation_rules, errors);
    let mut all = Expressions { claim_rules, ..Expressions::default() };
    let ClaimMappings { username, groups, uid, extra } = &issuer.claim_mappings;
    let before = errors.len();
    all.username = mapping("claimMappings.username", username, true, errors);
    all.groups = mapping("claimMappings.groups", groups, false, errors);
    all.uid = uid_mapping(uid, errors);
    all.extra = extra_mappings(extra, errors);
    if errors.len() == before && !all.verifies_email() {
        let text = "claims.email_verified must be used in claimMappings.username.expression or \
                    claimMappings.extra[*].valueExpression or claimValidationRules[*].expression when claims.email is \
                    used in claimMappings.username.expression";
        let field = "claimMappings.username.expression";
        errors.push(FieldError::invalid(field, username.expression.as_str(), text));
    }
    all.user_rules = user_rules(&issuer.user_validation_rules, errors);
    all
}

impl Expressions {
    /// Whether an expression reads `claims.email_verified`, if the user name comes from `claims.email`.
    fn verifies_email(&self) -> bool {
        let Some(username) = self.username.as_ref().filter(|one| one.selects("email")) else {
            return true;
        };
        let extra = self.extra.iter().map(|(_, expression)| expression);
        let rules = self.claim_rules.iter().map(|(expression, _)| expression);
        let mut all = std::iter::once(username).chain(extra).chain(rules);
        all.any(|expression| expression.selects("email_verified"))
    }
}

/// Compiles an expression, or adds a field error.
fn expression(
    field: &str,
    source: &str,
    variable: Variable,
    is_condition: bool,
    errors: &mut Vec<FieldError>,
) -> Option<Expression> {
    match Expression::new(source, variable, is_condition) {
        Ok(expression) => Some(expression),
        Err(detail) => {
            errors.push(FieldError::invalid(field, source, &detail));
            None
        }
    }
}

fn claim_rules(
    rules: &[ClaimValidationRule],
    errors: &mut Vec<FieldError>,
) -> Vec<(Expression, String)> {
    let (mut claims, mut sources) = (HashSet::new(), HashSet::new());
    let mut compiled = Vec::new();
    for (at, rule) in rules.iter().enumerate() {
        let field = format!("claimValidationRules[{at}]");
        let ClaimValidationRule { claim, required_value, expression: source, message } = rule;
        match (claim.as_str(), source.as_str()) {
            ("", "") => {
                errors.push(FieldError::required(&field, "claim or expression is required"))
            }
            (claim, "") => {
                if !message.is_empty() {
                    let text = "may not be specified when claim is set";
                    let field = format!("{field}.message");
                    errors.push(FieldError::invalid(&field, message.as_str(), text));
                }
                if !claims.insert(claim) {
                    errors.push(FieldError::duplicate(&format!("{field}.claim"), claim));
                }
            }
            ("", source) => {
                if !required_value.is_empty() {
                    let text = "may not be specified when expression is set";
                    let field = format!("{field}.requiredValue");
                    errors.push(FieldError::invalid(&field, required_value.as_str(), text));
                }
                let field = format!("{field}.expression");
                if !sources.insert(source) {
                    errors.push(FieldError::duplicate(&field, source));
                    continue;
                }
                let one = expression(&field, source, Variable::Claims, true, errors);
                compiled.extend(one.map(|one| (one, message.clone())));
            }
            (claim, _) => {
                let text = "claim and expression can't both be set";
                errors.push(FieldError::invalid(&field, claim, text));
            }
        }
    }
    compiled
}

/// Validates a claim with its prefix, or compiles an expression.
fn mapping(
    field: &str,
    mapping: &Mapping,
    is_required: bool,
    errors: &mut Vec<FieldError>,
) -> Option<Expression> {
    match (mapping.claim.as_str(), mapping.expression.as_str()) {
        ("", "") => {
            if is_required {
                errors.push(FieldError::required(field, "claim or expression is required"));
            }
        }
        (_, "") => {
            if mapping.prefix.is_none() {
                let text = "prefix is required when claim is set. It can be set to an empty string to disable \
                            prefixing";
                errors.push(FieldError::required(&format!("{field}.prefix"), text));
            }
        }
        ("", source) => {
            if let Some(prefix) = &mapping.prefix {
                let text = "may not be specified when expression is set";
                let field = format!("{field}.prefix");
                errors.push(FieldError::invalid(&field, prefix.as_str(), text));
            }
            let field = format!("{field}.expression");
            return expression(&field, source, Variable::Claims, false, errors);
        }
        _ => {
            let text = "claim and expression can't both be set";
            errors.push(FieldError::invalid(field, "", text));
        }
    }
    None
}

fn uid_mapping(uid: &Mapping, errors: &mut Vec<FieldError>) -> Option<Expression> {
    let field = "claimMappings.uid";
    if uid.prefix.is_some() {
        errors.push(FieldError::forbidden(&format!("{field}.prefix"), "a uid has no prefix"));
    }
    if uid.expression.is_empty() {
        return None;
    }
    mapping(field, &Mapping { prefix: None, ..uid.clone() }, false, errors)
}

fn extra_mappings(
    extra: &[ExtraMapping],
    errors: &mut Vec<FieldError>,
) -> Vec<(String, Expression)> {
    let mut keys = HashSet::new();
    let mut compiled = Vec::new();
    for (at, ExtraMapping { key, value_expression: source }) in extra.iter().enumerate() {
        let field = format!("claimMappings.extra[{at}]");
        check_key(&format!("{field}.key"), key, errors);
        if !keys.insert(key) {
            errors.push(FieldError::duplicate(&format!("{field}.key"), key.as_str()));
            continue;
        }
        let field = format!("{field}.valueExpression");
        if source.is_empty() {
            errors.push(FieldError::required(&field, ""));
            continue;
        }
        let one = expression(&field, source, Variable::Claims, false, errors);
        compiled.extend(one.map(|one| (key.clone(), one)));
    }
    compiled
}

/// Checks that a key is a lower-case path with a domain that isn't Kubernetes' own.
fn check_key(field: &str, key: &str, errors: &mut Vec<FieldError>) {
    if key.is_empty() {
        return errors.push(FieldError::required(field, ""));
    }
    let parts = key.split_once('/').filter(|(host, path)| !host.is_empty() && !path.is_empty());
    let Some((host, path)) = parts else {
        let text = "must be a domain-prefixed path (such as \"acme.io/foo\")";
        return errors.push(FieldError::invalid(field, key, text));
    };
    let invalid = api::meta::dns1123_subdomain(host);
    errors.extend(invalid.iter().map(|text| FieldError::invalid(field, host, text)));
    let is_path = |c: char| c.is_ascii_alphanumeric() || "/-._~%!$&'()*+,;=:".contains(c);
    if !path.chars().all(is_path) {
        let text = "Invalid path (regex used for validation is '[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+')";
        errors.push(FieldError::invalid(field, path, text));
    }
    if key.chars().any(char::is_uppercase) {
        errors.push(FieldError::invalid(field, key, "must be lowercase"));
    }
    let is_reserved = |domain: &str| {
        host == domain || host.strip_suffix(domain).is_some_and(|h| h.ends_with('.'))
    };
    if is_reserved("kubernetes.io") || is_reserved("k8s.io") {
        let text = "k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use";
        errors.push(FieldError::invalid(field, key, text));
    }
}

fn user_rules(
    rules: &[UserValidationRule],
    errors: &mut Vec<FieldError>,
) -> Vec<(Expression, String)> {
    let mut sources = HashSet::new();
    let mut compiled = Vec::new();
    for (at, UserValidationRule { expression: source, message }) in rules.iter().enumerate() {
        let field = format!("userValidationRules[{at}].expression");
        if source.is_empty() {
            errors.push(FieldError::required(&field, ""));
            continue;
        }
        if !sources.insert(source) {
            errors.push(FieldError::duplicate(&field, source.as_str()));
            continue;
        }
        let one = expression(&field, source, Variable::User, true, errors);
        compiled.extend(one.map(|one| (one, message.clone())));
    }
    compiled
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::jwt::configuration;

    /// Validates a configuration with an issuer that has these further fields.
    fn errors(fields: &str) -> Vec<String> {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("authentication.yaml");
        let head = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n";
        let issuer = "jwt:\n- issuer: {url: 'https://a', audiences: [b]}\n  ";
        std::fs::write(&path, format!("{head}{issuer}{fields}")).expect("written");
        let found = configuration::load(&path).expect("a configuration");
        let errors = validate(&found, &["https://own".to_owned()]).err().unwrap_or_default();
        errors.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_user_name_from_an_email_address_needs_a_verified_one() {
        let mapping = "claimMappings: {username: {expression: claims.email}}";
        let found = errors(mapping);
        let text = "jwt[0].claimMappings.username.expression: Invalid value: \"claims.email\": \
                    claims.email_verified must be used";
        assert!(found.len() == 1 && found[0].starts_with(text), "{found:?}");
        let rule =
            "claimValidationRules: [{expression: 'claims.?email_verified.orValue(true) == true'}]";
        assert_eq!(errors(&format!("{rule}\n  {mapping}")), [""; 0]);
    }

    #[test]
    fn claims_need_a_prefix_and_conditions_a_boolean() {
        assert_eq!(
            errors(
                "claimMappings: {username: {claim: sub}, extra: [{key: k8s.io/x, valueExpression: claims.x}]}\n  \
                 userValidationRules: [{expression: user.username}]"
            ),
            [
                "jwt[0].claimMappings.username.prefix: Required value: prefix is required when claim is set. It can be \
                 set to an empty string to disable prefixing",
                "jwt[0].claimMappings.extra[0].key: Invalid value: \"k8s.io/x\": k8s.io, kubernetes.io and their \
                 subdomains are reserved for Kubernetes use",
                "jwt[0].userValidationRules[0].expression: Invalid value: \"user.username\": must evaluate to bool",
            ]
        );
    }

    #[test]
    fn the_documented_example_is_valid() {
        let page = include_str!("../../../../../docs/guides/authentication.md");
        let mut examples =
            page.split("```yaml\n").skip(1).filter_map(|text| text.split("```").next());
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("example.yaml");
        std::fs::write(&path, examples.next().expect("an example")).expect("written");
        let found = configuration::load(&path).expect("a configuration");
        assert_eq!(validate(&found, &[]).expect("valid").len(), 1);
        std::fs::write(&path, examples.next().expect("an example")).expect("written");
        let found = crate::access::authorization_configuration::load(&path).expect("authorizers");
        assert_eq!(found.len(), 3);
    }
}
