//! [`Apply`]: one server-side apply. The rules are described in the [parent module](super).

use std::{borrow::Cow, collections::BTreeMap, mem};

use serde_json::Value;

use super::{
    error::{Conflict, Error},
    field_path::Set,
    managed_fields::{ManagedFields, object_reference, without_managed_fields},
    manager::{Manager, Operation, Owned},
    ownership::{Changes, WriteVersion, conflicts, remove_changed, without_metadata},
    reset_fields::ResetFields,
    typed::{Shape, compare, equal, field_set, merge, remove, validate, with_named_fields},
    update::Update,
    version_converter::VersionConverter,
};
use crate::{
    facts::{Ty, zero},
    fields,
};

/// Manager of the fields that an object without managed fields has at the first apply.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";

/// The manager that may change fields which client-side apply owns.
const KUBECTL: &str = "kubectl";

/// Annotation with the configuration that client-side apply last applied.
const LAST_APPLIED: &str =
    "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration";

/// An apply request.
#[derive(Clone, Copy)]
pub struct Apply<'a> {
    /// Name of the manager.
    pub manager: &'a str,
    /// Subresource of the request; empty for the object itself.
    pub subresource: &'a str,
    /// The current time, as in `metadata`.
    pub time: &'a str,
    pub ty: Ty<'a>,
    /// Version of the request.
    pub api_version: &'a str,
    pub reset_fields: ResetFields,
    pub convert: &'a dyn VersionConverter,
    /// Whether fields of other managers are changed in case of a conflict.
    pub force: bool,
}

