//! Follows the configuration in a file or in the cluster's ConfigMap, in leaders and standbys. An
//! invalid version is reported, and the last valid one stays in force, also after a restart.

use crate::configuration::Configuration;
use client::{Client, Informers, Patch, Selection, events};
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::{Value, json};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use stdx::{FailureLog, Shutdown};
use tokio::sync::{Notify, watch};

/// Namespace and name of the ConfigMap that configures the schedulers of all masters.
pub const CONFIG_MAP: (&str, &str) = ("kube-system", "trireme-scheduler");
const KEY: &str = "config.yaml";
/// Annotation of an invalid ConfigMap, which an older or upstream's API server has accepted.
const LAST_VALID: &str = "trireme.dev/last-valid";
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) enum Current {
    /// Not read yet.
    Unknown,
    /// The default profile.
    Missing,
    Valid(Configuration),
}

/// The configuration in force.
#[derive(Clone)]
pub struct Source(pub(crate) watch::Receiver<Current>);

impl Default for Source {
    /// The default profile, for ever.
    fn default() -> Self {
        Self(watch::channel(Current::Missing).1)
    }
}

impl Source {
    /// Follows a file. `copy` keeps its last valid version for the next start.
    pub fn file(path: PathBuf, copy: Option<PathBuf>, shutdown: &Shutdown) -> Self {
        Self::spawn(shutdown, |sender| follow_file(path, copy, sender))
    }

    /// Follows [`CONFIG_MAP`].
    pub fn cluster(informers: &Informers, instance: &str, shutdown: &Shutdown) -> Self {
        Self::spawn(shutdown, |sender| {
            follow_config_map(informers.clone(), instance.to_owned(), sender)
        })
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(
        shutdown: &Shutdown,
        follow: impl FnOnce(watch::Sender<Current>) -> F,
    ) -> Self {
        let (sender, receiver) = watch::channel(Current::Unknown);
        let (following, shutdown) = (Box::pin(follow(sender)), shutdown.clone());
        stdx::task::spawn("scheduler-configuration", async move {
            shutdown.guard(following).await.unwrap_or(())
        });
        Self(receiver)
    }
}

fn read(path: &Path) -> Result<String, String> {
    stdx::file::read_text(path).map_err(|error| error.to_string())
}

async fn follow_file(path: PathBuf, copy: Option<PathBuf>, sender: watch::Sender<Current>) {
    let mut log =
        FailureLog::new(format!("loading the scheduler configuration {}", path.display()));
    let mut applied = None;
    loop {
        let loaded = read(&path).and_then(|text| {
            if applied.as_ref() != Some(&text) {
                sender.send_replace(Current::Valid(Configuration::of_file(&text)?));
                if let Some(Err(error)) =
                    copy.as_ref().map(|copy| stdx::file::replace(copy, text.as_bytes(), 0o600))
                {
                    tracing::warn!(%error, "copy of the scheduler configuration not written");
                }
                applied = Some(text);
            }
            Ok(())
        });
        match loaded {
            Ok(()) => log.succeeded(),
            Err(error) => log.failed(error.replace('\n', "; ")),
        }
        if matches!(*sender.borrow(), Current::Unknown) {
            let kept =
                copy.as_ref().and_then(|copy| Configuration::of_file(&read(copy).ok()?).ok());
            sender.send_replace(kept.map_or(Current::Missing, Current::Valid));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn parse(text: Option<&str>) -> Result<Configuration, String> {
    Configuration::of_cluster(text.ok_or_else(|| format!("the key {KEY} is required"))?)
}

/// Validates [`CONFIG_MAP`], for an API server that refuses an invalid one. The error has a line for each field.
pub fn check_config_map(object: &Value) -> Result<(), String> {
    // kubectl puts a file in UTF-16 there.
    if object["binaryData"][KEY].is_string() {
        return Err(format!("{KEY} is in binaryData: save it as UTF-8"));
    }
    parse(object["data"][KEY].as_str()).map(drop)
}

/// The text of a ConfigMap, and the last valid one in its annotation.
fn texts(map: &ConfigMap) -> [Option<&str>; 2] {
    [(&map.data, KEY), (&map.metadata.annotations, LAST_VALID)]
        .map(|(all, key)| Some(all.as_ref()?.get(key)?.as_str()))
}

/// Reads the cluster's configuration once.
pub(crate) async fn read_config_map(
    client: &Client,
) -> Result<Option<Configuration>, client::Error> {
    let map = client.find::<ConfigMap>(CONFIG_MAP.0, CONFIG_MAP.1).await?;
    Ok(map.iter().flat_map(texts).find_map(|text| parse(text).ok()))
}

async fn follow_config_map(informers: Informers, instance: String, sender: watch::Sender<Current>) {
    let ((namespace, name), client) = (CONFIG_MAP, informers.client());
    let fields = format!("metadata.name={name}");
    let maps = informers.optional::<ConfigMap>(Selection {
        namespace: namespace.into(),
        fields,
        ..Selection::default()
    });
    let recorder = events::Recorder::new(client.clone(), "default-scheduler", &instance);
    let mut log = FailureLog::new("saving the last valid scheduler configuration");
    let changed = Arc::new(Notify::new());
    let notify = changed.clone();
    maps.on_event(move |_| notify.notify_one());
    maps.synced().await;
    let (mut valid, mut reported): (Option<String>, Option<String>) = (None, None);
    loop {
        let map = maps.get(namespace, name);
        let [text, kept] = map.as_deref().map(texts).unwrap_or_default();
        let error =
            map.as_ref().and_then(|_| parse(text).err()).map(|error| error.replace('\n', "; "));
        // The annotation comes first, so that all masters agree.
        let chosen = if error.is_some() {
            kept.filter(|_| parse(kept).is_ok()).or(valid.as_deref())
        } else {
            text
        };
        if chosen != valid.as_deref() || matches!(*sender.borrow(), Current::Unknown) {
            sender.send_replace(parse(chosen).map_or(Current::Missing, Current::Valid));
            valid = chosen.map(str::to_owned);
        }
        if let Some((map, error)) = map.as_ref().zip(error.as_ref()).filter(|_| error != reported) {
            tracing::error!(error, "scheduler configuration refused; the last valid one stays");
            recorder.about(
                &**map,
                events::Type::Warning,
                "InvalidConfiguration",
                error,
                "Configuring",
            );
        }
        reported = error;
        let wanted = reported.as_ref().and(valid.as_deref());
        if let Some(map) = map.as_ref().filter(|_| wanted != kept) {
            let version = &map.metadata.resource_version;
            let metadata = json!({"resourceVersion": version, "annotations": {LAST_VALID: wanted}});
            let patch = Patch::Merge(json!({"metadata": metadata}));
            match client.patch::<ConfigMap>(namespace, name, patch).await {
                Err(error) if !error.is_conflict() => log.failed(stdx::chain(&error)),
                _ => log.succeeded(),
            }
            // Masters of two releases may disagree about the validity, and write in turns.
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        changed.notified().await;
    }
}
