//! Client of CNI plugins, which connect pods in place of the built-in network.
//!
//! Each pod has a *record*, a file with the configuration and the arguments of its `ADD`. It is written before the first
//! plugin runs, gets the result after the last one, and is removed after a successful `DEL`. So every `ADD` is followed by
//! a matching `DEL`, also after a failure, a crash, a reboot or a change of the configuration.
//!
//! Calls for one pod must not overlap. `CHECK` and `GC` are never sent.

mod exec;
mod list;
#[cfg(test)]
mod tests;

use self::{exec::Call, list::List};
use crate::{Error, PodAddress, PodRequest, netns, pod::POD_INTERFACE};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};
use stdx::PerFamily;

/// Time limit of `STATUS`, for which the node's status waits.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Places and time limit of plugins.
#[derive(Clone, Debug)]
pub struct Config {
    pub conf_dir: PathBuf,
    /// Directories of executables, in the order of the search.
    pub bin_dirs: Vec<PathBuf>,
    /// Time limit of each call.
    pub timeout: Duration,
}

impl Config {
    /// Default time limit, the kubelet's `runtimeRequestTimeout`.
    pub const TIMEOUT: Duration = Duration::from_secs(120);
}

#[derive(Serialize, Deserialize)]
struct Record {
    list: List,
    container_id: String,
    netns: PathBuf,
    /// `CNI_ARGS`.
    args: String,
    capabilities: Map<String, Value>,
    result: Option<Value>,
}

/// The plugins of a node.
pub struct Plugins {
    records: PathBuf,
    config: Option<Config>,
}

impl Plugins {
    /// Without a configuration, pods that plugins have connected earlier can still be found and disconnected.
    pub fn new(state_dir: &Path, config: Option<Config>) -> Self {
        Self { records: state_dir.join("cni"), config }
    }

    /// Checks that there is a configuration, and that its plugins exist and can connect pods.
    pub async fn check_ready(&self) -> Result<(), Error> {
        let list = self.list()?;
        if list.is_at_least("1.1.0") {
            let call = Call {
                list: &list,
                command: "STATUS",
                variables: Vec::new(),
                timeout: STATUS_TIMEOUT,
            };
            for plugin in &list.plugins {
                call.run(&list.input(plugin, &Map::new(), None)).await?;
            }
        }
        Ok(())
    }

    /// Connects a pod, unless it is connected. `capabilities` are arguments such as `portMappings`.
    pub async fn add(
        &self,
        pod: &PodRequest,
        capabilities: Map<String, Value>,
    ) -> Result<PodAddress, Error> {
        if let Some(address) = self.address(&pod.uid) {
            return Ok(address);
        }
        let uid = &pod.uid;
        self.delete(uid).await?;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let container_id = format!("{}{now:032x}", uid.replace('-', ""));
        let (namespace, name) = pod.name.split_once('/').unwrap_or_default();
        let args = format!(
            "IgnoreUnknown=1;K8S_POD_NAMESPACE={namespace};K8S_POD_NAME={name};\
             K8S_POD_INFRA_CONTAINER_ID={container_id};K8S_POD_UID={uid}"
        );
        let record = Record {
            list: self.list()?,
            container_id,
            netns: pod.netns.clone(),
            args,
            capabilities,
            result: None,
        };
        self.save(uid, &record)?;
        let added = self.run_add(uid, record).await;
        if added.is_err() {
            // If this fails too, the record stays, and the next attempt reports the error.
            let _ = self.delete(uid).await;
        }
        added
    }

    async fn run_add(&self, uid: &str, mut record: Record) -> Result<PodAddress, Error> {
        let call = self.call("ADD", &record.list, &record);
        for plugin in &record.list.plugins {
            let input = record.list.input(plugin, &record.capabilities, record.result.as_ref());
            record.result = Some(call.run(&input).await?);
        }
        self.save(uid, &record)?;
        let none =
            || Error::Config(format!("the CNI plugins have given {POD_INTERFACE} no address"));
        record.result.as_ref().and_then(address).ok_or_else(none)
    }

