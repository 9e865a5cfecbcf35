//! Builds profiles from the registry and a configuration, by the rules of upstream's `mergePluginSet`
//! and `expandMultiPointPlugins`.

use crate::{
    config::Config,
    extender::Extender,
    framework::{Args, Instance, Profile, Stage},
    plugins::{self, REGISTRY, extenders},
    pod_info::PodInfo,
};
use api::status::FieldError;
use serde::Deserialize;
use serde_json::Value;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use stdx::backoff::Backoff;

/// Upstream's extension points, in the order of [`Stage::ALL`].
const POINTS: [&str; 8] =
    ["preEnqueue", "queueSort", "filter", "postFilter", "score", "reserve", "permit", "bind"];
/// Extension points that are no stage of their own.
const OTHER_POINTS: [&str; 8] = [
    "multiPoint",
    "preFilter",
    "preScore",
    "preBind",
    "postBind",
    "placementGenerate",
    "placementScore",
    "podGroupPostFilter",
];
/// Upstream's default plugins that have nothing to do here, at all or at a point. Configurations name them.
const WITHOUT_EFFECT: [(&str, &str); 4] = [
    ("NodeDeclaredFeatures", "filter"),
    ("DefaultPreemption", "preEnqueue"),
    ("GangScheduling", "preEnqueue"),
    ("GangScheduling", "permit"),
];

/// The profiles of a scheduler, and the settings that they share.
pub(crate) struct Profiles {
    /// Never empty.
    pub(crate) all: Vec<Profile>,
    pub(crate) extenders: Vec<Arc<Extender>>,
    pub(crate) backoff: Backoff,
}

impl Profiles {
    /// One profile with all plugins.
    pub(crate) fn standard(config: &Config) -> Self {
        let settings = Settings {
            scheduler_name: Some(config.scheduler_name.clone()),
            percentage_of_nodes_to_score: Some(config.percentage_of_nodes_to_score.into()),
            ..Settings::default()
        };
        let [first, max] = [config.pod_initial_backoff_seconds, config.pod_max_backoff_seconds]
            .map(Duration::from_secs);
        let all = vec![settings.build("", &[], &mut Args::default())];
        Self { all, extenders: Vec::new(), backoff: Backoff::new(first, max) }
    }

    /// `None` for a Pod of another scheduler.
    pub(crate) fn find(&self, pod: &PodInfo) -> Option<&Profile> {
        let name = pod.scheduler_name();
        self.all.iter().find(|one| one.name == name)
    }

    /// The profile of a queued Pod; the first if a new configuration has just removed it.
    pub(crate) fn of(&self, pod: &PodInfo) -> &Profile {
        self.find(pod).unwrap_or(&self.all[0])
    }
}

