//! Writes the steps of a restore. An interrupted restore is completed by another.

use api::fields::text;
use client::{Client, Error, Kind, Patch, Resource};
use http::Method;
use k8s_openapi::api::core::v1::PersistentVolume;
use serde_json::{Value, json};

use super::catalog::{Catalog, group_kind};
use super::content::{self, CLAIM, NAMESPACE, OWNERS, SERVICE};
use super::plan::{Action, Present, Step, name_of};

const WRITE_OPTIONS: &str = "?fieldManager=trireme-restore";
const MAX_ATTEMPTS: usize = 10;

/// Writer of a restore.
pub struct Restorer<'a> {
    pub client: &'a Client,
    pub catalog: &'a Catalog,
    pub namespace: &'a str,
}

impl Restorer<'_> {
    /// Marks the steps whose kind the cluster no longer serves as failed.
    pub fn check(&self, steps: &mut [Step]) {
        for step in steps.iter_mut().filter(|step| step.action != Action::Skip) {
            step.error = self.resource(&step.object).err().map(|error| stdx::chain(&error));
        }
    }

    /// Runs the steps, and records their errors in them.
    pub async fn apply(&self, steps: &mut [Step]) {
        let mut missing: Option<String> = None;
        for step in steps.iter_mut().filter(|step| step.action != Action::Skip) {
            let kind = group_kind(&step.object);
            let is_needed =
                matches!(kind, NAMESPACE | CLAIM | ("", "Secret") | (_, "NetworkPolicy"));
            // Without these, a workload would start unprotected, with a new password or on an empty volume.
            if let Some(missing) = missing.as_ref().filter(|_| !is_needed) {
                step.error = Some(format!("not written, because {missing} is missing"));
            } else if let Err(error) = self.write(step).await {
                step.error = Some(stdx::chain(&error));
                missing = missing
                    .or((is_needed && step.action == Action::Create).then(|| step.name.clone()));
            }
        }
    }

    fn resource(&self, object: &Value) -> Result<&Resource, Error> {
        self.catalog.of(object).map(|kind| &kind.resource).ok_or_else(|| {
            let message = format!(
                "{} of {} is not served: create its CustomResourceDefinition first",
                text(object, "kind"),
                text(object, "apiVersion")
            );
            Error::refused(404, "NotFound", &message)
        })
    }

    async fn write(&self, step: &mut Step) -> Result<(), Error> {
        let resource = self.resource(&step.object)?;
        let path = resource.object(self.namespace, text(&step.object, "/metadata/name"));
        let (mut method, mut target) = (Method::PUT, path.clone());
        if step.action == Action::Create {
            (method, target) = (Method::POST, resource.collection(self.namespace));
            self.reserve_volume(step).await?;
        }
        for _ in 0..MAX_ATTEMPTS {
            let written = self
                .client
                .request(method.clone(), &format!("{target}{WRITE_OPTIONS}"), Some(&step.object))
                .await;
            let Err(error) = written else { return Ok(()) };
            if error.code() == 409 {
                let now = self.client.request(Method::GET, &path, None).await?;
                // A controller has created it or written its status. Any other change was not in the plan.
                let is_expected = match step.action {
                    Action::Create => step.name == "serviceaccount/default",
                    _ => content::for_update(&step.present, &now, false) == now,
                };
                if !is_expected {
                    return Err(error);
                }
                step.object = content::for_update(&step.object, &now, false);
                (method, target) = (Method::PUT, path.clone());
            } else if is_reallocated(&mut step.object, &error) {
                step.note =
                    Some("its cluster IP or a node port is taken, so it has another".into());
            } else {
                return Err(error);
            }
        }
        Err(Error::refused(409, "Conflict", "the object keeps changing"))
    }

    /// Makes a retained volume available to a new claim of the old name, and to no other.
    async fn reserve_volume(&self, step: &Step) -> Result<(), Error> {
        let Some(name) = step.present["metadata"]["name"].as_str() else { return Ok(()) };
        let reference =
            json!({"namespace": self.namespace, "name": step.object["metadata"]["name"]});
        let patch = json!([
            {"op": "test", "path": "/spec", "value": step.present["spec"]},
            {"op": "add", "path": "/spec/claimRef", "value": reference},
        ]);
        self.client
            .patch_path(&PersistentVolume::resource().object("", name), &Patch::Json(patch))
            .await
            .map(drop)
    }

    /// Gives the objects that this or an earlier restore has created their owners back. Returns those whose owners
    /// are missing.
    pub async fn link_owners(&self, present: &Present) -> Result<Vec<String>, Error> {
        let mut orphans = Vec::new();
        for object in present.objects.values() {
            let recorded = object["metadata"]["annotations"][OWNERS].as_str();
            let Some(Ok(owners)) = recorded.map(serde_json::from_str) else { continue };
            let Some(owners) = self.with_present_uids(owners).await? else {
                orphans.push(name_of(object));
                continue;
            };
            // An owner may have adopted it already.
            let mut metadata =
                json!({"uid": object["metadata"]["uid"], "annotations": {OWNERS: null}});
            if object["metadata"]["ownerReferences"].is_null() {
                metadata["ownerReferences"] = owners.into();
            }
            let path =
                self.resource(object)?.object(self.namespace, text(object, "/metadata/name"));
            self.client
                .patch_path(
                    &format!("{path}{WRITE_OPTIONS}"),
                    &Patch::Merge(json!({"metadata": metadata})),
                )
                .await?;
        }
        Ok(orphans)
    }

    async fn with_present_uids(&self, mut owners: Vec<Value>) -> Result<Option<Vec<Value>>, Error> {
        for owner in &mut owners {
            let Some(kind) = self.catalog.of(owner) else { return Ok(None) };
            let found = match self
                .client
                .request(
                    Method::GET,
                    &kind.resource.object(self.namespace, text(owner, "name")),
                    None,
                )
                .await
            {
                Err(error) if error.is_not_found() => return Ok(None),
                other => other?,
            };
            if !found["metadata"]["deletionTimestamp"].is_null() {
                return Ok(None);
            }
            owner["uid"] = found["metadata"]["uid"].clone();
        }
        Ok(Some(owners))
    }
}

fn is_reallocated(object: &mut Value, error: &Error) -> bool {
    let causes = error
        .status()
        .and_then(|status| status.details.as_ref())
        .into_iter()
        .flat_map(|details| &details.causes);
    group_kind(object) == SERVICE
        && error.is_invalid()
        && causes.filter(|cause| content::release_allocation(object, &cause.field)).count() > 0
}
