//! KubeSchedulerConfiguration: decoding, defaults and validation, as in upstream's
//! `pkg/scheduler/apis/config`.

use crate::{
    extender,
    framework::Args,
    profiles::{self, Profiles},
};
use api::codec::{self, ContentType};
use api::status::FieldError;
use client::election;
use serde::Deserialize;
use serde_json::Value;
use std::{path::PathBuf, sync::Arc, time::Duration};
use stdx::backoff::Backoff;

const API_VERSION: &str = "kubescheduler.config.k8s.io/v1";
const KIND: &str = "KubeSchedulerConfiguration";
const MAX_BYTES: usize = 100 << 10;
const MAX_PROFILES: usize = 100;
/// Fields that tune upstream's process, and have no effect here.
const IGNORED: [&str; 6] = [
    "/enableProfiling",
    "/enableContentionProfiling",
    "/delayCacheUntilActive",
    "/clientConnection/acceptContentTypes",
    "/clientConnection/contentType",
    "/clientConnection/qps",
];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Document {
    api_version: String,
    kind: String,
    parallelism: Option<i32>,
    leader_election: LeaderElection,
    client_connection: ClientConnection,
    percentage_of_nodes_to_score: Option<i32>,
    pod_initial_backoff_seconds: Option<i32>,
    pod_max_backoff_seconds: Option<i32>,
    profiles: Vec<profiles::Settings>,
    extenders: Vec<extender::Settings>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LeaderElection {
    leader_elect: Option<bool>,
    lease_duration: String,
    renew_deadline: String,
    retry_period: String,
    resource_lock: String,
    resource_name: String,
    resource_namespace: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ClientConnection {
    kubeconfig: String,
    burst: i32,
}

/// A valid KubeSchedulerConfiguration.
#[derive(Clone)]
pub struct Configuration {
    pub(crate) profiles: Arc<Profiles>,
    /// `clientConnection.kubeconfig`.
    pub kubeconfig: Option<PathBuf>,
    /// `leaderElection` without an identity; `None` if it is off.
    pub election: Option<election::Config>,
}

impl Configuration {
    /// Parses the YAML or JSON of a file. The error has a line for each invalid field.
    pub fn of_file(text: &str) -> Result<Self, String> {
        Self::parse(text, true)
    }

    /// Parses the configuration of a whole cluster, which can't name files of a master.
    pub fn of_cluster(text: &str) -> Result<Self, String> {
        let parsed = Self::parse(text, false)?;
        if parsed.profiles.all.iter().all(|one| one.name != "default-scheduler") {
            return Err("profiles: Required value: one must be default-scheduler".into());
        }
        Ok(parsed)
    }

    fn parse(text: &str, may_read_files: bool) -> Result<Self, String> {
        if text.len() > MAX_BYTES {
            return Err(format!("a {KIND} may not be more than {MAX_BYTES} bytes"));
        }
        let mut value = decode(text)?;
        for field in IGNORED {
            api::fields::remove(&mut value, field);
        }
        let mut errors = Args::new(value, String::new());
        let mut document: Document = errors.parse();
        if errors.errors.is_empty() {
            document.validate(&mut errors);
        }
        let profiles = Arc::new(document.profiles(may_read_files, &mut errors));
        let election = document.leader_election.config(&profiles, &mut errors);
        if !errors.errors.is_empty() {
            return Err(errors.errors.join("\n"));
        }
        let kubeconfig =
            Some(document.client_connection.kubeconfig).filter(|path| !path.is_empty());
        Ok(Self { profiles, kubeconfig: kubeconfig.map(PathBuf::from), election })
    }
}

/// Decodes YAML 1.1, as upstream does, without its null fields, which Go reads as missing.
fn decode(text: &str) -> Result<Value, String> {
    fn drop_nulls(value: &mut Value) {
        match value {
            Value::Object(fields) => {
                fields.retain(|_, field| !field.is_null());
                fields.values_mut().for_each(drop_nulls);
            }
            Value::Array(items) => items.iter_mut().for_each(drop_nulls),
            _ => {}
        }
    }
    // The decoder would skip all but the first.
    if text.lines().filter(|line| line.starts_with("kind:")).count() > 1 {
        return Err(format!("found several objects, expected one {KIND}"));
    }
    let (mut value, duplicates) =
        codec::parse(text.as_bytes(), ContentType::Yaml).map_err(|error| error.to_string())?;
    if !duplicates.is_empty() {
        return Err(duplicates.concat().replace(
            "
 ", "",
        ));
    }
    drop_nulls(&mut value);
    Ok(value)
}

fn check_percentage(field: &str, value: Option<i32>, errors: &mut Args) {
    if value.is_some_and(|value| !(0..=100).contains(&value)) {
        errors.invalid(field, value, "not in valid range [0-100]");
    }
}

impl Document {
    fn validate(&self, errors: &mut Args) {
        for (field, given, wanted) in
            [("apiVersion", &self.api_version, API_VERSION), ("kind", &self.kind, KIND)]
        {
            if given != wanted {
                errors.reject(FieldError::not_supported(field, given.as_str(), &[wanted]));
            }
        }
        if self.parallelism.is_some_and(|count| count <= 0) {
            errors.invalid(
                "parallelism",
                self.parallelism,
                "should be an integer value greater than zero",
            );
        }
        if self.client_connection.burst < 0 {
            errors.invalid(
                "clientConnection.burst",
                self.client_connection.burst,
                "must be non-negative",
            );
        }
        if self.profiles.len() > MAX_PROFILES {
            errors.reject(FieldError::too_many("profiles", self.profiles.len(), MAX_PROFILES));
        }
        check_percentage("percentageOfNodesToScore", self.percentage_of_nodes_to_score, errors);
    }

    fn profiles(&mut self, may_read_files: bool, errors: &mut Args) -> Profiles {
        let extenders =
            extender::build(std::mem::take(&mut self.extenders), may_read_files, errors);
        self.profiles.resize_with(self.profiles.len().clamp(1, MAX_PROFILES), Default::default);
        if let [only] = &mut self.profiles[..] {
            only.scheduler_name.get_or_insert_with(|| "default-scheduler".into());
        }
        let mut all = Vec::new();
        for (at, settings) in self.profiles.iter_mut().enumerate() {
            let percentage = &mut settings.percentage_of_nodes_to_score;
            check_percentage(
                &format!("profiles[{at}].percentageOfNodesToScore"),
                *percentage,
                errors,
            );
            *percentage = percentage.or(self.percentage_of_nodes_to_score);
            all.push(settings.build(&format!("profiles[{at}]"), &extenders, errors));
            let (field, name) = (format!("profiles[{at}].schedulerName"), all[at].name.as_str());
            if name.is_empty() {
                errors.reject(FieldError::required(&field, ""));
            } else if all[..at].iter().any(|other| other.name == name) {
                errors.reject(FieldError::duplicate(&field, name));
            }
        }
        let first = self.pod_initial_backoff_seconds.unwrap_or(1);
        let max = self.pod_max_backoff_seconds.unwrap_or(10);
        if first <= 0 {
            errors.invalid("podInitialBackoffSeconds", first, "must be greater than 0");
        }
        if max < first {
            errors.invalid(
                "podMaxBackoffSeconds",
                max,
                "must be greater than or equal to PodInitialBackoffSeconds",
            );
        }
        let [first, max] =
            [first, max].map(|seconds| Duration::from_secs(seconds.unsigned_abs().into()));
        Profiles { all, extenders, backoff: Backoff::new(first, max) }
    }
}

/// Name of the Lease of a scheduler. Schedulers with different names elect separate leaders.
pub fn lease_name(scheduler_name: &str) -> &str {
    if scheduler_name == "default-scheduler" { "kube-scheduler" } else { scheduler_name }
}

impl LeaderElection {
    fn config(&self, profiles: &Profiles, errors: &mut Args) -> Option<election::Config> {
        if self.leader_elect == Some(false) {
            return None;
        }
        let main = profiles.all.iter().find(|one| one.name == "default-scheduler");
        let mut config =
            election::Config::new(lease_name(&main.unwrap_or(&profiles.all[0]).name), "");
        for (given, name) in [
            (&self.resource_name, &mut config.name),
            (&self.resource_namespace, &mut config.namespace),
        ] {
            if !given.is_empty() {
                name.clone_from(given);
            }
        }
        for (field, given, time) in [
            ("leaseDuration", &self.lease_duration, &mut config.lease_duration),
            ("renewDeadline", &self.renew_deadline, &mut config.renew_deadline),
            ("retryPeriod", &self.retry_period, &mut config.retry_period),
        ] {
            *time = errors.duration(&format!("leaderElection.{field}"), given).unwrap_or(*time);
        }
        if config.lease_duration <= config.renew_deadline {
            errors.invalid(
                "leaderElection.leaseDuration",
                format!("{:?}", config.lease_duration),
                "must be greater than `RenewDeadline`",
            );
        }
        if !matches!(self.resource_lock.as_str(), "" | "leases") {
            errors.invalid(
                "leaderElection.resourceLock",
                self.resource_lock.as_str(),
                "resourceLock value must be \"leases\"",
            );
        }
        Some(config)
    }
}

#[cfg(test)]
mod tests;