/// An item of `profiles`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Settings {
    pub(crate) scheduler_name: Option<String>,
    pub(crate) percentage_of_nodes_to_score: Option<i32>,
    plugins: BTreeMap<String, PluginSet>,
    plugin_config: Vec<PluginConfig>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PluginSet {
    enabled: Vec<Entry>,
    disabled: Vec<Entry>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    name: String,
    weight: i32,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PluginConfig {
    name: String,
    args: serde_json::Map<String, Value>,
}

impl Settings {
    /// `path` is that of the profile in errors.
    pub(crate) fn build(
        &self,
        path: &str,
        extenders: &[Arc<Extender>],
        errors: &mut Args,
    ) -> Profile {
        self.validate(path, errors);
        let instance = |row: &plugins::Row| {
            let mut args = self.args(row.name, path, extenders);
            let plugin = (row.build)(&mut args);
            errors.errors.append(&mut args.errors);
            let entry = self
                .enabled("score")
                .chain(self.enabled("multiPoint"))
                .find(|one| one.name == row.name);
            let weight =
                entry.map_or(row.weight, |one| if one.weight == 0 { 1 } else { one.weight.into() });
            Instance { name: row.name, weight, plugin }
        };
        let percentage = self.percentage_of_nodes_to_score.and_then(|given| given.try_into().ok());
        let mut profile = Profile {
            name: self.scheduler_name.clone().unwrap_or_default(),
            percentage_of_nodes_to_score: percentage.unwrap_or(0),
            plugins: REGISTRY.iter().map(instance).collect(),
            stages: Stage::ALL.map(|stage| self.plugins_at(stage)),
        };
        for (stage, detail) in [
            (Stage::QueueSort, "one queue sort plugin is needed"),
            (Stage::Bind, "at least one bind plugin is needed"),
        ] {
            if profile.at(stage).next().is_none() {
                errors.reject(FieldError::required(
                    &format!("{path}.plugins.{}", POINTS[stage as usize]),
                    detail,
                ));
            }
        }
        if let Some(at) = plugins::index(extenders::NAME).filter(|_| !extenders.is_empty()) {
            extenders::enable(&mut profile, at, extenders);
        }
        profile
    }

    fn enabled(&self, point: &str) -> std::slice::Iter<'_, Entry> {
        self.plugins.get(point).map(|set| set.enabled.iter()).unwrap_or_default()
    }

    fn is_disabled(&self, point: &str, at: usize) -> bool {
        let mut disabled = self.plugins.get(point).into_iter().flat_map(|set| &set.disabled);
        disabled.any(|one| one.name == "*" || one.name == REGISTRY[at].name)
    }

    /// Plugins that a stage names and also inherits from `multiPoint`, then those that it only
    /// inherits, then those that it only names.
    fn plugins_at(&self, stage: Stage) -> Vec<usize> {
        let point = POINTS[stage as usize];
        let named = |point| self.enabled(point).filter_map(|one| plugins::index(&one.name));
        let defaults = (0..REGISTRY.len()).filter(|at| !self.is_disabled("multiPoint", *at));
        let inherited: Vec<usize> = defaults
            .chain(named("multiPoint"))
            .filter(|at| !self.is_disabled(point, *at))
            .collect();
        let first = named(point).filter(|at| inherited.contains(at));
        let mut all = Vec::new();
        for at in first.chain(inherited.iter().copied()).chain(named(point)) {
            if REGISTRY[at].stages.contains(&stage) && !all.contains(&at) {
                all.push(at);
            }
        }
        all
    }

    fn args(&self, plugin: &str, path: &str, extenders: &[Arc<Extender>]) -> Args {
        let found = self.plugin_config.iter().enumerate().find(|(_, one)| one.name == plugin);
        let (at, mut args) = found.map(|(at, one)| (at, one.args.clone())).unwrap_or_default();
        args.remove("apiVersion");
        let kind = args.remove("kind");
        if plugin == "NodeResourcesFit"
            && let Value::Array(ignored) =
                args.entry("ignoredResources").or_insert(Value::Array(Vec::new()))
        {
            ignored
                .extend(extenders.iter().flat_map(|one| one.ignored_resources()).map(Value::from));
        }
        let value = if args.is_empty() { Value::Null } else { args.into() };
        let mut args = Args::new(value, format!("{path}.pluginConfig[{at}].args."));
        let wanted = format!("{plugin}Args");
        if let Some(kind) = kind.filter(|kind| *kind != wanted) {
            args.reject(FieldError::not_supported("kind", kind, &[&wanted]));
        }
        args
    }

    fn validate(&self, path: &str, errors: &mut Args) {
        for (point, set) in &self.plugins {
            let stage = POINTS.iter().position(|one| one == point).map(|at| Stage::ALL[at]);
            if stage.is_none() && !OTHER_POINTS.contains(&point.as_str()) {
                errors.errors.push(format!("unknown field \"{path}.plugins.{point}\""));
            }
            for (at, Entry { name, .. }) in set.enabled.iter().enumerate() {
                let (field, name) =
                    (format!("{path}.plugins.{point}.enabled[{at}]"), name.as_str());
                let stages = plugins::index(name).map(|at| REGISTRY[at].stages);
                let extends = |stage| {
                    stages.unwrap_or_default().contains(&stage)
                        || WITHOUT_EFFECT.contains(&(name, point))
                };
                if stages.is_none() && WITHOUT_EFFECT.iter().all(|(known, _)| *known != name) {
                    errors.invalid(&field, name, "plugin does not exist");
                } else if !stage.is_none_or(extends) {
                    errors.invalid(&field, name, &format!("plugin does not extend {point}"));
                } else if set.enabled[..at].iter().any(|other| other.name == name) {
                    errors.invalid(&field, name, "plugin already registered");
                }
            }
        }
        for (at, one) in self.plugin_config.iter().enumerate() {
            if self.plugin_config[..at].iter().any(|other| other.name == one.name) {
                errors.reject(FieldError::duplicate(
                    &format!("{path}.pluginConfig[{at}]"),
                    one.name.as_str(),
                ));
            }
        }
    }
}