    /// Disconnects a pod. Succeeds if it is unknown.
    pub async fn delete(&self, uid: &str) -> Result<(), Error> {
        let Some(record) = self.load(uid)? else { return Ok(()) };
        let mut result = self.run_delete(&record.list, &record).await;
        // The pod must not depend forever on a configuration that was wrong, or whose plugins are gone.
        if result.is_err()
            && let Some(current) = self.list().ok().filter(|list| *list != record.list)
        {
            result = self.run_delete(&current, &record).await;
        }
        if let Err(Error::Plugin { message, .. }) = &mut result {
            *message = format!(
                "{message}; repair the plugin, or remove {} to skip its cleanup",
                self.path(uid).display()
            );
        }
        result?;
        fs::remove_file(self.path(uid)).map_err(Error::io("remove", self.path(uid)))
    }

    async fn run_delete(&self, list: &List, record: &Record) -> Result<(), Error> {
        let call = self.call("DEL", list, record);
        let result =
            record.result.as_ref().filter(|_| list.is_at_least("0.4.0") && *list == record.list);
        for plugin in list.plugins.iter().rev() {
            call.run(&list.input(plugin, &record.capabilities, result)).await?;
        }
        Ok(())
    }

    /// Addresses of a connected pod. The name of its interface on the host is empty if the plugins report none.
    pub fn address(&self, uid: &str) -> Option<PodAddress> {
        address(&self.load(uid).ok()??.result?)
    }

    /// Uids of the pods that need a [`Self::delete`].
    pub fn uids(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.records).into_iter().flatten().flatten();
        entries
            .filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".json")?.to_owned()))
            .collect()
    }

    fn list(&self) -> Result<List, Error> {
        let config = self
            .config
            .as_ref()
            .ok_or_else(|| Error::NoPlugins("plugins are turned off".into()))?;
        List::load(&config.conf_dir, &config.bin_dirs)
    }

    fn call<'a>(&self, command: &'static str, list: &'a List, record: &Record) -> Call<'a> {
        // A namespace is gone after a reboot.
        let netns = netns::exists(&record.netns).then(|| record.netns.display().to_string());
        let variables = vec![
            ("CNI_CONTAINERID", record.container_id.clone()),
            ("CNI_NETNS", netns.unwrap_or_default()),
            ("CNI_IFNAME", POD_INTERFACE.to_owned()),
            ("CNI_ARGS", record.args.clone()),
        ];
        let timeout = self.config.as_ref().map_or(Config::TIMEOUT, |config| config.timeout);
        Call { list, command, variables, timeout }
    }

    fn path(&self, uid: &str) -> PathBuf {
        self.records.join(format!("{uid}.json"))
    }

    fn load(&self, uid: &str) -> Result<Option<Record>, Error> {
        let path = self.path(uid);
        match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Record>(&bytes)?)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            record => record.map(Some).map_err(Error::io("read", path)),
        }
    }

    fn save(&self, uid: &str, record: &Record) -> Result<(), Error> {
        stdx::file::create_private_dir(&self.records)
            .and_then(|()| {
                stdx::file::replace(&self.path(uid), &serde_json::to_vec(record)?, 0o600)
            })
            .map_err(Error::io("write", self.path(uid)))
    }
}

/// The first address of each family that a result has for the pod's main interface.
fn address(result: &Value) -> Option<PodAddress> {
    let items = |name: &str| result[name].as_array().map(Vec::as_slice).unwrap_or_default();
    let interfaces = items("interfaces");
    let is_main = |interface: &Value| interface["name"] == POD_INTERFACE;
    let interface = |ip: &Value| interfaces.get(usize::try_from(ip["interface"].as_u64()?).ok()?);
    let own = items("ips").iter().filter(|ip| interface(ip).is_none_or(is_main));
    // Versions before 0.3.0 have `ip4` and `ip6`.
    let texts = own.map(|ip| &ip["address"]).chain(["ip4", "ip6"].map(|name| &result[name]["ip"]));
    let ips = PerFamily::first_of(
        texts.filter_map(|text| Some(text.as_str()?.parse::<IpNet>().ok()?.addr())),
    )?;
    // A bridge comes before the host's end of a veth pair, and devices for shaping after the pod's.
    let on_host =
        interfaces.iter().take_while(|one| one["sandbox"].as_str().is_none_or(str::is_empty));
    let host_interface =
        on_host.last().and_then(|one| one["name"].as_str()).unwrap_or_default().to_owned();
    Some(PodAddress { ip: ips.primary(), ips, host_interface, mtu: None })
}
