//! Security contexts of containers, whose fields override those of the Pod's.

use super::spec;
use crate::config::Config;
use crate::error::{Error, Result};
use k8s_openapi::api::core::v1::{AppArmorProfile, Container, Pod, SeccompProfile, VolumeMount};
use runtime::{AppArmor, RunAs, Seccomp, SecurityContext};
use std::path::{Component, Path};
use std::sync::LazyLock;

/// Prefix of the annotation with a container's AppArmor profile.
const APPARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";
/// Whether the kernel has `mount_setattr`, which came with Linux 5.12.
static HAS_RECURSIVE_READ_ONLY: LazyLock<bool> =
    LazyLock::new(|| runtime::oci::is_kernel_at_least([5, 12]));

/// Converts a user or group id, which the API server has validated.
fn id_from(value: i64) -> Option<u32> {
    u32::try_from(value).ok()
}

/// The runtime's security context of a container, without its profiles.
pub(crate) fn of_container(pod: &Pod, container: &Container) -> SecurityContext {
    let pod_level = pod.spec.as_ref().and_then(|spec| spec.security_context.as_ref());
    let own = container.security_context.as_ref();
    let uid = own
        .and_then(|own| own.run_as_user)
        .or(pod_level.and_then(|pod_level| pod_level.run_as_user));
    let gid = own
        .and_then(|own| own.run_as_group)
        .or(pod_level.and_then(|pod_level| pod_level.run_as_group));
    let non_root = own.and_then(|own| own.run_as_non_root);
    let non_root =
        non_root.or(pod_level.and_then(|pod_level| pod_level.run_as_non_root)).unwrap_or(false);
    let mut groups: Vec<u32> = pod_level
        .and_then(|pod_level| pod_level.supplemental_groups.as_ref())
        .into_iter()
        .flatten()
        .filter_map(|group| id_from(*group))
        .collect();
    groups.extend(fs_group(pod));
    let privileged = own.and_then(|own| own.privileged).unwrap_or(false);
    let escalation = own.and_then(|own| own.allow_privilege_escalation);
    let capabilities = own.and_then(|own| own.capabilities.as_ref());
    let list = |names: Option<&Vec<String>>| names.cloned().unwrap_or_default();
    let policy = pod_level.and_then(|pod_level| pod_level.supplemental_groups_policy.as_deref());
    let strict_groups = policy == Some("Strict");
    let (uid, gid) = (uid.and_then(id_from), gid.and_then(id_from));
    SecurityContext {
        run_as: RunAs { uid, gid, groups, non_root, strict_groups },
        privileged,
        read_only_root: own.and_then(|own| own.read_only_root_filesystem).unwrap_or(false),
        no_new_privileges: escalation == Some(false),
        add_capabilities: list(capabilities.and_then(|all| all.add.as_ref())),
        drop_capabilities: list(capabilities.and_then(|all| all.drop.as_ref())),
        unmasked_proc: own.and_then(|own| own.proc_mount.as_deref()) == Some("Unmasked"),
        ..SecurityContext::default()
    }
}

/// The complete security context of a container. Fails if a setting can't be applied.
pub(crate) fn with_profiles(
    config: &Config,
    pod: &Pod,
    container: &Container,
) -> Result<SecurityContext> {
    let own = container.security_context.iter().flat_map(|own| [own.run_as_user, own.run_as_group]);
    let pod_level = pod.spec.iter().flat_map(|spec| &spec.security_context);
    let ids = own.chain(pod_level.flat_map(|all| [all.run_as_user, all.run_as_group]));
    // A static Pod would run with the image's ids instead.
    if let Some(id) = ids.flatten().find(|id| id_from(*id).is_none()) {
        return Err(Error::Pod(format!("{id} is not a valid user or group id")));
    }
    let is_enforcing = || std::fs::read("/sys/fs/selinux/enforce").is_ok_and(|mode| mode == b"1");
    // As upstream, the options mean nothing on a host without SELinux.
    if is_confined_by_selinux(pod, container) && is_enforcing() {
        return Err(Error::Pod(
            "seLinuxOptions are not supported: this node sets no labels".into(),
        ));
    }
    let (seccomp, apparmor) = (seccomp(config, pod, container)?, apparmor(pod, container)?);
    Ok(SecurityContext { seccomp, apparmor, ..of_container(pod, container) })
}

