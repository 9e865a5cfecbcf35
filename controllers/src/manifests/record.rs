//! The ConfigMap of a file name: the copy that counts, its status, and the copy of each master.
//!
//! The copy that was changed last counts, whatever its modification time: a file restored from a
//! backup is applied. Times are compared only when a master shows its copy for the first time, so
//! that a new master with old files undoes nothing.

use super::directory::Version;
use client::{Client, Error};
use k8s_openapi::api::core::v1::ConfigMap;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

const NAMESPACE: &str = "kube-system";
/// Label with `Pending`, `Applied` or `Failed`.
const STATUS_LABEL: &str = "manifests.trireme.dev/status";
const APPLIED: &str = "Applied";
const MAX_ERROR_CHARS: usize = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Apply,
    /// This content is applied.
    Done,
    /// Another copy counts.
    Yield,
}

#[derive(Default)]
pub(super) struct Record {
    stored: ConfigMap,
    data: BTreeMap<String, String>,
}

/// Name of a file's ConfigMap and field manager.
pub(super) fn name(file: &str) -> String {
    format!("manifest-{}-{}", slug(file, 40), hex::encode(&Sha256::digest(file)[..4]))
}

fn slug(text: &str, length: usize) -> String {
    let plain =
        |char: char| if char.is_ascii_alphanumeric() { char.to_ascii_lowercase() } else { '-' };
    text.chars().take(length).map(plain).collect()
}

impl Record {
    pub(super) async fn load(client: &Client, file: &str) -> Result<Self, Error> {
        let mut stored: ConfigMap = client.find(NAMESPACE, &name(file)).await?.unwrap_or_default();
        (stored.metadata.namespace, stored.metadata.name) =
            (Some(NAMESPACE.into()), Some(name(file)));
        let mut record = Self { data: stored.data.clone().unwrap_or_default(), stored };
        record.set("file", file);
        Ok(record)
    }

    /// Writes the record if it has changed, and returns whether it has.
    pub(super) async fn save(&mut self, client: &Client) -> Result<bool, Error> {
        if self.stored.data.as_ref() == Some(&self.data) {
            return Ok(false);
        }
        let mut new = ConfigMap { data: Some(self.data.clone()), ..self.stored.clone() };
        new.metadata
            .labels
            .get_or_insert_default()
            .insert(STATUS_LABEL.into(), self.get("status").into());
        self.stored = if new.metadata.uid.is_some() {
            client.update(&new).await?
        } else {
            client.create(&new).await?
        };
        Ok(true)
    }

    pub(super) fn stored(&self) -> &ConfigMap {
        &self.stored
    }

    /// The master with the copy that counts.
    pub(super) fn master(&self) -> &str {
        self.get("master")
    }

    pub(super) fn error(&self) -> &str {
        self.get("error")
    }

    /// Notes the copy of a master, and decides what that master does with it.
    pub(super) fn observe(&mut self, master: &str, Version { digest, modified }: &Version) -> Step {
        let copy = format!("{digest} {modified}");
        let (is_equal, current) = (self.get("sha256") == digest, self.get("modified").parse().ok());
        let is_later = match self.data.insert(format!("copy.{}", slug(master, 240)), copy.clone()) {
            // Masters that share a directory apply a change once.
            Some(earlier) => earlier != copy && !(is_equal && current == Some(*modified)),
            None => !is_equal && current < Some(*modified),
        };
        if is_later {
            self.set("sha256", digest);
            self.set("modified", &modified.to_string());
            self.set("master", master);
            self.set("status", "Pending");
            self.set("error", "");
        } else if !is_equal {
            return Step::Yield;
        }
        if self.get("status") == APPLIED { Step::Done } else { Step::Apply }
    }

    pub(super) fn finish(&mut self, error: Option<&str>) {
        self.set("status", if error.is_some() { "Failed" } else { APPLIED });
        self.set(
            "error",
            &error.unwrap_or_default().chars().take(MAX_ERROR_CHARS).collect::<String>(),
        );
    }

    fn get(&self, key: &str) -> &str {
        self.data.get(key).map_or("", String::as_str)
    }

    fn set(&mut self, key: &str, value: &str) {
        self.data.insert(key.into(), value.into());
    }
}

#[cfg(test)]
mod tests {
    use super::Step::{Apply, Done, Yield};
    use super::*;

    #[test]
    fn the_copy_that_was_changed_last_counts() {
        let mut record = Record::default();
        for (master, digest, second, expected, case) in [
            ("a", "one", 10, Apply, "a new file"),
            ("a", "one", 10, Done, "a restart"),
            ("b", "one", 20, Done, "an equal copy"),
            ("c", "old", 5, Yield, "a new master with an old copy"),
            ("d", "two", 30, Apply, "a new master with a new copy"),
            ("a", "one", 10, Yield, "a restart with the earlier copy"),
            ("a", "old", 5, Apply, "a restored backup"),
            ("d", "two", 30, Yield, "a restart after that"),
            ("d", "two", 40, Apply, "touch"),
            ("b", "two", 40, Done, "a shared directory"),
        ] {
            let version = Version {
                digest: digest.into(),
                modified: jiff::Timestamp::from_second(second).unwrap(),
            };
            assert_eq!(record.observe(master, &version), expected, "{case}");
            assert_eq!(record.observe(master, &version), expected, "{case}, interrupted");
            record.finish(None);
        }
    }
}
