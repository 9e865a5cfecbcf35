//! Sets the default IngressClass in new Ingresses without a class.

use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;
use std::sync::Arc;

use super::default_storage_class::newest;
use super::{Plugin, Review};
use crate::fields;

const GROUP: &str = "networking.k8s.io";
/// Legacy annotation for the class.
const LEGACY_CLASS: &str = "/metadata/annotations/kubernetes.io~1ingress.class";
/// Annotation of the default class.
const IS_DEFAULT: &str = "/metadata/annotations/ingressclass.kubernetes.io~1is-default-class";

pub(super) struct DefaultIngressClass;

#[async_trait]
impl Plugin for DefaultIngressClass {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.creates(GROUP, "ingresses")
    }

    async fn mutate(&self, review: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        let Some(ingress) = object else { return Ok(()) };
        if fields::has(ingress, "/spec/ingressClassName") || fields::has(ingress, LEGACY_CLASS) {
            return Ok(());
        }
        let classes = review.lister.all(GROUP, "ingressclasses", "").await?;
        let is_default = |class: &Arc<Value>| fields::text(class, IS_DEFAULT) == "true";
        if let Some(class) = newest(classes.into_iter().filter(is_default)) {
            fields::set(ingress, "/spec/ingressClassName", fields::text(&class, "/metadata/name"));
        }
        Ok(())
    }
}
