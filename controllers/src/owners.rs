//! Controller references of objects, and indexes by them.

use client::{Informer, Kind, selector::Selector};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use std::sync::Arc;

/// Index by the uid of the controller.
const BY_CONTROLLER: &str = "controller-uid";

pub(crate) fn controller(meta: &ObjectMeta) -> Option<&OwnerReference> {
    meta.owner_references.iter().flatten().find(|one| one.controller == Some(true))
}

pub(crate) fn is_controlled_by(meta: &ObjectMeta, uid: &str) -> bool {
    controller(meta).is_some_and(|owner| owner.uid == uid)
}

/// Adds the index for [`owned`] and [`candidates`].
pub(crate) fn index<K: Kind>(informer: &Informer<K>) {
    informer.index(BY_CONTROLLER, |object| {
        controller(object.metadata()).map(|owner| owner.uid.clone()).into_iter().collect()
    });
}

/// Objects with this controller.
pub(crate) fn owned<K: Kind>(informer: &Informer<K>, uid: &str) -> Vec<Arc<K>> {
    informer.by_index(BY_CONTROLLER, uid)
}

/// Objects with this controller, and those without any that its selector matches.
pub(crate) fn candidates<K: Kind>(
    informer: &Informer<K>,
    namespace: &str,
    uid: &str,
    selector: &Selector,
) -> Vec<Arc<K>> {
    let mut all = informer.by_index(BY_CONTROLLER, uid);
    let selected = informer.select(namespace, selector).into_iter();
    all.extend(selected.filter(|object| controller(object.metadata()).is_none()));
    all
}
