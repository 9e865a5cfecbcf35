//! A user's kubeconfig, found and merged as kubectl does it (client-go's `clientcmd`).
//!
//! Unlike the kubeconfig of a component, it may name many clusters, and get its credentials from a plugin.

pub(crate) mod exec_plugin;
#[cfg(test)]
mod tests;

use anyhow::{Context, Result, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use client::{Config, Identity, Tls, UserConfig};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use url::Url;

use crate::machine::files;
use crate::{target_cluster, terminal};
use exec_plugin::{Credential, ExecPlugin};

/// Files to merge: the dev cluster's, the given one, those in `KUBECONFIG`, a master's own, or `~/.kube/config`.
pub(crate) async fn locate(given: Option<&Path>, data_dir: Option<&Path>) -> Result<Vec<PathBuf>> {
    if data_dir.is_some() {
        return Ok(vec![target_cluster::open(data_dir).await?.kubeconfig]);
    }
    if let Some(file) = given.filter(|file| file.exists()) {
        return Ok(vec![file.to_owned()]);
    }
    let list = given.map(|list| list.as_os_str().to_owned()).or(std::env::var_os("KUBECONFIG"));
    if let Some(list) = list.filter(|list| !list.is_empty()) {
        let found: Vec<_> =
            std::env::split_paths(&list).filter(|file| file.try_exists().unwrap_or(true)).collect();
        ensure!(!found.is_empty(), "kubeconfig {}: No such file or directory", list.display());
        return Ok(found);
    }
    let (own, home) = (files::kubeconfig("admin"), std::env::home_dir());
    match home.map(|home| home.join(".kube/config")).filter(|file| file.exists()) {
        Some(file) if std::fs::File::open(&own).is_err() => Ok(vec![file]),
        _ => Ok(vec![files::admin_kubeconfig(None)?]),
    }
}

/// The current context with its credentials, for a command that ends before they expire. Like the other commands,
/// it ignores impersonation and a proxy.
pub(crate) async fn open(
    given: Option<&Path>,
    data_dir: Option<&Path>,
) -> Result<(UserContext, UserConfig)> {
    let context = UserContext::load(&locate(given, data_dir).await?, None)?;
    for error in [context.check_rights(), context.check_route()].into_iter().filter_map(Result::err)
    {
        terminal::note(format_args!("Warning: {error}, and is ignored"));
    }
    let config = context.config(context.credential(true).await?);
    Ok((context, config))
}

/// One context, with the content of the files that it names.
#[derive(Clone, PartialEq)]
pub(crate) struct UserContext {
    pub name: String,
    /// File that defines the cluster.
    pub file: PathBuf,
    pub namespace: Option<String>,
    pub plugin: Option<ExecPlugin>,
    pub servers: Vec<Url>,
    ca: Vec<u8>,
    server_name: Option<String>,
    is_insecure: bool,
    /// The user's first field that asks for impersonation.
    impersonation: Option<&'static str>,
    has_proxy: bool,
    credential: Credential,
}

impl UserContext {
    /// Reads the named context, or the current one.
    pub(crate) fn load(files: &[PathBuf], name: Option<&str>) -> Result<Self> {
        let mut merged = Merged::default();
        for file in files {
            merged.add(file).with_context(|| format!("kubeconfig {}", file.display()))?;
        }
        let list = std::env::join_paths(files).unwrap_or_default();
        merged.select(name).with_context(|| format!("kubeconfig {}", list.display()))
    }

    /// Runs the plugin, if there is one; it may ask the user if `may_prompt`.
    pub(crate) async fn credential(&self, may_prompt: bool) -> Result<Credential> {
        match &self.plugin {
            Some(plugin) => plugin.run(may_prompt).await,
            None => Ok(self.credential.clone()),
        }
    }

    pub(crate) fn config(&self, Credential { token, identity, .. }: Credential) -> UserConfig {
        let Self { servers, ca, server_name, is_insecure, .. } = self.clone();
        let tls = Tls::Pem { ca, identity };
        let mut config = UserConfig::from(Config { servers, tls, token, ..Config::default() });
        (config.server_name, config.is_insecure) = (server_name, is_insecure);
        config
    }

    /// Fails if the context asks for other rights than those of its credentials.
    pub(crate) fn check_rights(&self) -> Result<()> {
        let Some(field) = self.impersonation else { return Ok(()) };
        bail!("context {:?}: impersonation ({field}) is not supported", self.name)
    }

    /// Fails if the context asks for a proxy.
    pub(crate) fn check_route(&self) -> Result<()> {
        ensure!(!self.has_proxy, "context {:?}: proxy-url is not supported", self.name);
        Ok(())
    }

    pub(crate) fn is_same_cluster(&self, other: &Self) -> bool {
        self.servers.iter().any(|url| other.servers.contains(url))
            || (self.ca == other.ca && is_of_one_cluster(&self.ca))
    }
}

/// A cluster, user or context. Its paths are relative to its file.
#[derive(Default)]
struct Entry {
    fields: Value,
    file: PathBuf,
}

impl Entry {
    fn text(&self, field: &str) -> Option<&str> {
        self.fields[field].as_str().filter(|text| !text.is_empty())
    }

    /// Content of `FIELD-data`, or of the file that `FIELD` names.
    fn content(&self, field: &str) -> Result<Option<Vec<u8>>> {
        if let Some(data) = self.text(&format!("{field}-data")) {
            let decoded = STANDARD.decode(data.split_whitespace().collect::<String>());
            return decoded.map(Some).with_context(|| format!("{field}-data is not base64"));
        }
        let Some(name) = self.text(field) else { return Ok(None) };
        let path = stdx::file::parent(&self.file).join(name);
        let text =
            stdx::file::read_text(&path).with_context(|| format!("{field} {}", path.display()))?;
        Ok(Some(text.into_bytes()))
    }

    fn servers(&self) -> Result<Vec<Url>> {
        let extensions = self.fields["extensions"].as_array().into_iter().flatten();
        let ours = extensions.filter(|extension| extension["name"] == "trireme.dev/servers");
        let further = ours.filter_map(|extension| extension["extension"]["servers"].as_array());
        let first = self.text("server").context("the cluster has no server")?;
        let parse = |text: &str| {
            let scheme = if text.contains("://") { "" } else { "https://" };
            format!("{scheme}{text}").parse().with_context(|| format!("server {text:?}"))
        };
        std::iter::once(first)
            .chain(further.flatten().filter_map(Value::as_str))
            .map(parse)
            .collect()
    }

    fn impersonation(&self) -> Option<&'static str> {
        let empty = [Value::Null, json!(""), json!([]), json!({})];
        let fields = ["as", "as-uid", "as-groups", "as-user-extra"];
        fields.into_iter().find(|field| !empty.contains(&self.fields[*field]))
    }

    fn credential(&self) -> Result<Credential> {
        let of_file = self.content("tokenFile")?.map(String::from_utf8).transpose()?;
        let token = of_file.as_deref().or(self.text("token"));
        let token = token.or(self.fields["auth-provider"]["config"]["id-token"].as_str());
        let identity: Option<Identity> =
            match (self.content("client-certificate")?, self.content("client-key")?) {
                (Some(_), None) => bail!("the user has a client-certificate but no client-key"),
                (certificate, key) => certificate.zip(key),
            };
        Ok(Credential {
            token: token.map(|token| token.trim().to_owned()),
            identity,
            expires: None,
        })
    }
}

