//! Addresses and interfaces of pods, stored in a file that a restarted agent reads.

use crate::{Config, Error, PodAddress, ipam::Pool};
use ipnet::Ipv4Net;
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashSet},
    fs, io,
    net::Ipv4Addr,
    path::PathBuf,
};

/// Name prefix of pod interfaces.
pub(crate) const INTERFACE_PREFIX: &str = "pod";

/// Address and interface of a pod.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// `namespace/name` of the pod, for readers of the file.
    pub(crate) name: String,
    pub(crate) ip: Ipv4Addr,
    /// Name of the interface on the host.
    pub(crate) interface: String,
}

impl Lease {
    pub(crate) fn into_address(self, config: &Config) -> PodAddress {
        PodAddress { ip: self.ip, host_interface: self.interface, mtu: config.mtu }
    }
}

/// Content of the address file, by pod uid.
#[derive(Default, Serialize, Deserialize)]
struct AddressFile {
    pods: BTreeMap<String, Lease>,
}

/// All leases, and the pool of their addresses.
pub(crate) struct State {
    path: PathBuf,
    range: Ipv4Net,
    pool: Pool,
    file: AddressFile,
}

impl State {
    /// Reads the address file. A missing file is empty.
    pub(crate) fn open(config: &Config) -> Result<Self, Error> {
        let dir = &config.state_dir;
        fs::create_dir_all(dir).map_err(Error::io("create directory", dir))?;
        let (path, range) = (dir.join("addresses.json"), config.pod_cidr);
        let mut state = Self { path, range, pool: Pool::new(range), file: AddressFile::default() };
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
        self.file.pods.values().for_each(|lease| self.pool.release(lease.ip));
        file.pods.values().for_each(|lease| self.pool.mark(lease.ip));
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
        let ip = self.pool.allocate().ok_or(Error::Exhausted(self.range))?;
        let lease = Lease { name: name.to_owned(), ip, interface: self.unused_interface_name(uid) };
        self.file.pods.insert(uid.to_owned(), lease.clone());
        if let Err(error) = self.save() {
            self.file.pods.remove(uid);
            self.pool.release(ip);
            return Err(error);
        }
        Ok(lease)
    }

    /// Releases a pod's address.
    pub(crate) fn release(&mut self, uid: &str) -> Result<(), Error> {
        let _lock = self.lock_for_change()?;
        let Some(lease) = self.file.pods.remove(uid) else { return Ok(()) };
        self.pool.release(lease.ip);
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

/// FNV-1a hash, which is stable across releases.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_file_emptied_by_a_power_failure_counts_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        let config = Config {
            node_name: "n".into(),
            node_ip: Ipv4Addr::new(10, 0, 0, 1),
            pod_cidr: "10.1.0.0/24".parse().unwrap(),
            cluster_cidr: "10.1.0.0/16".parse().unwrap(),
            service_cidr: None,
            state_dir: dir.path().to_owned(),
            mtu: None,
        };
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
