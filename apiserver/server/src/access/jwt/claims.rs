//! Conversion of a token's claims to a user.

use serde_json::{Number, Value};
use std::collections::BTreeMap;

use super::configuration::{ClaimMappings, JwtAuthenticator, Mapping};
use super::expressions::{text, texts};
use super::validation::Expressions;
use crate::access::authenticator::CREDENTIAL_ID;
use crate::identity::UserInfo;

/// Converts the claims of a verified token and applies all validation rules.
pub fn user(
    issuer: &JwtAuthenticator,
    expressions: &Expressions,
    claims: &Value,
) -> Result<UserInfo, String> {
    let ClaimMappings { username, groups, uid, .. } = &issuer.claim_mappings;
    check_distributed(groups, claims)?;
    let data = with_floats(claims.clone());
    let name = match &expressions.username {
        Some(expression) => expression
            .evaluate(&data, text)
            .and_then(|name| match name.is_empty() {
                true => Err("empty username via CEL expression is not allowed".to_owned()),
                false => Ok(name),
            })
            .map_err(|why| format!("oidc: error evaluating username claim expression: {why}"))?,
        None => self::username(username, claims)?,
    };
    let groups = match &expressions.groups {
        Some(expression) => expression
            .evaluate(&data, texts)
            .map_err(|why| format!("oidc: error evaluating group claim expression: {why}"))?,
        None => self::groups(groups, claims)?,
    };
    let uid = match &expressions.uid {
        Some(expression) => expression
            .evaluate(&data, text)
            .map_err(|why| format!("oidc: error evaluating uid claim expression: {why}"))?,
        None if uid.claim.is_empty() => String::new(),
        None => string(claims, &uid.claim)
            .map_err(|why| format!("oidc: parse uid claim {:?}: {why}", uid.claim))?,
    };
    let mut extra = BTreeMap::new();
    if let Some(id) = claims.get("jti").and_then(Value::as_str) {
        extra.insert(CREDENTIAL_ID.to_owned(), vec![format!("JTI={id}")]);
    }
    for (key, expression) in &expressions.extra {
        let values = expression
            .evaluate(&data, texts)
            .map_err(|why| format!("oidc: error evaluating extra claim expression: {why}"))?;
        if !values.is_empty() {
            extra.insert(key.clone(), values);
        }
    }
    check_claims(issuer, expressions, claims, &data)?;
    let user = UserInfo { name, uid, groups, extra };
    check_user(expressions, &user)?;
    Ok(user)
}

/// Value of a claim that must be a string.
fn string(claims: &Value, name: &str) -> Result<String, String> {
    match claims.get(name) {
        None => Err("claim not present".to_owned()),
        Some(Value::String(text)) => Ok(text.clone()),
        Some(_) => Err("claim is not a string".to_owned()),
    }
}

fn username(mapping: &Mapping, claims: &Value) -> Result<String, String> {
    let claim = &mapping.claim;
    let name = string(claims, claim);
    let name = name.map_err(|why| format!("oidc: parse username claims {claim:?}: {why}"))?;
    if claim == "email" {
        match claims.get("email_verified") {
            None | Some(Value::Bool(true)) => {}
            Some(Value::Bool(false)) => return Err("oidc: email not verified".to_owned()),
            Some(_) => return Err("oidc: parse 'email_verified' claim: not a boolean".to_owned()),
        }
    }
    Ok(format!("{}{name}", mapping.prefix.as_deref().unwrap_or_default()))
}

/// Groups of a claim that is a string or a list of strings.
fn groups(mapping: &Mapping, claims: &Value) -> Result<Vec<String>, String> {
    let prefix = mapping.prefix.as_deref().unwrap_or_default();
    let invalid = || format!("oidc: parse groups claim {:?}: not a list of strings", mapping.claim);
    let group = |value: &Value| {
        let text = value.as_str().ok_or_else(invalid)?;
        Ok(format!("{prefix}{text}"))
    };
    match claims.get(&mapping.claim).filter(|_| !mapping.claim.is_empty()) {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(Value::Array(values)) => values.iter().map(group).collect(),
        Some(value) => Ok(vec![group(value)?]),
    }
}

/// Rejects tokens whose groups are on another server: the user would have none.
fn check_distributed(groups: &Mapping, claims: &Value) -> Result<(), String> {
    let claim = &groups.claim;
    let names = claims.get("_claim_names").and_then(|names| names.get(claim));
    if claim.is_empty() || claims.get(claim).is_some() || names.is_none() {
        return Ok(());
    }
    Err(format!("oidc: could not expand distributed claims: {claim:?}: not supported"))
}

fn check_claims(
    issuer: &JwtAuthenticator,
    expressions: &Expressions,
    claims: &Value,
    data: &Value,
) -> Result<(), String> {
    for rule in issuer.claim_validation_rules.iter().filter(|rule| !rule.claim.is_empty()) {
        let (claim, wanted) = (&rule.claim, &rule.required_value);
        if claims.get(claim).is_none() {
            return Err(format!("oidc: required claim {claim} not present in ID token"));
        }
        let found =
            string(claims, claim).map_err(|why| format!("oidc: parse claim {claim}: {why}"))?;
        if found != *wanted {
            return Err(format!(
                "oidc: required claim {claim} value does not match. Got = {found}, want = {wanted}"
            ));
        }
    }
    for (expression, message) in &expressions.claim_rules {
        expression
            .check(data, message)
            .map_err(|why| format!("oidc: error evaluating claim validation expression: {why}"))?;
    }
    Ok(())
}

fn check_user(expressions: &Expressions, user: &UserInfo) -> Result<(), String> {
    if expressions.user_rules.is_empty() {
        return Ok(());
    }
    let data = serde_json::json!({
        "username": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra,
    });
    for (expression, message) in &expressions.user_rules {
        expression
            .check(&data, message)
            .map_err(|why| format!("oidc: error evaluating user info validation rule: {why}"))?;
    }
    Ok(())
}

/// Converts all numbers to floating point: that is their type in upstream's expressions.
fn with_floats(value: Value) -> Value {
    match value {
        Value::Number(number) => {
            let float = number.as_f64().and_then(Number::from_f64);
            Value::Number(float.unwrap_or(number))
        }
        Value::Array(items) => items.into_iter().map(with_floats).collect(),
        Value::Object(map) => {
            map.into_iter().map(|(key, value)| (key, with_floats(value))).collect()
        }
        other => other,
    }
}
