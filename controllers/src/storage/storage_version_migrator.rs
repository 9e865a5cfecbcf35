//! Runs StorageVersionMigrations: patches every object of a resource without a change, so that the
//! API server stores it in the current version and with the current encryption key.
//!
//! Migrations of one resource run one after the other. An interrupted one starts again; objects
//! that are current cause no write. Conditions are those of upstream's `storageversionmigrator`.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    parallel, served,
    watch::Watch,
};
use client::{ListOptions, Partial, Patch, Resource};
use k8s_openapi::{
    api::storagemigration::v1::StorageVersionMigration as Migration,
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition as Definition,
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

/// Time for which a migration waits for its resource, whose definition may be new.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for all API servers to take over a definition's new storage version.
const PROPAGATION_DELAY: Duration = Duration::from_secs(5);
const PAGE_SIZE: u32 = 100;
const CONCURRENT_WRITES: usize = 8;
/// Condition of a definition.
const MIGRATING: &str = "StorageMigrating";

/// Its keys are the resources to migrate: the group as namespace, the plural as name.
pub(crate) const DEF: Controller = Controller {
    name: "storage-version-migrator-controller",
    component: "storage-version-migrator-controller",
    account: Some("storage-version-migrator-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.maps::<Migration>(|_, migration| Vec::from_iter(key_of(migration)));
    watch.maps::<Definition>(|_, one| vec![Key::new(&one.spec.group, &one.spec.names.plural)]);
}

fn key_of(migration: &Migration) -> Option<Key> {
    let resource = &migration.spec.as_ref()?.resource;
    Some(Key::new(&resource.group, &resource.resource))
}

fn is(migration: &Migration, kind: &str) -> bool {
    let mut all = migration.status.iter().flat_map(|status| status.conditions.iter().flatten());
    all.any(|one| one.type_ == kind && one.status == "True")
}

fn set(migration: &mut Migration, (kind, status): (&str, &str), reason: &str, message: &str) {
    let all = migration.status.get_or_insert_default().conditions.get_or_insert_default();
    all.retain(|one| one.type_ != kind);
    all.push(Condition {
        type_: kind.into(),
        status: status.into(),
        reason: reason.into(),
        message: message.into(),
        last_transition_time: Time(jiff::Timestamp::now()),
        observed_generation: None,
    });
}

/// The running migration of a resource, else the oldest that has not ended.
fn next(ctx: &Ctx, key: &Key) -> Option<Migration> {
    let all = ctx.cache::<Migration>().list().into_iter();
    let open = all.filter(|one| {
        key_of(one).as_ref() == Some(key) && !is(one, "Succeeded") && !is(one, "Failed")
    });
    let first = open.min_by_key(|one| {
        let created = one.metadata.creation_timestamp.as_ref().map(|time| time.0);
        (!is(one, "Running"), created, one.metadata.name.clone())
    });
    first.map(Arc::unwrap_or_clone)
}

async fn definition(ctx: &Ctx, key: &Key) -> Result<Option<Definition>, Error> {
    let name = format!("{}.{}", key.name, key.namespace);
    ctx.client.find("", &name).await.context("get the definition of a resource")
}

fn built_in(key: &Key) -> Option<Resource> {
    let mut all = api::facts::registry().resources().iter();
    let found = all.find(|one| one.group == key.namespace && one.plural == key.name);
    found.filter(|one| one.allows("list") && one.allows("patch")).map(served::from_facts)
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(mut migration) = next(&ctx, &key) else { return Ok(Action::AwaitChange) };
    let custom = definition(&ctx, &key).await?;
    let Some(resource) = built_in(&key).or_else(|| served::custom(custom.as_ref()?)) else {
        let created = migration.metadata.creation_timestamp.as_ref().map(|time| time.0);
        let age = ctx.now().duration_since(created.unwrap_or_default());
        if let Some(left) = DISCOVERY_TIMEOUT.checked_sub(age.try_into().unwrap_or_default()) {
            return Ok(Action::RequeueAfter(left));
        }
        let failure = "resource does not exist in discovery, or can't be listed and patched";
        return finish(&ctx, &key, migration, Some(failure.into())).await;
    };
    if !is(&migration, "Running") {
        set(&mut migration, ("Running", "True"), "MigrationRunning", "The migration is running");
        migration = ctx.update_status(&key, &migration).await?;
    }
    if let Some(custom) = &custom {
        let message = format!("Migration {} is running", Key::of(&migration));
        let status = definition_status(custom, "True", "MigrationRunning", &message);
        write_definition(&ctx, custom, status).await?;
        tokio::time::sleep(PROPAGATION_DELAY).await;
    }
    let failure = match migrate(&ctx, &resource, &mut migration).await {
        Ok(failure) => failure,
        Err(error) if error.retryable() || error.is_expired() => {
            return Err(error).context("migrate objects");
        }
        Err(error) => Some(format!("migration encountered unhandled error: {error}")),
    };
    if let Some((before, now)) = custom.zip(definition(&ctx, &key).await?) {
        write_definition(&ctx, &now, final_status(&before, &now, failure.is_none())).await?;
    }
    finish(&ctx, &key, migration, failure).await
}

/// Rewrites all objects; returns the message of a final failure.
async fn migrate(
    ctx: &Ctx,
    resource: &Resource,
    migration: &mut Migration,
) -> Result<Option<String>, client::Error> {
    // All names first: the writes could outlast the list's revision.
    let mut paths = Vec::new();
    let mut options = ListOptions { limit: PAGE_SIZE, ..ListOptions::default() };
    loop {
        let page = ctx.client.list_of::<Partial>(resource, "", &options).await?;
        let status = migration.status.get_or_insert_default();
        status.resource_version.get_or_insert_with(|| page.revision().to_owned());
        options.continue_token = page.continue_token().to_owned();
        for Partial { metadata, .. } in page.items {
            let namespace = metadata.namespace.unwrap_or_default();
            paths.push(resource.object(&namespace, &metadata.name.unwrap_or_default()));
        }
        if options.continue_token.is_empty() {
            break;
        }
    }
    let (name, nothing) = (Key::of(migration).name, Patch::Merge(json!({})));
    for batch in paths.chunks(CONCURRENT_WRITES) {
        if ctx.cache::<Migration>().get("", &name).is_none() {
            return Ok(Some("the migration was deleted".into()));
        }
        let writes: Vec<_> =
            batch.iter().map(|path| ctx.client.patch_path(path, &nothing)).collect();
        for (result, path) in parallel::all(writes).await.into_iter().zip(batch) {
            match result {
                Err(error) if error.retryable() => return Err(error),
                Err(error) if !error.is_not_found() => {
                    return Ok(Some(format!(
                        "migration encountered unhandled error: {path}: {error}"
                    )));
                }
                _ => {}
            }
        }
    }
    Ok(None)
}

async fn finish(
    ctx: &Ctx,
    key: &Key,
    mut migration: Migration,
    failure: Option<String>,
) -> Result<Action, Error> {
    let (kind, done) =
        (if failure.is_some() { "Failed" } else { "Succeeded" }, "Migration completed");
    set(&mut migration, ("Running", "False"), "MigrationCompleted", done);
    let reason = format!("StorageVersionMigration{kind}");
    set(&mut migration, (kind, "True"), &reason, failure.as_deref().unwrap_or(done));
    ctx.update_status(key, &migration).await?;
    Ok(Action::AwaitChange)
}

/// The status of a definition with the condition [`MIGRATING`].
fn definition_status(definition: &Definition, status: &str, reason: &str, message: &str) -> Value {
    let all = definition.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let (own, others): (Vec<_>, Vec<_>) = all.partition(|one| one.type_ == MIGRATING);
    // A retry must not change the definition, which would wake this controller without a delay.
    let same = own.iter().find(|one| one.status == status);
    let since = same.and_then(|one| one.last_transition_time.clone());
    let mut conditions: Vec<Value> = others.iter().map(|one| json!(one)).collect();
    conditions.push(json!({"type": MIGRATING, "status": status, "reason": reason,
        "message": message, "observedGeneration": definition.metadata.generation,
        "lastTransitionTime": since.unwrap_or_else(|| Time(jiff::Timestamp::now()))}));
    json!({"conditions": conditions})
}

/// Other stored versions are dropped only if all objects were written under the current spec.
fn final_status(before: &Definition, now: &Definition, has_succeeded: bool) -> Value {
    if !has_succeeded {
        return definition_status(now, "False", "MigrationFailed", "The migration has failed");
    }
    let succeeded = |rest: &str| {
        let message = format!("The migration has succeeded {rest}");
        definition_status(now, "False", "MigrationSucceeded", &message)
    };
    let (old, new) = (&before.metadata, &now.metadata);
    if (&old.uid, old.generation) != (&new.uid, new.generation) {
        return succeeded(
            "but the stored versions have not been updated due to a generation mismatch",
        );
    }
    let mut status = succeeded("and the stored versions have been updated");
    let stored = now.spec.versions.iter().filter(|version| version.storage);
    status["storedVersions"] = stored.map(|version| version.name.as_str()).collect();
    status
}

async fn write_definition(ctx: &Ctx, definition: &Definition, status: Value) -> Result<(), Error> {
    let (name, revision) = (Key::of(definition).name, &definition.metadata.resource_version);
    let patch = Patch::Merge(json!({"metadata": {"resourceVersion": revision}, "status": status}));
    let written = ctx.client.patch_status::<Definition>("", &name, patch).await;
    written.map(drop).context("update the status of a definition")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_versions_stay_after_a_failure_or_a_change_of_the_definition() {
        let at = |generation: i64| -> Definition {
            crate::testing::object(json!({"metadata": {"generation": generation}, "spec": {
                "versions": [{"name": "v1", "storage": false}, {"name": "v2", "storage": true}]}}))
        };
        assert_eq!(final_status(&at(1), &at(1), true)["storedVersions"], json!(["v2"]));
        assert_eq!(final_status(&at(1), &at(1), false).get("storedVersions"), None);
        assert_eq!(final_status(&at(1), &at(2), true).get("storedVersions"), None);
    }
}
