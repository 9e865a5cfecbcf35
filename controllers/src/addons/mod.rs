//! Addons: objects that every cluster gets unless `--disable` names the addon.
//!
//! An addon is a file here with a row in [`ADDONS`]. Its objects are applied with the field manager
//! [`MANAGER`] if they are missing, and when a release changes them. In between they belong to the
//! cluster's administrator: a changed replica count stays until the next release that changes the
//! object. A deleted object is created again when another replica becomes the leader; to remove an
//! addon, disable it.

mod cloud_controller_manager;
pub(crate) mod dashboard;
mod dns;
mod dns_custom;
pub(crate) mod dns_spread;
mod local_storage;
pub(crate) mod metrics;
mod node_recovery;
mod rbac;
mod scheduler_config;
mod tls_bootstrap;

pub use cloud_controller_manager::CLOUD_USER;
pub use dns::dns_address;

use crate::{
    config::Config,
    controller::{Controller, Mode},
    ctx::Ctx,
    error::{Context, Error},
    hash,
};
use api::fields;
use client::Patch;
use futures::future::join_all;
use http::Method;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use stdx::Shutdown;

/// Field manager of the objects.
const MANAGER: &str = "trireme-addons";
/// Annotation with the hash of the applied object.
const APPLIED_ANNOTATION: &str = "addons.trireme.dev/applied";
/// The image that each node makes of its binary. No registry can have a name below `.invalid`.
const IMAGE: &str = concat!("trireme.invalid/trireme:", env!("CARGO_PKG_VERSION"));
/// The only name of that image on nodes of earlier releases.
const SHORT_IMAGE: &str = concat!("trireme:", env!("CARGO_PKG_VERSION"));
/// JSON pointer to the image of a workload.
const IMAGE_FIELD: &str = "/spec/template/spec/containers/0/image";
/// Delay before a failed addon is applied again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Addon {
    /// Name for `--disable`.
    pub name: &'static str,
    /// Its objects, in the order in which they are created.
    pub objects: fn(&Config) -> Vec<Object>,
}

pub(crate) struct Object {
    /// API path of its collection, such as `/api/v1/namespaces/kube-system/services`.
    pub collection: &'static str,
    /// The object, with apiVersion, kind and name.
    pub value: Value,
}

impl Object {
    fn path(&self) -> String {
        let name = fields::text(&self.value, "/metadata/name");
        format!("{}/{name}", self.collection)
    }
}

/// All addons.
pub(crate) const ADDONS: &[&Addon] = &[
    // One per line.
    &cloud_controller_manager::ADDON,
    &dashboard::ADDON,
    &dns::ADDON,
    &local_storage::DEF,
    &metrics::ADDON,
    &node_recovery::ADDON,
    &scheduler_config::ADDON,
    &tls_bootstrap::ADDON,
];

/// Names for `--disable`.
pub fn addon_names() -> Vec<&'static str> {
    ADDONS.iter().map(|addon| addon.name).collect()
}

pub(crate) const DEF: Controller = Controller {
    name: "addons-controller",
    component: "addons-controller",
    account: None,
    mode: Mode::Loop { watch: |_| {}, run: |ctx, shutdown| Box::pin(run(ctx, shutdown)) },
};

async fn run(ctx: Arc<Ctx>, shutdown: Shutdown) -> Result<(), Error> {
    let applied = ADDONS.iter().map(|addon| async {
        let is_disabled = ctx.config.disabled_addons.iter().any(|name| name == addon.name);
        let mut failures = stdx::FailureLog::new(format!("applying addon {}", addon.name));
        while let Err(error) = apply(&ctx, (addon.objects)(&ctx.config), is_disabled).await {
            failures.failed(stdx::chain(&error));
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        failures.succeeded();
    });
    shutdown.guard(join_all(applied)).await;
    Ok(())
}

/// Applies the objects of an addon as this release defines them, or deletes them.
async fn apply(ctx: &Ctx, objects: Vec<Object>, is_disabled: bool) -> Result<(), Error> {
    for object in objects {
        let path = object.path();
        let current = ctx.client.request(Method::GET, &path, None).await;
        let current = current.ignore_not_found("get an addon's object")?;
        let applied = current.as_ref().and_then(applied_hash);
        if is_disabled {
            if let Some(current) = current.as_ref().filter(|_| applied.is_some()) {
                delete(ctx, &path, current).await?;
            }
            continue;
        }
        if let Some(patch) = plan(object.value, current.is_some(), applied) {
            ctx.client.patch_path(&path, &patch).await.context("apply an addon's object")?;
        }
    }
    Ok(())
}

fn applied_hash(current: &Value) -> Option<&str> {
    current["metadata"]["annotations"][APPLIED_ANNOTATION].as_str()
}

/// Fails with a conflict if a user has replaced or changed the object since it was read.
async fn delete(ctx: &Ctx, path: &str, current: &Value) -> Result<(), Error> {
    let metadata = &current["metadata"];
    let read = json!({"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]});
    let options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": read});
    let deleted = ctx.client.request(Method::DELETE, path, Some(&options)).await;
    deleted.ignore_not_found("delete an addon's object").map(drop)
}

/// The patch to apply, if any. An object that another client created under this name is left alone.
fn plan(mut object: Value, exists: bool, applied: Option<&str>) -> Option<Patch> {
    let hash = content_hash(object.clone());
    let is_current = applied.map_or(exists, |applied| applied == hash);
    if is_current {
        return None;
    }
    dns_custom::add(&mut object);
    object["metadata"]["annotations"][APPLIED_ANNOTATION] = json!(hash);
    Some(Patch::Apply { manager: MANAGER.into(), force: true, object })
}

/// Hash of an object, equal for both names of the image. Otherwise leaders of different releases
/// would apply it in turns, and overwrite the administrator's changes. [`dns_spread`] sets the name.
fn content_hash(mut object: Value) -> String {
    let image = object.pointer_mut(IMAGE_FIELD);
    if let Some(image) = image.filter(|image| image.as_str() == Some(IMAGE)) {
        *image = SHORT_IMAGE.into();
    }
    hash::of(&object, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_objects_and_those_of_another_release_are_applied() {
        let object = json!({"metadata": {"name": "x"}});
        let Some(Patch::Apply { object: applied, .. }) = plan(object.clone(), false, None) else {
            panic!("it was missing");
        };
        let hash = applied["metadata"]["annotations"][APPLIED_ANNOTATION].as_str();
        assert!(plan(object.clone(), true, hash).is_none(), "current");
        assert!(plan(object.clone(), true, None).is_none(), "created by another client");
        assert!(plan(object, true, Some("old")).is_some());
    }

    #[test]
    fn objects_that_were_applied_with_the_short_image_name_are_current() {
        for Object { value, .. } in (dns::ADDON.objects)(&Config::default()) {
            let earlier: Value = value.to_string().replace(IMAGE, SHORT_IMAGE).parse().unwrap();
            assert!(plan(value, true, Some(&hash::of(&earlier, None))).is_none(), "{earlier}");
        }
    }
}
