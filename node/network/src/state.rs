//! Addresses and interfaces of pods, stored in a file that a restarted agent reads.

use crate::{Config, Error, PodAddress, ipam::Pool, link::fnv1a, tunnel};
use ipnet::IpNet;
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashSet},
    fs, io,
    net::IpAddr,
    path::PathBuf,
};
use stdx::PerFamily;

/// Name prefix of pod interfaces.
pub const INTERFACE_PREFIX: &str = "pod";

/// Whether an interface of the host leads to a pod.
pub(crate) fn is_pod_interface(name: &str) -> bool {
    let digits = name.strip_prefix(INTERFACE_PREFIX).unwrap_or_default();
    digits.len() == 12 && digits.chars().all(|c| c.is_ascii_hexdigit())
}

/// Address and interface of a pod.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// `namespace/name` of the pod, for readers of the file.
    pub(crate) name: String,
    #[serde(rename = "ip")]
    pub(crate) ips: PerFamily<IpAddr>,
    /// Name of the interface on the host.
    pub(crate) interface: String,
}

impl Lease {
    pub(crate) fn into_address(self, config: &Config) -> PodAddress {
        PodAddress {
            ip: self.ips.primary(),
            ips: self.ips,
            host_interface: self.interface,
            mtu: tunnel::pod_mtu(config),
        }
    }
}

/// Content of the address file, by pod uid.
#[derive(Default, Serialize, Deserialize)]
struct AddressFile {
    pods: BTreeMap<String, Lease>,
    #[serde(default)]
    pool: Pool,
}

/// All leases, and the pool of their addresses.
pub(crate) struct State {
    path: PathBuf,
    ranges: PerFamily<IpNet>,
    file: AddressFile,
}

impl State {
    /// Reads the address file. A missing file is empty.
    pub(crate) fn open(config: &Config) -> Result<Self, Error> {
        let dir = &config.state_dir;
        fs::create_dir_all(dir).map_err(Error::io("create directory", dir))?;
        let (path, ranges) = (dir.join("addresses.json"), config.usable_ranges()?);
        let mut state = Self { path, ranges, file: AddressFile::default() };
        state.reload()?;
        Ok(state)
    }

    /// Reads the changes of other processes: the agent and the CNI plugin share the file.
    pub(crate) fn reload(&mut self) -> Result<(), Error> {
        let path = &self.path;
        let file: AddressFile = match fs::read(path) {
            // Left by a power failure, after which no pod is running.
            Ok(bytes) if bytes.iter().all(|byte| *byte == 0) => return Ok(()),
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map_err(|error| Error::io("read", path)(error.into()))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(Error::io("read", path)(error)),
        };
        self.file = file;
        Ok(())
    }

    /// Excludes other processes, and reads their changes.
    fn lock_for_change(&mut self) -> Result<Flock<fs::File>, Error> {
        let dir = stdx::file::parent(&self.path);
        let lock = |file: fs::File| {
            Flock::lock(file, FlockArg::LockExclusive).map_err(|(_, errno)| errno.into())
        };
        let lock = fs::File::open(dir).and_then(lock).map_err(Error::io("lock", dir))?;
        self.reload()?;
        Ok(lock)
    }

    /// Returns the lease of a pod. Creates it if necessary.
    pub(crate) fn acquire(&mut self, uid: &str, name: &str) -> Result<Lease, Error> {
        let _lock = self.lock_for_change()?;
        if let Some(lease) = self.file.pods.get(uid) {
            return Ok(lease.clone());
        }
        let used = self.file.pods.values().flat_map(|lease| lease.ips.iter()).collect();
        let ips = self.file.pool.allocate(self.ranges, &used).map_err(Error::Exhausted)?;
        let lease =
            Lease { name: name.to_owned(), ips, interface: self.unused_interface_name(uid) };
        self.file.pods.insert(uid.to_owned(), lease.clone());
        if let Err(error) = self.save() {
            self.file.pods.remove(uid);
            return Err(error);
        }
        Ok(lease)
    }

    /// Releases a pod's address.
    pub(crate) fn release(&mut self, uid: &str) -> Result<(), Error> {
        let _lock = self.lock_for_change()?;
        let Some(lease) = self.file.pods.remove(uid) else { return Ok(()) };
        self.file.pool.release(lease.ips);
        self.save()
    }

    pub(crate) fn get(&self, uid: &str) -> Option<Lease> {
        self.file.pods.get(uid).cloned()
    }

    pub(crate) fn leases(&self) -> Vec<Lease> {
        self.file.pods.values().cloned().collect()
    }

    pub(crate) fn uids(&self) -> Vec<String> {
        self.file.pods.keys().cloned().collect()
    }

    pub(crate) fn interfaces(&self) -> HashSet<String> {
        self.file.pods.values().map(|lease| lease.interface.clone()).collect()
    }

    /// An unused interface name for a pod. Its 15 characters are the kernel's maximum.
    fn unused_interface_name(&self, uid: &str) -> String {
        let taken = self.interfaces();
        let mut hash = fnv1a(uid.as_bytes());
        loop {
            let name = format!("{INTERFACE_PREFIX}{:012x}", hash & 0xffff_ffff_ffff);
            if !taken.contains(&name) {
                return name;
            }
            hash = hash.wrapping_add(1);
        }
    }

    /// Replaces the file atomically and with `fsync`: otherwise it could be empty after a power
    /// failure.
    fn save(&self) -> Result<(), Error> {
        let bytes = serde_json::to_vec_pretty(&self.file).expect("strings and addresses");
        stdx::file::replace(&self.path, &bytes, 0o644).map_err(Error::io("write", &self.path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(dir: &std::path::Path, node_ip: &str) -> Config {
        let ranges = "10.1.0.0/24,fd01::/64";
        let config = serde_json::json!({
            "nodeName": "n", "nodeIp": node_ip, "podCidr": ranges, "clusterCidr": ranges, "stateDir": dir,
        });
        serde_json::from_value(config).unwrap()
    }

    #[test]
    fn pods_of_an_ipv4_file_keep_their_address_and_new_ones_get_the_families_of_the_node() {
        let dir = tempfile::tempdir().unwrap();
        let released =
            r#"{"pods": {"old": {"name": "a/b", "ip": "10.1.0.1", "interface": "pod0"}}}"#;
        fs::write(dir.path().join("addresses.json"), released).unwrap();
        let open = |node_ip| State::open(&config(dir.path(), node_ip)).unwrap();
        let acquire = |node_ip, uid| open(node_ip).acquire(uid, "a/b").unwrap().ips.to_string();
        assert_eq!(acquire("10.0.0.1,fd00::1", "old"), "10.1.0.1");
        assert_eq!(acquire("fd00::1,10.0.0.1", "new"), "fd01::1,10.1.0.2");
        open("10.0.0.1").release("new").unwrap();
        assert_eq!(acquire("10.0.0.1", "next"), "10.1.0.3", "the history outlives the process");
    }

    #[test]
    fn an_address_file_emptied_by_a_power_failure_counts_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        let config = config(dir.path(), "10.0.0.1");
        State::open(&config).unwrap();
        for content in [&b""[..], &[0; 512]] {
            fs::write(dir.path().join("addresses.json"), content).unwrap();
            assert!(State::open(&config).unwrap().uids().is_empty());
        }
        State::open(&config).unwrap().acquire("uid", "default/a").unwrap();
        assert_eq!(State::open(&config).unwrap().uids(), ["uid"]);
        fs::write(dir.path().join("addresses.json"), "{").unwrap();
        assert!(State::open(&config).is_err(), "a damaged file may contain addresses in use");
    }
}
