//! Credential plugins: `exec` in a kubeconfig's user (`client.authentication.k8s.io`).

use anyhow::{Context, Result, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::{ErrorKind, IsTerminal};
use std::{path::Path, process::Stdio, time::Duration};

const VERSIONS: [&str; 2] =
    ["client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1"];
/// Long enough for a login in a browser.
const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Credential {
    pub token: Option<String>,
    pub identity: Option<client::Identity>,
    pub expires: Option<jiff::Timestamp>,
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ExecPlugin {
    api_version: String,
    command: String,
    args: Option<Vec<String>>,
    env: Option<Vec<Variable>>,
    install_hint: Option<String>,
    interactive_mode: Option<String>,
    #[serde(skip)]
    cluster: Option<Value>,
}

#[derive(Clone, PartialEq, Deserialize)]
struct Variable {
    name: String,
    value: String,
}

impl ExecPlugin {
    pub(super) fn new(exec: &Value, kubeconfig: &Path, cluster: &Value, ca: &[u8]) -> Result<Self> {
        let mut plugin = Self::deserialize(exec).context("exec plugin")?;
        let version = plugin.api_version.as_str();
        ensure!(VERSIONS.contains(&version), "exec plugin: invalid apiVersion {version:?}");
        if plugin.command.contains('/') {
            plugin.command =
                stdx::file::parent(kubeconfig).join(&plugin.command).display().to_string();
        }
        if exec["provideClusterInfo"] == true {
            let mut extensions = cluster["extensions"].as_array().into_iter().flatten();
            let own = extensions.find(|one| one["name"] == "client.authentication.k8s.io/exec");
            plugin.cluster = Some(json!({
                "server": cluster["server"],
                "tls-server-name": cluster["tls-server-name"],
                "insecure-skip-tls-verify": cluster["insecure-skip-tls-verify"],
                "certificate-authority-data": STANDARD.encode(ca),
                "config": own.map(|one| &one["extension"]),
            }));
        }
        Ok(plugin)
    }

    pub(super) async fn run(&self, may_prompt: bool) -> Result<Credential> {
        let output = self.output(may_prompt).await;
        output.and_then(|output| self.parse(&output)).context("getting credentials: exec")
    }

    async fn output(&self, may_prompt: bool) -> Result<Vec<u8>> {
        let (name, mode) = (&self.command, self.interactive_mode.as_deref());
        let interactive = may_prompt && mode != Some("Never") && std::io::stdin().is_terminal();
        ensure!(
            interactive || mode != Some("Always"),
            "{name} needs standard input: start this command again in a terminal"
        );
        let mut info = json!({"apiVersion": self.api_version, "kind": "ExecCredential", "spec": {"interactive": interactive}});
        if let Some(cluster) = &self.cluster {
            info["spec"]["cluster"] = cluster.clone();
        }
        let started = tokio::process::Command::new(name)
            .args(self.args.iter().flatten())
            .envs(self.env.iter().flatten().map(|variable| (&variable.name, &variable.value)))
            .env("KUBERNETES_EXEC_INFO", info.to_string())
            .stdin(if interactive { Stdio::inherit() } else { Stdio::null() })
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        if started.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            let hint = self.install_hint.as_ref().map(|hint| format!("\n\n{hint}"));
            bail!("executable {name} not found{}", hint.unwrap_or_default());
        }
        let child = started.with_context(|| format!("starting {name}"))?;
        let output = tokio::time::timeout(TIMEOUT, child.wait_with_output()).await;
        let output = output.with_context(|| format!("waiting for {name}"))??;
        ensure!(output.status.success(), "executable {name} failed with {}", output.status);
        Ok(output.stdout)
    }

    fn parse(&self, output: &[u8]) -> Result<Credential> {
        let Self { command, api_version, .. } = self;
        let response: Value = serde_json::from_slice(output).context("decoding stdout")?;
        let returned = &response["apiVersion"];
        ensure!(
            returned == api_version.as_str(),
            "{command} returned version {returned}, not {api_version}"
        );
        let text = |field: &str| response["status"][field].as_str().filter(|text| !text.is_empty());
        let token = text("token").map(str::to_owned);
        let identity =
            text("clientCertificateData").map(Vec::from).zip(text("clientKeyData").map(Vec::from));
        ensure!(
            token.is_some() || identity.is_some(),
            "{command} didn't return a token or cert/key pair"
        );
        let expires = text("expirationTimestamp").map(str::parse::<jiff::Timestamp>).transpose();
        Ok(Credential { token, identity, expires: expires.context("expirationTimestamp")? })
    }
}
