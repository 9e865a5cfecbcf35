//! Conversion of objects to the versions of their managed fields entries.
//!
//! The rules of ownership are synchronous, a conversion webhook is not. So [`Versions::run`] repeats a computation:
//! each round notes the first conversion that is missing, and the webhook supplies it for the next one. Objects whose
//! managers all use the version of the request take one round and no call.

use api::facts::{Ty, split_api_version};
use api::patch::VersionConverter;
use api::status::Status;
use serde_json::Value;
use std::sync::OnceLock;

use crate::fields;
use crate::kind::Kind;

/// Calls of a conversion webhook for one computation. An apply needs up to four per version of its managers.
const MAX_CALLS: usize = 64;

/// Converter for the objects of one kind.
pub(crate) struct Versions<'k> {
    kind: &'k Kind,
    /// Objects before and after their conversion by the webhook.
    known: Vec<(Value, Value)>,
    /// Object and version of the first conversion that was needed, but not known.
    missing: OnceLock<(Value, String)>,
}

impl<'k> Versions<'k> {
    /// Converter that calls no webhook: custom objects keep their fields.
    pub(crate) fn new(kind: &'k Kind) -> Self {
        Self { kind, known: Vec::new(), missing: OnceLock::new() }
    }

    /// Runs a computation until it had all conversions that it asked for.
    pub(crate) async fn run<T>(
        kind: &'k Kind,
        compute: impl Fn(&Versions<'_>) -> T,
    ) -> Result<T, Status> {
        let mut versions = Self::new(kind);
        for _ in 0..=MAX_CALLS {
            let result = compute(&versions);
            let (Some((object, version)), Some(converter)) =
                (versions.missing.take(), &kind.converter)
            else {
                return Ok(result);
            };
            let converted =
                converter.convert_part(&kind.in_version(&version), object.clone()).await?;
            versions.known.push((object, converted));
        }
        Err(Status::internal("managed fields are in too many versions"))
    }
}

impl VersionConverter for Versions<'_> {
    fn convert(&self, object: &Value, api_version: &str) -> Option<(Value, Ty<'_>)> {
        let Some(custom) = &self.kind.custom else { return super::in_version(object, api_version) };
        let (group, version) = split_api_version(api_version);
        let ty = custom.definition.ty(version).filter(|_| group == self.kind.resource.group)?;
        let has_content = fields::entries(object, "")
            .any(|(key, _)| !matches!(key.as_str(), "apiVersion" | "kind" | "metadata"));
        if has_content && self.kind.has_conversion_webhook() && object["apiVersion"] != api_version
        {
            let known = self
                .known
                .iter()
                .find(|(from, to)| to["apiVersion"] == api_version && from == object);
            if let Some((_, converted)) = known {
                return Some((converted.clone(), ty));
            }
            self.missing.get_or_init(|| (object.clone(), version.to_owned()));
        }
        let mut object = object.clone();
        fields::set(&mut object, "/apiVersion", api_version);
        Some((object, ty))
    }
}
