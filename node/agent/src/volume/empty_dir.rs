//! `emptyDir` volumes: on the node's disk, in memory, or in huge pages.
//!
//! A volume appears with its mode and group in one step, and is never changed again: the Pod may
//! have set others.

use super::{atomic_writer, mount};
use crate::error::{Error, Result};
use crate::pod::{qos, security_context, spec};
use crate::resource_list::integer_value;
use k8s_openapi::api::core::v1::{EmptyDirVolumeSource, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use std::collections::BTreeSet;
use std::path::Path;

/// Creates a volume unless it exists. `node_memory` is the allocatable memory in bytes.
pub(super) fn prepare(
    pod: &Pod,
    source: &EmptyDirVolumeSource,
    at: &Path,
    node_memory: i64,
) -> Result<()> {
    let group = security_context::fs_group(pod);
    let owner = group.map_or("mode=1777".into(), |group| format!("mode=3777,gid={group}"));
    match source.medium.as_deref().unwrap_or_default() {
        "" if at.exists() => Ok(()),
        "" => {
            // Names of volumes have no dots.
            let new = at.with_extension("new");
            atomic_writer::directory(&new, 0o777, group)?;
            std::fs::rename(&new, at).map_err(Error::io("create", at))
        }
        "Memory" => {
            let size = memory_size(pod, source, node_memory).map(|size| format!(",size={size}"));
            mount::tmpfs(at, Some(&format!("{owner}{}", size.unwrap_or_default())))
        }
        medium if medium == "HugePages" || medium.starts_with("HugePages-") => {
            let size = page_size(pod, medium).map_err(Error::Pod)?;
            mount::in_memory("hugetlbfs", at, &format!("{owner},pagesize={size}"))
        }
        medium => Err(Error::Pod(format!("unknown storage medium {medium:?}"))),
    }
}

/// The lowest of the limits of volume, Pod and node (upstream's `calculateEmptyDirMemorySize`).
fn memory_size(pod: &Pod, source: &EmptyDirVolumeSource, node_memory: i64) -> Option<i64> {
    let own = source.size_limit.as_ref().map_or(0, integer_value);
    let limits = [own, qos::pod_resources(pod).memory_bytes, node_memory];
    limits.into_iter().filter(|limit| *limit > 0).min()
}

/// Page size of a medium in bytes, which the Pod must request (upstream's `getPageSizeMountOption`).
fn page_size(pod: &Pod, medium: &str) -> Result<i64, String> {
    let bytes = |size: &str| integer_value(&Quantity(size.to_owned()));
    let containers = spec::containers(pod);
    let resources = containers.iter().filter_map(|(_, one)| one.resources.as_ref());
    let resources = resources.chain(pod.spec.as_ref().and_then(|spec| spec.resources.as_ref()));
    let names = resources.flat_map(|one| one.requests.iter().flat_map(|list| list.keys()));
    let sizes = names.filter_map(|name| name.strip_prefix("hugepages-")).map(bytes);
    let wanted = medium.strip_prefix("HugePages-").map(bytes);
    let sizes: BTreeSet<_> = sizes.filter(|size| wanted.is_none_or(|one| one == *size)).collect();
    match Vec::from_iter(sizes)[..] {
        [size] => Ok(size),
        [] => Err(format!(
            "medium {medium}: hugePages storage requested, but there is no resource request for \
             huge pages"
        )),
        _ => Err(format!(
            "medium: {medium} can't be used if container requests multiple huge page sizes"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    fn pod(limits: &Value) -> Pod {
        let container = json!({"name": "c", "resources": {"requests": limits, "limits": limits}});
        let spec = json!({"containers": [container], "securityContext": {"fsGroup": 7}});
        from_value(json!({"spec": spec})).unwrap()
    }

    #[test]
    fn mode_and_group_are_set_once_on_each_medium() {
        requirements::require!(Root);
        let dir = crate::testing::Dir::new("empty-dir");
        let pod = pod(&json!({"hugepages-2Mi": "2Mi"}));
        for (medium, mode) in [("", 0o2777), ("Memory", 0o3777), ("HugePages", 0o1777)] {
            let at = dir.path().join(format!("in{medium}"));
            let prepared = || {
                prepare(&pod, &from_value(json!({"medium": medium})).unwrap(), &at, 4096).unwrap();
                at.metadata().map(|meta| (meta.mode() & 0o7777, meta.gid())).unwrap()
            };
            assert_eq!(prepared(), (mode, 7), "{medium}");
            std::fs::set_permissions(&at, PermissionsExt::from_mode(0o700)).unwrap();
            assert_eq!(prepared(), (0o700, 7), "{medium}");
        }
    }

    #[test]
    fn a_volume_in_memory_has_the_lowest_limit() {
        for (own, of_pod, size) in [("1", "2", 1), ("3", "2", 2), ("0", "0", 9), ("99", "0", 9)] {
            let source = from_value(json!({"sizeLimit": own})).unwrap();
            assert_eq!(memory_size(&pod(&json!({"memory": of_pod})), &source, 9), Some(size));
        }
    }

    #[test]
    fn the_page_size_must_be_requested_and_unambiguous() {
        let both = pod(&json!({"hugepages-2Mi": "2Mi", "hugepages-1Gi": "1Gi"}));
        assert_eq!(page_size(&both, "HugePages-2048Ki"), Ok(2 << 20));
        assert!(page_size(&both, "HugePages").unwrap_err().contains("multiple"));
        assert!(page_size(&both, "HugePages-x").unwrap_err().contains("no resource request"));
    }
}