type Entries = BTreeMap<String, Entry>;

/// The first file that has a name, or a current context, wins.
#[derive(Default)]
struct Merged {
    current: Option<String>,
    clusters: Entries,
    users: Entries,
    contexts: Entries,
}

impl Merged {
    fn add(&mut self, file: &Path) -> Result<()> {
        let document: Value = serde_yaml_ng::from_str(&stdx::file::read_text(file)?)?;
        ensure!(document.is_object() || document.is_null(), "not a kubeconfig");
        let current = document["current-context"].as_str().filter(|name| !name.is_empty());
        self.current = self.current.take().or(current.map(str::to_owned));
        let lists = [
            ("cluster", &mut self.clusters),
            ("user", &mut self.users),
            ("context", &mut self.contexts),
        ];
        for (kind, entries) in lists {
            for item in document[format!("{kind}s")].as_array().into_iter().flatten() {
                let entry = Entry { fields: item[kind].clone(), file: file.to_owned() };
                entries.entry(item["name"].as_str().unwrap_or_default().into()).or_insert(entry);
            }
        }
        Ok(())
    }

    fn select(&self, name: Option<&str>) -> Result<UserContext> {
        let name = name.or(self.current.as_deref()).context("current-context is not set")?;
        let context = find(&self.contexts, "context", name)?;
        let cluster = find(&self.clusters, "cluster", context.text("cluster").unwrap_or_default())?;
        let user = context.text("user").map(|name| find(&self.users, "user", name)).transpose()?;
        let ca = cluster.content("certificate-authority")?.unwrap_or_default();
        let servers = self.masters(context, cluster, &ca)?;
        let impersonation = user.and_then(Entry::impersonation);
        let anonymous = Entry::default();
        // Like kubectl, sends no credentials without TLS.
        let user = user.filter(|_| servers[0].scheme() == "https").unwrap_or(&anonymous);
        let is_insecure = cluster.fields["insecure-skip-tls-verify"] == true;
        ensure!(
            !is_insecure || ca.is_empty(),
            "specifying a root certificates file with the insecure flag is not allowed"
        );
        let credential = user.credential()?;
        let needs_plugin = credential == Credential::default() && !user.fields["exec"].is_null();
        let plugin = needs_plugin
            .then(|| ExecPlugin::new(&user.fields["exec"], &user.file, &cluster.fields, &ca));
        Ok(UserContext {
            name: name.to_owned(),
            file: cluster.file.clone(),
            namespace: context.text("namespace").map(str::to_owned),
            plugin: plugin.transpose()?,
            server_name: cluster.text("tls-server-name").map(str::to_owned),
            servers,
            ca,
            is_insecure,
            impersonation,
            has_proxy: cluster.text("proxy-url").is_some(),
            credential,
        })
    }