/// Whether a container asks for an SELinux label other than that of privileged ones.
fn is_confined_by_selinux(pod: &Pod, container: &Container) -> bool {
    let own = container.security_context.as_ref().and_then(|own| own.se_linux_options.as_ref());
    let pod_level = || pod.spec.as_ref()?.security_context.as_ref()?.se_linux_options.as_ref();
    let Some(options) = own.or_else(pod_level) else { return false };
    let parts = [&options.user, &options.role, &options.type_, &options.level];
    parts.into_iter().flatten().any(|part| !part.is_empty())
        && options.type_.as_deref() != Some("spc_t")
        && !of_container(pod, container).privileged
}

/// The AppArmor profile of a container: its own, its annotation, or the Pod's, in the order of
/// upstream's `apparmor.GetProfile`.
pub(crate) fn apparmor(pod: &Pod, container: &Container) -> Result<AppArmor> {
    let as_annotation = |profile: &AppArmorProfile| match profile.type_.as_str() {
        "Unconfined" => "unconfined".to_owned(),
        "RuntimeDefault" => "runtime/default".to_owned(),
        "Localhost" => format!("localhost/{}", profile.localhost_profile.as_deref().unwrap_or("")),
        other => other.to_owned(),
    };
    let own = container.security_context.as_ref().and_then(|own| own.app_armor_profile.as_ref());
    let annotation = spec::annotation(pod, &format!("{APPARMOR_ANNOTATION}{}", container.name));
    let annotation = annotation.filter(|text| !text.is_empty()).map(str::to_owned);
    let pod_level = || pod.spec.as_ref()?.security_context.as_ref()?.app_armor_profile.as_ref();
    let profile = own.map(as_annotation).or(annotation).or_else(|| pod_level().map(as_annotation));
    let Some(profile) = profile else { return Ok(runtime::apparmor::implicit_profile()) };
    match profile.as_str() {
        "unconfined" => Ok(AppArmor::Unconfined),
        "runtime/default" => Ok(AppArmor::RuntimeDefault),
        text => {
            let name = text.strip_prefix("localhost/").filter(|name| !name.trim().is_empty());
            let invalid =
                || Error::Pod(format!("Cannot enforce AppArmor: invalid profile {text:?}"));
            Ok(AppArmor::Localhost(name.ok_or_else(invalid)?.to_owned()))
        }
    }
}

/// Whether the mounts below a volume are read-only too, as the kubelet's `resolveRecursiveReadOnly`.
pub(crate) fn is_recursive_read_only(mount: &VolumeMount) -> Result<bool> {
    let propagates = !matches!(mount.mount_propagation.as_deref(), None | Some("None"));
    let problem = match mount.recursive_read_only.as_deref() {
        None | Some("Disabled") => return Ok(false),
        _ if mount.read_only != Some(true) => "read-only",
        _ if propagates => "compatible with mount propagation",
        Some("IfPossible") => return Ok(*HAS_RECURSIVE_READ_ONLY),
        Some("Enabled") if *HAS_RECURSIVE_READ_ONLY => return Ok(true),
        Some(_) => "supported by the runtime",
    };
    let request = format!("volume {:?} requested recursive read-only mode", mount.name);
    Err(Error::Pod(format!("{request}, but it is not {problem}")))
}

/// Reads the seccomp profile of a container.
fn seccomp(config: &Config, pod: &Pod, container: &Container) -> Result<Seccomp> {
    let pod_level = pod.spec.as_ref().and_then(|spec| spec.security_context.as_ref());
    let pod_level = pod_level.and_then(|pod_level| pod_level.seccomp_profile.as_ref());
    let own = container.security_context.as_ref();
    let own = own.and_then(|own| own.seccomp_profile.as_ref());
    let Some(SeccompProfile { type_, localhost_profile }) = own.or(pod_level) else {
        return Ok(if config.seccomp_default {
            Seccomp::RuntimeDefault
        } else {
            Seccomp::Unconfined
        });
    };
    // No API server has validated a static Pod.
    let descends = |name: &str| {
        Path::new(name)
            .components()
            .all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
    };
    match (type_.as_str(), localhost_profile) {
        ("Unconfined", _) => Ok(Seccomp::Unconfined),
        ("RuntimeDefault", _) => Ok(Seccomp::RuntimeDefault),
        ("Localhost", Some(name)) if descends(name) => {
            // Releases up to 0.2 read profiles from the agent's own directory.
            let [path, old] =
                [&config.kubelet_dir, &config.data_dir].map(|dir| dir.join("seccomp").join(name));
            read_profile(if !path.exists() && old.exists() { &old } else { &path })
        }
        ("Localhost", _) => {
            Err(Error::Pod("seccomp localhostProfile must be a descending path".into()))
        }
        _ => Err(Error::Pod(format!("unknown seccomp profile type {type_:?}"))),
    }
}

