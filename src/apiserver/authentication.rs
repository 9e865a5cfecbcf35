//! Flags of authentication and their conversion to the configuration of the API server.

use anyhow::{Context, Result, bail};
use server::access::configuration::{Config, Issuers};
use server::access::jwt::configuration::{
    ClaimMappings, ClaimValidationRule, Issuer, JwtAuthenticator, Mapping,
};
use server::access::{request_header, token_webhook};
use std::path::PathBuf;
use std::time::Duration;

use crate::store::duration;

/// Flags of authentication; names are kube-apiserver's.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Authentication")]
pub(crate) struct AuthenticationFlags {
    /// Certificate authority of client certificates [default: ca.crt in --cert-dir].
    #[arg(long, value_name = "FILE")]
    pub client_ca_file: Option<PathBuf>,
    /// Allow anonymous requests [default: true].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    anonymous_auth: Option<bool>,
    /// Audiences of this server, one of which ServiceAccount tokens must be for [default: --service-account-issuer].
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    api_audiences: Vec<String>,
    /// AuthenticationConfiguration file with issuers of JWTs and conditions for anonymous requests.
    #[arg(long, value_name = "FILE")]
    authentication_config: Option<PathBuf>,
    /// Kubeconfig file of a webhook that authenticates bearer tokens.
    #[arg(long, value_name = "FILE")]
    authentication_token_webhook_config_file: Option<PathBuf>,
    /// Version of the TokenReview for the webhook: v1 or v1beta1.
    #[arg(long, default_value = "v1beta1", value_name = "VERSION")]
    authentication_token_webhook_version: String,
    /// Time for which responses of the webhook are cached.
    #[arg(long, default_value = "2m", value_parser = duration::parse, value_name = "DURATION")]
    authentication_token_webhook_cache_ttl: Duration,
    #[command(flatten)]
    oidc: OidcFlags,
    #[command(flatten)]
    proxy: RequestHeaderFlags,
}

/// Issuer of OpenID Connect tokens. Several issuers need --authentication-config.
#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
struct OidcFlags {
    /// URL of an OpenID Connect issuer; https only.
    #[arg(long, value_name = "URL")]
    oidc_issuer_url: Option<String>,
    /// Client ID that tokens must be for.
    #[arg(long, value_name = "ID")]
    oidc_client_id: Option<String>,
    /// Certificate authority of the issuer [default: the system's].
    #[arg(long, value_name = "FILE")]
    oidc_ca_file: Option<PathBuf>,
    /// Claim with the user name [default: sub].
    #[arg(long, value_name = "CLAIM")]
    oidc_username_claim: Option<String>,
    /// Prefix of user names; - for none [default: the issuer's URL and #, none for the claim email].
    #[arg(long, value_name = "PREFIX", allow_hyphen_values = true)]
    oidc_username_prefix: Option<String>,
    /// Claim with the groups, a string or a list of strings.
    #[arg(long, value_name = "CLAIM")]
    oidc_groups_claim: Option<String>,
    /// Prefix of groups.
    #[arg(long, value_name = "PREFIX")]
    oidc_groups_prefix: Option<String>,
    /// Accepted signature algorithms [default: RS256].
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    oidc_signing_algs: Vec<String>,
    /// Claim that tokens must have, with this value; can be repeated.
    #[arg(long, value_name = "CLAIM=VALUE")]
    oidc_required_claim: Vec<String>,
}

/// Front proxies, which name the user in headers.
#[derive(Debug, Clone, clap::Args)]
struct RequestHeaderFlags {
    /// Certificate authority of front proxies, which name the user in headers.
    #[arg(long, value_name = "FILE")]
    requestheader_client_ca_file: Option<PathBuf>,
    /// Common names of front proxies' certificates; empty for all.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    requestheader_allowed_names: Vec<String>,
    /// Headers with the user name, such as X-Remote-User.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    requestheader_username_headers: Vec<String>,
    /// Headers with the unique id, such as X-Remote-Uid.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    requestheader_uid_headers: Vec<String>,
    /// Headers with groups, such as X-Remote-Group.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    requestheader_group_headers: Vec<String>,
    /// Prefixes of headers with further attributes, such as X-Remote-Extra-.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    requestheader_extra_headers_prefix: Vec<String>,
}

impl AuthenticationFlags {
    /// Sets the authenticators.
    pub(super) fn apply(&self, config: &mut Config) -> Result<()> {
        config.anonymous = self.anonymous_auth;
        config.audiences.clone_from(&self.api_audiences);
        config.issuers = self.issuers()?;
        config.request_header = self.proxy.config();
        let kubeconfig = self.authentication_token_webhook_config_file.clone();
        config.token_webhook = kubeconfig.map(|kubeconfig| token_webhook::Config {
            kubeconfig,
            version: self.authentication_token_webhook_version.clone(),
            cache_ttl: self.authentication_token_webhook_cache_ttl,
        });
        Ok(())
    }