    /// The context's server and its fellow masters, which Trireme writes as clusters of their own. Different clusters
    /// may share a company's authority, so an equal authority alone proves nothing.
    fn masters(&self, context: &Entry, cluster: &Entry, ca: &[u8]) -> Result<Vec<Url>> {
        let mut servers = cluster.servers()?;
        let is_unique = is_of_one_cluster(ca);
        let is_generated = is_generated_name(context.text("cluster").unwrap_or_default());
        for (name, other) in &self.clusters {
            if other.file == cluster.file
                && (is_unique || (is_generated && is_generated_name(name)))
                && other
                    .content("certificate-authority")
                    .is_ok_and(|own| own.as_deref() == Some(ca))
            {
                let mut urls = other.servers().unwrap_or_default();
                urls.retain(|url| !servers.contains(url));
                servers.extend(urls);
            }
        }
        // Credentials go to all of them, if the first has TLS.
        let scheme = servers[0].scheme().to_owned();
        servers.retain(|url| url.scheme() == scheme);
        Ok(servers)
    }
}

/// Whether the authority is one that Trireme has created for a cluster.
fn is_of_one_cluster(ca: &[u8]) -> bool {
    let all = stdx::pki::Certificate::all_from_pem(ca).unwrap_or_default();
    !all.is_empty() && all.iter().all(|one| one.common_name.starts_with("trireme-ca"))
}

/// `trireme`, `trireme-2` and so on.
fn is_generated_name(name: &str) -> bool {
    name == "trireme"
        || name.strip_prefix("trireme-").is_some_and(|rest| rest.parse::<u8>().is_ok())
}

fn find<'a>(entries: &'a Entries, kind: &str, name: &str) -> Result<&'a Entry> {
    entries.get(name).with_context(|| {
        let names: Vec<&str> = entries.keys().map(String::as_str).collect();
        format!("{kind} {name:?} does not exist; available: {}", names.join(", "))
    })
}