fn read_profile(path: &Path) -> Result<Seccomp> {
    let text = stdx::file::read_text(path).map_err(Error::io("load seccomp profile", path))?;
    let reason = match serde_json::from_str::<serde_json::Value>(&text) {
        // runc would run the container without a filter.
        Ok(profile) if profile["defaultAction"].as_str().is_none_or(str::is_empty) => {
            "it has no defaultAction".to_owned()
        }
        Ok(profile) => return Ok(Seccomp::Profile(profile)),
        Err(error) => error.to_string(),
    };
    Err(Error::Pod(format!("cannot load seccomp profile \"{}\": {reason}", path.display())))
}

/// Checks `runAsNonRoot`. `image_user` is the `USER` of the image; the error is the message for the
/// status.
pub(crate) fn verify_non_root(
    pod: &Pod,
    container: &Container,
    image_user: &str,
) -> std::result::Result<(), String> {
    let run_as = of_container(pod, container).run_as;
    if !run_as.non_root {
        return Ok(());
    }
    let spec::PodId { namespace, name, uid } = spec::id(pod);
    let context = format!("(pod: \"{name}_{namespace}({uid})\", container: {})", container.name);
    let user = image_user.split(':').next().unwrap_or_default();
    match (run_as.uid, user.parse::<u32>()) {
        (Some(0), _) => Err(format!("container's runAsUser breaks non-root policy {context}")),
        (Some(_), _) => Ok(()),
        (None, Ok(0)) => {
            Err(format!("container has runAsNonRoot and image will run as root {context}"))
        }
        (None, Ok(_)) => Ok(()),
        (None, Err(_)) if user.is_empty() => {
            Err(format!("container has runAsNonRoot and image will run as root {context}"))
        }
        (None, Err(_)) => Err(format!(
            "container has runAsNonRoot and image has non-numeric user ({user}), cannot verify \
             user is non-root {context}"
        )),
    }
}

/// `fsGroup`, the group that owns the files of the Pod's volumes.
pub(crate) fn fs_group(pod: &Pod) -> Option<u32> {
    pod.spec.as_ref()?.security_context.as_ref()?.fs_group.and_then(id_from)
}