    fn issuers(&self) -> Result<Issuers> {
        let has_flags = self.oidc != OidcFlags::default();
        match &self.authentication_config {
            Some(_) if has_flags => {
                bail!("authentication-config file and oidc-* flags are mutually exclusive")
            }
            Some(file) => Ok(Issuers::File(file.clone())),
            None if has_flags => self.oidc.issuer(),
            None => Ok(Issuers::default()),
        }
    }
}

impl OidcFlags {
    /// The issuer, with upstream's defaults.
    fn issuer(&self) -> Result<Issuers> {
        let (Some(url), Some(client_id)) = (&self.oidc_issuer_url, &self.oidc_client_id) else {
            bail!(
                "oidc-issuer-url and oidc-client-id must be specified together when any oidc-* flags are set"
            );
        };
        let claim = self.oidc_username_claim.clone().unwrap_or_else(|| "sub".to_owned());
        let prefix = match self.oidc_username_prefix.as_deref().unwrap_or_default() {
            "-" => String::new(),
            "" if claim != "email" => format!("{url}#"),
            prefix => prefix.to_owned(),
        };
        let authority = self.oidc_ca_file.as_ref().map(|path| {
            stdx::file::read_text(path).with_context(|| format!("reading {}", path.display()))
        });
        let groups = self.oidc_groups_claim.clone().map(|claim| Mapping {
            claim,
            prefix: Some(self.oidc_groups_prefix.clone().unwrap_or_default()),
            ..Mapping::default()
        });
        let rules = self.oidc_required_claim.iter().map(|rule| {
            let parts = rule.split_once('=');
            let (claim, value) = parts.context("--oidc-required-claim must be CLAIM=VALUE")?;
            Ok(ClaimValidationRule {
                claim: claim.trim().to_owned(),
                required_value: value.trim().to_owned(),
                ..ClaimValidationRule::default()
            })
        });
        let issuer = JwtAuthenticator {
            issuer: Issuer {
                url: url.clone(),
                audiences: vec![client_id.clone()],
                certificate_authority: authority.transpose()?.unwrap_or_default(),
                ..Issuer::default()
            },
            claim_mappings: ClaimMappings {
                username: Mapping { claim, prefix: Some(prefix), ..Mapping::default() },
                groups: groups.unwrap_or_default(),
                ..ClaimMappings::default()
            },
            claim_validation_rules: rules.collect::<Result<_>>()?,
            ..JwtAuthenticator::default()
        };
        let algorithms = match self.oidc_signing_algs.as_slice() {
            [] => vec!["RS256".to_owned()],
            given => given.to_vec(),
        };
        Ok(Issuers::Given { issuers: vec![issuer], algorithms })
    }
}

impl RequestHeaderFlags {
    fn config(&self) -> Option<request_header::Config> {
        Some(request_header::Config {
            client_ca: self.requestheader_client_ca_file.clone()?,
            allowed_names: self.requestheader_allowed_names.clone(),
            username_headers: self.requestheader_username_headers.clone(),
            uid_headers: self.requestheader_uid_headers.clone(),
            group_headers: self.requestheader_group_headers.clone(),
            extra_header_prefixes: self.requestheader_extra_headers_prefix.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: AuthenticationFlags,
    }

    fn config(flags: &[&str]) -> Result<Config> {
        let line = Line::try_parse_from([&["x"], flags].concat())?;
        let mut config = Config::default();
        line.flags.apply(&mut config).map(|()| config)
    }

    #[test]
    fn oidc_flags_have_the_defaults_of_kube_apiserver() {
        let flags = ["--oidc-issuer-url=https://a", "--oidc-client-id=c"];
        let Issuers::Given { issuers, algorithms } = config(&flags).expect("flags").issuers else {
            panic!("an issuer")
        };
        let username = &issuers[0].claim_mappings.username;
        assert_eq!(
            (username.claim.as_str(), username.prefix.as_deref()),
            ("sub", Some("https://a#"))
        );
        assert_eq!(algorithms, ["RS256"]);
        let error = config(&["--oidc-client-id=c"]).expect_err("no issuer");
        assert!(error.to_string().contains("must be specified together"));
        let both = ["--authentication-config=f", "--oidc-client-id=c"];
        assert!(config(&both).expect_err("both").to_string().contains("mutually exclusive"));
    }

    #[test]
    fn anonymous_auth_takes_an_optional_value() {
        let anonymous = |flags: &[&str]| config(flags).expect("flags").anonymous;
        assert_eq!(anonymous(&[]), None);
        assert_eq!(anonymous(&["--anonymous-auth"]), Some(true));
        assert_eq!(anonymous(&["--anonymous-auth=false"]), Some(false));
    }
}
