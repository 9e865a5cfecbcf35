//! The pod network as a plugin of the Container Network Interface, for engines that create network namespaces.
//!
//! The agent reserves a Pod's address first, because the Pod's files contain it, and releases it last. The plugin finds
//! it by `K8S_POD_UID`. Any other sandbox has an address from `ADD` to `DEL`. With `"type": "loopback"` the plugin only
//! raises that interface.

use crate::link::{self, Netlink};
use crate::pod::{self, POD_INTERFACE};
use crate::state::{Lease, State};
use crate::{Config, Error, netns, tunnel};
use ipnet::IpNet;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::io::{Read, Write};
use std::path::Path;
use std::process::ExitCode;
use stdx::HasFamily;

/// Prefix of the keys of addresses that the agent has not reserved.
pub(crate) const KEY_PREFIX: &str = "cni:";
const LATEST_VERSION: &str = "1.0.0";
const VERSIONS: [&str; 4] = ["0.3.0", "0.3.1", "0.4.0", LATEST_VERSION];
const MAX_INPUT_BYTES: u64 = 1 << 20;

/// Error codes of the specification.
#[derive(Clone, Copy)]
enum Code {
    IncompatibleVersion = 1,
    UnknownContainer = 3,
    InvalidVariable = 4,
    Undecodable = 6,
    InvalidConfiguration = 7,
    Internal = 999,
}

struct Failure(Code, String);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let code = if matches!(error, Error::Config(_)) {
            Code::InvalidConfiguration
        } else {
            Code::Internal
        };
        Self(code, stdx::chain(&error))
    }
}

/// The plugin's entry in a network configuration list.
pub(crate) fn configuration(config: &Config) -> Value {
    let state_dir = std::path::absolute(&config.state_dir).unwrap_or_default();
    let mut plugin =
        serde_json::to_value(Config { state_dir, mtu: tunnel::pod_mtu(config), ..config.clone() })
            .unwrap_or_default();
    plugin["type"] = "trireme".into();
    plugin
}

/// Runs the plugin with the environment and standard streams of this process.
pub fn main() -> ExitCode {
    let texts = std::env::vars_os()
        .map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let variables: HashMap<String, String> = texts.flatten().collect();
    let input = std::io::stdin().take(MAX_INPUT_BYTES);
    let (output, code) = match link::block_on(async { Ok(respond(&variables, input).await) }) {
        Ok(Ok(Value::Null)) => return ExitCode::SUCCESS,
        Ok(Ok(result)) => (result, ExitCode::SUCCESS),
        Ok(Err(error)) => (error, ExitCode::FAILURE),
        Err(error) => (error_object(error.into()), ExitCode::FAILURE),
    };
    writeln!(std::io::stdout(), "{output}").map_or(ExitCode::FAILURE, |()| code)
}

fn error_object(Failure(code, message): Failure) -> Value {
    json!({"cniVersion": LATEST_VERSION, "code": code as u32, "msg": message})
}

/// The result of a call, which may be null, or its error object.
pub(crate) async fn respond(
    variables: &HashMap<String, String>,
    input: impl Read,
) -> Result<Value, Value> {
    Call(variables).run(input).await.map_err(error_object)
}

/// The environment of a call.
struct Call<'a>(&'a HashMap<String, String>);

impl Call<'_> {
    fn variable(&self, name: &str) -> Result<&str, Failure> {
        let value = self.0.get(name).map(String::as_str).filter(|value| !value.is_empty());
        value.ok_or_else(|| Failure(Code::InvalidVariable, format!("{name} is not set")))
    }

    fn pod_uid(&self) -> Option<&str> {
        self.0.get("CNI_ARGS")?.split(';').find_map(|pair| pair.strip_prefix("K8S_POD_UID="))
    }

    async fn run(&self, input: impl Read) -> Result<Value, Failure> {
        let command = self.variable("CNI_COMMAND")?;
        match command {
            "VERSION" => {
                return Ok(json!({"cniVersion": LATEST_VERSION, "supportedVersions": VERSIONS}));
            }
            "ADD" | "CHECK" | "DEL" => {}
            _ => {
                return Err(Failure(
                    Code::InvalidVariable,
                    format!("unknown CNI_COMMAND {command}"),
                ));
            }
        }
        let invalid = |code| {
            move |error: serde_json::Error| Failure(code, format!("network configuration: {error}"))
        };
        let input: Value = serde_json::from_reader(input).map_err(invalid(Code::Undecodable))?;
        let Some(version) = VERSIONS.into_iter().find(|version| input["cniVersion"] == *version)
        else {
            return Err(Failure(
                Code::IncompatibleVersion,
                format!("cniVersion must be one of {VERSIONS:?}"),
            ));
        };
        if input["type"] == "loopback" {
            if command != "ADD" {
                return Ok(Value::Null);
            }
            netns::set_up_loopback(Path::new(self.variable("CNI_NETNS")?)).await?;
            return Ok(json!({"cniVersion": version}));
        }
        let config: Config =
            serde_json::from_value(input).map_err(invalid(Code::InvalidConfiguration))?;
        config.check()?;
        if self.variable("CNI_IFNAME")? != POD_INTERFACE {
            return Err(Failure(
                Code::InvalidVariable,
                format!("CNI_IFNAME must be {POD_INTERFACE}"),
            ));
        }
        let mut state = State::open(&config)?;
        let key = format!("{KEY_PREFIX}{}", self.variable("CNI_CONTAINERID")?);
        if command == "DEL" {
            // A reserved address may belong to the Pod's next sandbox by now.
            if let Some(lease) = state.get(&key) {
                pod::disconnect(&lease).await?;
                state.release(&key)?;
            }
            return Ok(Value::Null);
        }
        let netns = self.variable("CNI_NETNS")?;
        let lease = match state.get(&key).or_else(|| state.get(self.pod_uid()?)) {
            Some(lease) => lease,
            None if command == "ADD" => state.acquire(&key, netns)?,
            None => {
                return Err(Failure(Code::UnknownContainer, "the container has no address".into()));
            }
        };
        if command == "CHECK" {
            Netlink::open()?.index(&lease.interface).await?;
            return Ok(Value::Null);
        }
        // After a failure, the caller has to send `DEL`.
        pod::connect(&config, &lease, Path::new(netns)).await?;
        Ok(result(version, &lease, netns))
    }
}

fn result(version: &str, lease: &Lease, netns: &str) -> Value {
    let (mut ips, mut routes) = (Vec::new(), Vec::new());
    for ip in lease.ips.iter() {
        let (all, gateway) = pod::default_route(ip.family());
        let mut address =
            json!({"address": IpNet::from(ip).to_string(), "gateway": gateway, "interface": 1});
        if version != LATEST_VERSION {
            address["version"] = if ip.is_ipv4() { "4" } else { "6" }.into();
        }
        ips.push(address);
        routes.push(json!({"dst": all.to_string(), "gw": gateway}));
    }
    json!({
        "cniVersion": version,
        "interfaces": [{"name": lease.interface}, {"name": POD_INTERFACE, "sandbox": netns}],
        "ips": ips,
        "routes": routes,
    })
}
