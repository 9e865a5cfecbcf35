//! Version information.

use std::sync::LazyLock;

/// Commit that a release build was built from.
pub(crate) const COMMIT: &str = match option_env!("TRIREME_BUILT_FROM") {
    Some(commit) => commit,
    None => "unknown",
};

/// Version and commit of this program, and versions of the supported APIs.
pub(crate) fn text() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        let (own, etcd) = (env!("CARGO_PKG_VERSION"), store::VERSION);
        format!("{own} (commit {COMMIT}, Kubernetes {}, etcd {etcd})", api::KUBERNETES_VERSION)
    });
    &TEXT
}

/// Registers `kubernetes_build_info`, which every upstream component has.
pub(crate) fn register_metric() {
    let mut numbers = api::KUBERNETES_VERSION.trim_start_matches('v').split('.');
    let (major, minor) = numbers.next().zip(numbers.next()).unwrap_or_default();
    let labels = ["git_commit", "git_version", "major", "minor"];
    stdx::metrics::gauges(
        "kubernetes_build_info",
        "Version of the API and commit; the value is always 1.",
        &labels,
    )
    .with_label_values(&[COMMIT, api::KUBERNETES_VERSION, major, minor])
    .set(1);
}

#[cfg(test)]
mod tests {
    #[test]
    fn all_versions_are_printed() {
        let text = super::text();
        assert!(text.starts_with(env!("CARGO_PKG_VERSION")), "{text}");
        assert!(text.contains("Kubernetes v1.37.") && text.contains("etcd 3.7."), "{text}");
    }
}
