//! Decides what a restore does with each object of the past.

use api::fields::{has, list, remove, text};
use client::{Client, Error, Kind};
use jiff::Timestamp;
use k8s_openapi::api::{
    autoscaling::v2::HorizontalPodAutoscaler,
    core::v1::{Namespace, PersistentVolume},
};
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};

use super::catalog::{Catalog, group_kind};
use super::content::{self, CLAIM, JOB, POD};
use super::recent::{Objects, revision_of};
use super::versions::{Difference, differences};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Create,
    Update,
    Skip,
}

/// The restoration of one object.
#[derive(Clone, Debug, Serialize)]
pub struct Step {
    pub action: Action,
    /// `KIND[.GROUP]/NAME`, as kubectl prints it.
    pub name: String,
    pub note: Option<String>,
    pub differences: Vec<Difference>,
    pub error: Option<String>,
    /// Body of the write.
    #[serde(skip)]
    pub(super) object: Value,
    /// Of an update, the object that it replaces; of a created claim, its retained volume.
    #[serde(skip)]
    pub(super) present: Value,
}

/// The objects that a plan depends on, as they are now.
#[derive(Default)]
pub struct Present {
    /// Revision before they were read.
    pub revision: i64,
    pub(super) objects: HashMap<String, Value>,
}

impl Present {
    pub async fn read(
        client: &Client,
        catalog: &Catalog,
        namespace: &str,
        past: &[Value],
    ) -> Result<Self, Error> {
        let itself =
            Objects { client, resource: &Namespace::resource(), namespace, name: Some(namespace) };
        let (mut all, revision) = itself.list(None).await?;
        all.extend(
            Objects { resource: &HorizontalPodAutoscaler::resource(), name: None, ..itself }
                .list(None)
                .await?
                .0,
        );
        let kinds = past
            .iter()
            .filter(|object| !content::is_derived(object))
            .filter_map(|object| catalog.of(object));
        let mut resources: BTreeSet<_> =
            kinds.map(|kind| kind.resource.clone()).filter(|one| one.namespaced).collect();
        resources.extend(
            past.iter().any(|object| group_kind(object) == CLAIM).then(PersistentVolume::resource),
        );
        for resource in &resources {
            all.extend(Objects { resource, name: None, ..itself }.list(None).await?.0);
        }
        Ok(Self {
            revision,
            objects: all.into_iter().map(|object| (name_of(&object), object)).collect(),
        })
    }

    pub fn is_terminating(&self, namespace: &str) -> bool {
        self.objects.get(&format!("namespace/{namespace}")).is_some_and(is_terminating)
    }

    fn is_autoscaled(&self, object: &Value) -> bool {
        let mut targets = self.objects.values().map(|one| &one["spec"]["scaleTargetRef"]);
        // No autoscaler scales up from zero.
        object["spec"]["replicas"].as_i64() > Some(0)
            && targets.any(|target| {
                target["kind"] == object["kind"] && target["name"] == object["metadata"]["name"]
            })
    }

    /// The volume of a deleted claim, if it is going to stay and no other claim has it.
    fn retained_volume(&self, claim: &Value) -> Option<&Value> {
        let volume =
            self.objects.get(&format!("persistentvolume/{}", text(claim, "/spec/volumeName")))?;
        let reference = &volume["spec"]["claimRef"];
        let is_own =
            ["namespace", "name"].iter().all(|field| reference[field] == claim["metadata"][field]);
        let stays =
            !has(reference, "uid") || volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain";
        ((is_own || reference.is_null()) && stays && !is_terminating(volume)).then_some(volume)
    }
}

pub(super) fn name_of(object: &Value) -> String {
    let (group, kind) = group_kind(object);
    let dot = if group.is_empty() { "" } else { "." };
    format!("{}{dot}{group}/{}", kind.to_lowercase(), text(object, "/metadata/name"))
}

fn is_terminating(object: &Value) -> bool {
    has(object, "/metadata/deletionTimestamp")
}