/// `runAsUser`, if it is the same for all containers of a Pod.
pub(crate) fn common_user(pod: &Pod) -> Option<u32> {
    let mut users = spec::containers(pod).into_iter();
    let first = of_container(pod, &users.next()?.1).run_as.uid?;
    users.all(|(_, one)| of_container(pod, &one).run_as.uid == Some(first)).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_containers_context_overrides_the_pods() {
        let pod: Pod = serde_json::from_value(json!({
            "spec": {
                "securityContext": {"runAsUser": 1000, "runAsGroup": 2000, "fsGroup": 3000,
                    "supplementalGroups": [4000], "runAsNonRoot": true},
                "containers": [{"name": "c", "securityContext": {
                    "runAsUser": 1001, "allowPrivilegeEscalation": false,
                    "capabilities": {"add": ["NET_ADMIN"], "drop": ["ALL"]},
                }}],
            },
        }))
        .unwrap();
        let context = of_container(&pod, &pod.spec.as_ref().unwrap().containers[0]);
        let groups = vec![4000, 3000];
        let (uid, gid) = (Some(1001), Some(2000));
        let run_as = RunAs { uid, gid, groups, non_root: true, strict_groups: false };
        assert_eq!(context.run_as, run_as);
        assert!(context.no_new_privileges && !context.privileged);
        assert_eq!(context.add_capabilities, ["NET_ADMIN"]);
        assert_eq!((fs_group(&pod), common_user(&pod)), (Some(3000), Some(1001)));
    }

    #[test]
    fn run_as_non_root_refuses_images_that_may_run_as_root() {
        let verify = |user: serde_json::Value, image: &str| {
            let pod: Pod = serde_json::from_value(json!({
                "metadata": {"name": "p", "namespace": "n", "uid": "u"},
                "spec": {"securityContext": {"runAsNonRoot": true, "runAsUser": user},
                    "containers": [{"name": "c"}]},
            }))
            .unwrap();
            verify_non_root(&pod, &pod.spec.as_ref().unwrap().containers[0], image)
        };
        let none = serde_json::Value::Null;
        let text = verify(none.clone(), "").unwrap_err();
        let expected = "container has runAsNonRoot and image will run as root \
                      (pod: \"p_n(u)\", container: c)";
        assert_eq!(text, expected);
        assert!(verify(none.clone(), "web").unwrap_err().contains("non-numeric user (web)"));
        assert!(verify(json!(0), "1").unwrap_err().contains("breaks non-root policy"));
        assert!(verify(none, "1000:1000").is_ok() && verify(json!(7), "").is_ok());
    }

    /// A Pod and its container, with their security contexts and the container's AppArmor annotation.
    fn pod_with(
        pod_level: &serde_json::Value,
        annotation: &str,
        own: &serde_json::Value,
    ) -> (Pod, Container) {
        let annotations = json!({format!("{APPARMOR_ANNOTATION}c"): annotation});
        let container = json!({"name": "c", "securityContext": own});
        let pod = json!({"metadata": {"annotations": annotations},
        "spec": {"securityContext": pod_level, "containers": [container]}});
        serde_json::from_value(json!([pod, container])).unwrap()
    }

    #[test]
    fn the_apparmor_annotation_ranks_between_the_profiles_of_container_and_pod() {
        let of_type = |type_: &str| json!({"appArmorProfile": {"type": type_}});
        for (annotation, own, expected) in [
            ("", json!({}), Some(AppArmor::RuntimeDefault)),
            ("localhost/web", json!({}), Some(AppArmor::Localhost("web".into()))),
            ("localhost/web", of_type("Unconfined"), Some(AppArmor::Unconfined)),
            ("web", json!({}), None),
            ("", of_type("Localhost"), None),
        ] {
            let (pod, container) = pod_with(&of_type("RuntimeDefault"), annotation, &own);
            assert_eq!(apparmor(&pod, &container).ok(), expected, "{annotation} {own}");
        }
    }

    #[test]
    fn selinux_options_confine_unless_they_are_empty_or_privileged() {
        for (own, expected) in [
            (json!({}), true),
            (json!({"seLinuxOptions": {}}), false),
            (json!({"seLinuxOptions": {"type": "spc_t"}}), false),
            (json!({"privileged": true}), false),
        ] {
            let (pod, container) =
                pod_with(&json!({"seLinuxOptions": {"level": "s0:c1"}}), "", &own);
            assert_eq!(is_confined_by_selinux(&pod, &container), expected, "{own}");
        }
    }

    #[test]
    fn an_unusable_seccomp_profile_is_an_error() {
        let dir = crate::testing::Dir::new("seccomp");
        let config = Config::new("n", "127.0.0.1".parse().unwrap(), dir.path());
        stdx::file::replace_unsynced(&config.data_dir.join("seccomp/empty"), b"{}", 0o600).unwrap();
        for (type_, name, expected) in [
            ("runtimeDefault", None, "unknown seccomp profile type"),
            ("Localhost", None, "descending path"),
            ("Localhost", Some("../a"), "descending path"),
            ("Localhost", Some("empty"), "no defaultAction"),
        ] {
            let own = json!({"seccompProfile": {"type": type_, "localhostProfile": name}});
            let (pod, container) = pod_with(&json!({}), "", &own);
            let error = with_profiles(&config, &pod, &container).unwrap_err().text();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn seccomp_profiles_come_from_the_kubelets_directory_or_the_default_of_the_node() {
        let dir = crate::testing::Dir::new("seccomp-default");
        let mut config = Config::new("n", "127.0.0.1".parse().unwrap(), dir.path());
        config.seccomp_default = true;
        let profile = json!({"defaultAction": "SCMP_ACT_LOG"});
        let path = config.kubelet_dir.join("seccomp/a/log.json");
        stdx::file::replace_unsynced(&path, profile.to_string().as_bytes(), 0o600).unwrap();
        for (own, expected) in [
            (json!(null), Seccomp::RuntimeDefault),
            (json!({"type": "Unconfined"}), Seccomp::Unconfined),
            (
                json!({"type": "Localhost", "localhostProfile": "a/log.json"}),
                Seccomp::Profile(profile),
            ),
        ] {
            let (pod, container) = pod_with(&json!({}), "", &json!({"seccompProfile": own}));
            assert_eq!(seccomp(&config, &pod, &container).unwrap(), expected);
        }
    }

    #[test]
    fn a_user_id_out_of_range_is_an_error() {
        let config = Config::new("n", "127.0.0.1".parse().unwrap(), Path::new("unused"));
        let (pod, container) = pod_with(&json!({"runAsUser": -1}), "", &json!({}));
        assert!(with_profiles(&config, &pod, &container).is_err());
    }
}
