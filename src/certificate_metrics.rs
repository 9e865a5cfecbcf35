//! Metrics of the certificates on a machine. They are read from the files, which other processes renew too.

use jiff::Timestamp;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;
use stdx::Shutdown;
use stdx::metrics::{IntCounter, IntGauge, IntGaugeVec, counter, gauge, gauges};
use stdx::pki::Certificate;

const READ_INTERVAL: Duration = Duration::from_secs(30);

static EXPIRATION: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let help = "End of the validity of the first certificate in a file, in Unix seconds.";
    gauges("trireme_certificate_expiration_timestamp_seconds", help, &["file", "authority"])
});
static CLIENT_TTL: LazyLock<IntGauge> = LazyLock::new(|| {
    gauge(
        "kubelet_certificate_manager_client_ttl_seconds",
        "Remaining lifetime of the agent's client certificate.",
    )
});
static SERVER_TTL: LazyLock<IntGauge> = LazyLock::new(|| {
    gauge(
        "kubelet_certificate_manager_server_ttl_seconds",
        "Remaining lifetime of the agent's serving certificate.",
    )
});
pub(crate) static CLIENT_RENEWAL_ERRORS: LazyLock<IntCounter> = LazyLock::new(|| {
    counter(
        "kubelet_certificate_manager_client_expiration_renew_errors",
        "Failed renewals of the client certificate.",
    )
});
pub(crate) static SERVER_RENEWAL_ERRORS: LazyLock<IntCounter> = LazyLock::new(|| {
    counter("kubelet_server_expiration_renew_errors", "Failed renewals of the serving certificate.")
});

/// Reports the certificates of a master until shutdown: those in its directory, in the kubeconfigs beside it, and the
/// serving certificates, which may be elsewhere.
pub(crate) fn report_master(cert_dir: &Path, api: &server::Config, shutdown: &Shutdown) {
    let serving = api.sni_certificates.iter().map(|one| &one.cert).chain([&api.tls.cert]);
    let serving: Vec<PathBuf> = serving.cloned().collect();
    let dirs = [
        (cert_dir.to_owned(), "crt"),
        (cert_dir.join("etcd"), "crt"),
        (stdx::file::parent(cert_dir).to_owned(), "conf"),
    ];
    let mut reported = BTreeMap::<[String; 2], i64>::new();
    repeat(shutdown.clone(), move || {
        let mut files = serving.clone();
        for (dir, ending) in &dirs {
            let paths =
                std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
            files.extend(
                paths.filter(|path| path.extension().is_some_and(|found| found == *ending)),
            );
        }
        let found = files.iter().filter_map(|path| {
            let one = read(path)?;
            Some((
                [path.display().to_string(), one.is_authority.to_string()],
                one.not_after.as_second(),
            ))
        });
        let earlier = std::mem::replace(&mut reported, found.collect());
        for gone in earlier.keys().filter(|labels| !reported.contains_key(*labels)) {
            let _ = EXPIRATION.remove_label_values(gone);
        }
        for (labels, end) in &reported {
            EXPIRATION.with_label_values(labels).set(*end);
        }
    });
}

/// Reports the certificates of an agent until shutdown.
pub(crate) fn report_node(kubeconfig: PathBuf, serving: PathBuf, shutdown: &Shutdown) {
    LazyLock::force(&CLIENT_RENEWAL_ERRORS);
    LazyLock::force(&SERVER_RENEWAL_ERRORS);
    repeat(shutdown.clone(), move || {
        for (path, ttl) in [(&kubeconfig, &CLIENT_TTL), (&serving, &SERVER_TTL)] {
            if let Some(certificate) = read(path) {
                ttl.set(certificate.not_after.as_second() - Timestamp::now().as_second());
            }
        }
    });
}

fn repeat(shutdown: Shutdown, mut update: impl FnMut() + Send + 'static) {
    stdx::task::spawn("certificate-metrics", async move {
        while !shutdown.is_triggered() {
            update();
            shutdown.guard(tokio::time::sleep(READ_INTERVAL)).await;
        }
    });
}

/// First certificate of a PEM file, or the client certificate of a kubeconfig.
fn read(path: &Path) -> Option<Certificate> {
    Certificate::from_pem(&std::fs::read(path).ok()?).ok().or_else(|| {
        let (pem, _) = client::kubeconfig::load(path).ok()?.tls.identity_pem().ok()??;
        Certificate::from_pem(&pem).ok()
    })
}