impl Apply<'_> {
    /// Applies a configuration to the live object, or creates one. The result has managed fields, but isn't in
    /// canonical form and has no defaults.
    pub fn apply(&self, live: Option<&Value>, config: &Value) -> Result<Value, Error> {
        if fields::has(config, "/metadata/managedFields") {
            return Err(Error::BadRequest("metadata.managedFields must be nil".to_owned()));
        }
        let managed = ManagedFields::of(live.unwrap_or(&Value::Null))
            .ok_or_else(|| Error::Failed("failed to decode managed fields".to_owned()))?;
        let live = live.map_or_else(|| zero(self.ty), |live| without_managed_fields(live).into());
        let managed = self.with_owners(managed, &live);
        let for_retry = (self.manager == KUBECTL).then(|| managed.clone());
        let (mut new, managed) = match (self.merge(&live, config, managed, self.force), for_retry) {
            (Err(Error::Conflict(conflicts)), Some(managed)) => {
                let allowed = self.last_applied(&live).unwrap_or_default();
                let conflicts = outside(conflicts, &allowed);
                if !conflicts.is_empty() {
                    return Err(Error::Conflict(conflicts));
                }
                self.merge(&live, config, managed, true)?
            }
            (other, _) => other?,
        };
        if self.manager == KUBECTL && new.pointer(LAST_APPLIED).is_some() {
            update_last_applied(&mut new, config);
        }
        managed.write(&mut new);
        Ok(new)
    }

    /// Assigns the fields of an object without managed fields to [`BEFORE_FIRST_APPLY`].
    fn with_owners(&self, mut managed: ManagedFields, live: &Value) -> ManagedFields {
        if managed.0.is_empty() {
            let update = Update {
                manager: BEFORE_FIRST_APPLY,
                subresource: self.subresource,
                time: self.time,
                ty: self.ty,
                api_version: self.api_version,
                reset_fields: self.reset_fields,
                convert: self.convert,
            };
            update.change_owners(&mut managed, &zero(self.ty), live);
        }
        managed
    }

    fn merge(
        &self,
        live: &Value,
        config: &Value,
        mut managed: ManagedFields,
        force: bool,
    ) -> Result<(Value, ManagedFields), Error> {
        let shape = Shape::Known(self.ty);
        validate(shape, config).map_err(|error| {
            let object = object_reference(config);
            Error::Failed(format!("failed to create typed patch object ({object}): {error}"))
        })?;
        let manager = Manager {
            name: self.manager.to_owned(),
            operation: Operation::Apply,
            api_version: String::new(),
            subresource: self.subresource.to_owned(),
        };
        let last = managed.0.get(&manager).cloned();
        let merged = merge(shape, live, config);
        let set = self.reset_fields.remove_from(field_set(shape, config));
        let time = last.as_ref().and_then(|owned| owned.time.clone());
        let owned = Owned { set, api_version: self.api_version.to_owned(), time };
        managed.0.insert(manager.clone(), owned);
        let new = match &last {
            Some(last) => self.prune(&merged, &managed, last).unwrap_or(merged),
            None => merged,
        };
        let write = WriteVersion {
            ty: self.ty,
            api_version: self.api_version,
            reset_fields: self.reset_fields,
            convert: self.convert,
        };
        let changes = Changes::of(&mut managed, write, live, &new);
        let conflicts = conflicts(&managed, &manager, &changes);
        if !force && !conflicts.is_empty() {
            return Err(Error::Conflict(conflicts));
        }
        remove_changed(&mut managed, Some(&manager), &changes);
        if let Some(owned) = managed.0.get_mut(&manager) {
            owned.set = without_metadata(mem::take(&mut owned.set));
        }
        managed.drop_empty();
        // The time changes only with the object, not with its owners.
        if !equal(live, &new)
            && let Some(owned) = managed.0.get_mut(&manager)
        {
            owned.time = Some(self.time.to_owned());
        }
        Ok((new, managed))
    }

    /// Removes fields that the manager applied before, if no manager owns them now. Each set of fields is used in its
    /// own version. `None` if nothing was applied before, or in a version that no longer exists.
    fn prune(&self, merged: &Value, managed: &ManagedFields, last: &Owned) -> Option<Value> {
        // Most applies repeat all fields of the previous one.
        let keeps_all = |owned: &Owned| {
            owned.api_version == last.api_version
                && last.set.clone().difference(&owned.set).is_empty()
        };
        if last.set.is_empty() || managed.0.values().any(keeps_all) {
            return None;
        }
        let fields_of = |shape, object: &Value| with_named_fields(shape, &field_set(shape, object));
        // Conversion needs the identity of the object, which has no owner.
        let without = |shape, object: &Value, set: &Set| {
            let mut rest = remove(shape, object, set);
            for path in ["/apiVersion", "/kind", "/metadata/name", "/metadata/namespace"] {
                fields::copy(&mut rest, object, path);
            }
            rest
        };
        let (whole, shape) = self.in_version(merged, &last.api_version)?;
        let applied = with_named_fields(shape, &last.set);
        let mut pruned = without(shape, &whole, &applied);
        let mut by_version = BTreeMap::<&str, Set>::new();
        for owned in managed.0.values() {
            let all = by_version.entry(&owned.api_version).or_default();
            *all = mem::take(all).union(&owned.set);
        }
        let first = by_version.remove_entry(last.api_version.as_str());
        for (version, owned) in first.into_iter().chain(by_version) {
            let Some((whole, shape)) = self.in_version(merged, version) else { continue };
            let kept = fields_of(shape, &self.in_version(&pruned, version)?.0)
                .union(&with_named_fields(shape, &owned));
            pruned = without(shape, &whole, &fields_of(shape, &whole).difference(&kept));
        }
        let kept = fields_of(shape, &self.in_version(&pruned, &last.api_version)?.0);
        let removed = fields_of(shape, &whole).difference(&kept).intersection(&applied);
        Some(self.in_version(&without(shape, &whole, &removed), self.api_version)?.0.into_owned())
    }

    fn in_version<'v>(
        &self,
        object: &'v Value,
        api_version: &str,
    ) -> Option<(Cow<'v, Value>, Shape<'_>)> {
        let is_same = api_version == self.api_version
            && object.get("apiVersion").is_none_or(|own| own == api_version);
        // Built-in kinds are pruned by field names: upstream keeps their fields that another version names differently.
        if is_same || self.ty.name().starts_with("io.k8s.api.") {
            return Some((Cow::Borrowed(object), Shape::Known(self.ty)));
        }
        let (object, ty) = self.convert.convert(object, api_version)?;
        Some((Cow::Owned(object), Shape::Known(ty)))
    }

    /// Fields that client-side apply owns: those of its annotation that have not changed since.
    fn last_applied(&self, live: &Value) -> Option<Set> {
        let text = live.pointer(LAST_APPLIED)?.as_str()?;
        let applied: Value = serde_json::from_str(text).ok()?;
        if ["apiVersion", "kind"].iter().any(|key| applied.get(key) != live.get(key)) {
            return None;
        }
        let shape = Shape::Known(self.ty);
        validate(shape, &applied).ok()?;
        let change = compare(shape, &applied, live);
        let set = field_set(shape, &applied).difference(&change.modified);
        Some(set.difference(&change.added).difference(&change.removed))
    }
}

/// Removes conflicts about the fields of a set.
fn outside(conflicts: Vec<Conflict>, allowed: &Set) -> Vec<Conflict> {
    let is_allowed = |conflict: &Conflict| {
        let mut only = Set::default();
        only.insert(&conflict.path.0);
        !only.intersection(allowed).is_empty()
    };
    conflicts.into_iter().filter(|conflict| !is_allowed(conflict)).collect()
}

/// Sets the annotation of client-side apply to the applied configuration.
fn update_last_applied(new: &mut Value, config: &Value) {
    let mut config = config.clone();
    let annotations = config.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut);
    if let Some(annotations) = annotations {
        annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
    }
    if let Some(text) = new.pointer_mut(LAST_APPLIED) {
        *text = format!("{config}\n").into();
    }
}
