//! Id ranges of Pods with `hostUsers: false`, as in the kubelet's `userns` package.
//!
//! A Pod's range is a file in its directory, so it survives restarts and is free once the directory is gone.

use crate::config::Config;
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use k8s_openapi::api::core::v1::Pod;
use runtime::IdRange;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;

const IDS_PER_POD: u32 = 1 << 16;
const FILE: &str = "userns";
/// All ids but the node's own, and the last block, which ends with the invalid id.
const DEFAULT_POOL: Range<u32> = IDS_PER_POD..u32::MAX - (IDS_PER_POD - 1);

pub(super) fn is_requested(pod: &Pod) -> bool {
    pod.spec.as_ref().and_then(|spec| spec.host_users) == Some(false)
}

/// Refuses a handler that might ignore the request. Pod Security lets a Pod with a user namespace run as root, which
/// without the namespace is root of the node.
pub(super) fn check_handler(ctx: &Ctx, handler: &str) -> Result<()> {
    if ctx.runtime.features().handlers.iter().any(|one| one.name == handler && one.user_namespaces)
    {
        return Ok(());
    }
    Err(Error::Pod(format!(
        "user namespaces are not supported by runtime handler {handler:?} (`hostUsers: false`)"
    )))
}

/// The range of a Pod, which is allocated at the first call.
pub(super) async fn ids(config: &Config, uid: &str) -> Result<IdRange> {
    let dir = config.pod_dir(uid);
    let allocated = tokio::task::spawn_blocking(move || {
        let [users, groups] =
            ["/etc/subuid", "/etc/subgid"].map(|path| fs::read_to_string(path).unwrap_or_default());
        allocate(&dir, pool(&users, &groups)?).map_err(Error::io("allocate user ids in", &dir))
    });
    allocated.await.map_err(|_| Error::Pod("the allocation of user ids panicked".into()))?
}

/// Ids for all Pods: the subordinate ids of the user `kubelet`, if it has any.
fn pool(subuid: &str, subgid: &str) -> Result<Range<u32>> {
    let [users, groups] = [subuid, subgid].map(|text| {
        text.lines().filter_map(|line| line.trim().strip_prefix("kubelet:")).collect::<Vec<_>>()
    });
    let parse = |line: &str| {
        let number = |text: &str| {
            text.parse().ok().filter(|id: &u32| *id > 0 && id.is_multiple_of(IDS_PER_POD))
        };
        let (first, length) = line.split_once(':')?;
        Some(number(first)?..number(first)?.saturating_add(number(length)?).min(DEFAULT_POOL.end))
    };
    let pool = match users.as_slice() {
        _ if users != groups => None,
        [] => Some(DEFAULT_POOL),
        [line] => parse(line),
        _ => None,
    };
    let rule = "one range for kubelet, whose start and length are positive multiples of 65536";
    pool.ok_or_else(|| Error::Pod(format!("/etc/subuid and /etc/subgid must have the same {rule}")))
}

fn allocate(pod_dir: &Path, pool: Range<u32>) -> io::Result<IdRange> {
    fs::create_dir_all(pod_dir)?;
    let pods = stdx::file::parent(pod_dir);
    let lock = File::open(pods)?;
    lock.lock()?;
    if let Some(ids) = read(pod_dir)? {
        return Ok(ids);
    }
    let mut used = Vec::new();
    for entry in fs::read_dir(pods)? {
        used.extend(read(&entry?.path())?.map(|ids| ids.first));
    }
    let first = pool.step_by(IDS_PER_POD as usize).find(|first| !used.contains(first));
    let first = first.ok_or_else(|| {
        io::Error::other("could not find an empty slot to allocate a user namespace")
    })?;
    let ids = IdRange { first, length: IDS_PER_POD };
    stdx::file::replace(&pod_dir.join(FILE), &serde_json::to_vec(&ids)?, 0o600)?;
    Ok(ids)
}

fn read(pod_dir: &Path) -> io::Result<Option<IdRange>> {
    let path = pod_dir.join(FILE);
    match fs::read(&path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        bytes => serde_json::from_slice(&bytes?)
            .map_err(|error| io::Error::other(format!("{}: {error}", path.display()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_keeps_its_range_until_its_directory_is_gone() {
        let dir = crate::testing::Dir::new("userns");
        let first =
            |pod| allocate(&dir.path().join(pod), 1 << 16..3 << 16).ok().map(|ids| ids.first >> 16);
        assert_eq!(["a", "b", "a", "c"].map(first), [Some(1), Some(2), Some(1), None]);
        fs::remove_dir_all(dir.path().join("a")).unwrap();
        assert_eq!(["b", "c"].map(first), [Some(2), Some(1)]);
    }

    #[test]
    fn subordinate_ids_of_the_user_kubelet_replace_the_default() {
        assert_eq!(pool("ann:100000:65536", "").unwrap(), DEFAULT_POOL);
        let line = "kubelet:131072:65536";
        assert_eq!(pool(line, line).unwrap(), 2 << 16..3 << 16);
        assert!(pool(line, "").is_err());
        for line in ["kubelet:0:65536", "kubelet:100000:65536", "kubelet:x"] {
            assert!(pool(line, line).is_err(), "{line}");
        }
    }
}
