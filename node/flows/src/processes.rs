//! Finds the processes that hold sockets, in `/proc` and cgroups. It reads their names, never their arguments.

use crate::node::{Container, Pod};
use flows_api::report::Owner;
use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const CGROUP_ROOT: &str = "/sys/fs/cgroup";
/// Limit of the cost of one scan.
const MAX_COST: i64 = 50_000;
/// Cost of reading a file or directory.
const OPEN_COST: i64 = 5;

#[derive(Default)]
pub(crate) struct Scan {
    /// Owners by the inode of a socket. Of several holders, the first that is scanned wins.
    pub(crate) owners: HashMap<u32, Arc<Owner>>,
    /// Work done, in links read.
    pub(crate) cost: i64,
}

impl Scan {
    pub(crate) fn pod(&mut self, pod: &Pod) {
        for container in &pod.containers {
            let owner = Owner {
                pod: Some(pod.name.clone()),
                container: Some(container.name.clone()),
                process: None,
            };
            self.pids(container).into_iter().for_each(|pid| self.process(pid, &owner));
        }
    }

    /// Scans the processes in the network namespace of this thread. Nodes of a dev cluster see each other's too.
    pub(crate) fn host(&mut self) {
        let Ok(own) = fs::read_link("/proc/thread-self/ns/net") else { return };
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let mut pids: Vec<i32> =
            entries.filter_map(|one| one.file_name().to_str()?.parse().ok()).collect();
        // systemd keeps the sockets that it passes to services.
        pids.sort_unstable_by_key(|pid| (*pid == 1, *pid));
        for pid in pids {
            self.cost += 2;
            if fs::read_link(format!("/proc/{pid}/ns/net")).is_ok_and(|netns| netns == own) {
                self.process(pid, &Owner::default());
            }
        }
    }

    fn pids(&mut self, container: &Container) -> Vec<i32> {
        let groups = fs::read_to_string(format!("/proc/{}/cgroup", container.pid));
        let mut dirs = Vec::from_iter(cgroup_dir(&groups.unwrap_or_default(), &container.id));
        let mut pids = vec![container.pid];
        while let Some(dir) = dirs.pop().filter(|_| self.cost < MAX_COST) {
            self.cost += 4 * OPEN_COST;
            let listed = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
            let listed = listed.lines().filter_map(|line| line.parse::<i32>().ok());
            pids.extend(listed.filter(|pid| *pid != container.pid));
            let entries = fs::read_dir(dir).into_iter().flatten().flatten();
            let children = entries.filter(|one| one.file_type().is_ok_and(|kind| kind.is_dir()));
            dirs.extend(children.map(|one| one.path()));
        }
        pids
    }

    fn process(&mut self, pid: i32, place: &Owner) {
        let Ok(allowance) = usize::try_from(MAX_COST - self.cost) else { return };
        self.cost += 2 * OPEN_COST;
        let Ok(name) = fs::read(format!("/proc/{pid}/comm")) else { return };
        let process = Some(String::from_utf8_lossy(&name).trim_end_matches('\n').to_owned());
        let owner = Arc::new(Owner { process, ..place.clone() });
        for file in
            fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().take(allowance)
        {
            self.cost += 1;
            if let Some(inode) = socket_inode(&file.path()) {
                self.owners.entry(inode).or_insert_with(|| owner.clone());
            }
        }
    }
}

fn socket_inode(link: &Path) -> Option<u32> {
    fs::read_link(link).ok()?.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

/// Directory of a container's cgroup, from `/proc/PID/cgroup` of a process in or below it.
fn cgroup_dir(groups: &str, id: &str) -> Option<PathBuf> {
    let of = |controller: &str| {
        let path = groups.lines().find_map(|line| {
            line.split_once(':')?.1.strip_prefix(controller)?.strip_prefix(":/")
        })?;
        let depth = path.split('/').position(|name| name.contains(id))?;
        Some([CGROUP_ROOT, controller].into_iter().chain(path.split('/').take(depth + 1)).collect())
    };
    of("pids").or_else(|| of(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_has_the_cgroup_with_its_id_in_both_versions() {
        for (groups, expected) in [
            ("9:cpu:/x\n8:pids:/node/pod1/abc\n0::/node/pod1/abc", Some("pids/node/pod1/abc")),
            ("0::/pod1.slice/docker-abc.scope/init.scope", Some("pod1.slice/docker-abc.scope")),
            ("0::/pod1.slice/crio-abc.scope/container", Some("pod1.slice/crio-abc.scope")),
            ("0::/system.slice/ssh.service", None),
        ] {
            assert_eq!(
                cgroup_dir(groups, "abc"),
                expected.map(|path| Path::new(CGROUP_ROOT).join(path))
            );
        }
    }
}