/// The span between a backup and the later state that was asked for.
#[derive(Clone, Copy, Debug)]
pub struct Gap {
    pub backup_time: Timestamp,
    pub wanted_time: Option<Timestamp>,
    pub wanted_revision: Option<i64>,
}

impl Gap {
    /// Whether an object was last written in this span, so that it is already as it was asked for.
    fn has_last_write_of(self, object: &Value) -> bool {
        let by_time = |(written, wanted)| self.backup_time < written && written < wanted;
        self.wanted_revision.is_some_and(|wanted| revision_of(object) <= wanted)
            || last_write(object).zip(self.wanted_time).is_some_and(by_time)
    }
}

/// Plans the writes in their order.
pub fn plan(past: &[Value], present: &Present, gap: Option<Gap>) -> Vec<Step> {
    let mut wanted: Vec<_> = past.iter().filter(|object| !content::is_derived(object)).collect();
    wanted.sort_by_cached_key(|object| (content::rank(object), name_of(object)));
    let step = |past: &Value| {
        let skip =
            |note: &str| Some(Step { note: Some(note.into()), ..Step::new(Action::Skip, past) });
        match present.objects.get(&name_of(past)) {
            _ if is_terminating(past) => skip("was already being deleted"),
            None if content::has_finished(past) => skip("had finished, and would run again"),
            None => Some(creation(past, present)),
            Some(now) if is_terminating(now) => Some(Step {
                error: Some("is being deleted: restore it when it is gone".into()),
                ..Step::new(Action::Skip, past)
            }),
            Some(now) if content::is_never_updated(now) => None,
            Some(now) => {
                let step = update(past, now, present.is_autoscaled(now))?;
                if gap.is_some_and(|gap| gap.has_last_write_of(now)) {
                    skip("was last written after the backup, but before the time given")
                } else {
                    Some(step)
                }
            }
        }
    };
    wanted.into_iter().filter_map(step).collect()
}

/// End of the second in which the object was last written, apart from its status.
fn last_write(object: &Value) -> Option<Timestamp> {
    let writes = list(object, "/metadata/managedFields")
        .iter()
        .filter(|write| write["subresource"] != "status");
    let time: Timestamp = writes.map(|write| text(write, "time")).max()?.parse().ok()?;
    Timestamp::from_second(time.as_second() + 1).ok()
}

impl Step {
    fn new(action: Action, past: &Value) -> Self {
        Self {
            action,
            name: name_of(past),
            note: None,
            differences: Vec::new(),
            error: None,
            object: Value::Null,
            present: Value::Null,
        }
    }
}

fn creation(past: &Value, present: &Present) -> Step {
    let mut step = Step { object: content::for_creation(past), ..Step::new(Action::Create, past) };
    // With references to the old uids, the garbage collector would delete it again.
    if let Some(owners) = past["metadata"].get("ownerReferences") {
        step.object["metadata"]["annotations"][content::OWNERS] = owners.to_string().into();
    }
    if matches!(group_kind(past), JOB | POD) {
        step.note = Some("runs again from its start".into());
    }
    let volume = text(past, "/spec/volumeName");
    if group_kind(past) == CLAIM && !volume.is_empty() {
        if let Some(retained) = present.retained_volume(past) {
            step.present = retained.clone();
            step.note = Some(format!("gets its retained volume {volume} back"));
        } else {
            remove(&mut step.object, "/spec/volumeName");
            step.note =
                Some(format!("gets a new volume WITHOUT ITS DATA: {volume} is deleted or taken"));
        }
    }
    step
}

fn update(past: &Value, now: &Value, is_autoscaled: bool) -> Option<Step> {
    let object = content::for_update(past, now, is_autoscaled);
    let differences = differences(now, &object, false);
    (!differences.is_empty()).then(|| Step {
        object,
        differences,
        present: now.clone(),
        ..Step::new(Action::Update, past)
    })
}
