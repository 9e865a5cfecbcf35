//! Usage of a new ResourceClaim, which depends on DeviceClasses and on the claim's Pod.

use api::quantity::{Format, Quantity};
use api::{device_quota, status::Status};
use serde_json::Value;

use super::super::Review;
use super::super::resources::{Amounts, of_pod};

pub(super) async fn usage(review: &Review<'_>, claim: &Value) -> Result<Amounts, Status> {
    let (lister, namespace) = (&review.lister, review.namespace());
    let mut covered = Amounts::new();
    if let Some((name, _)) = device_quota::pod_of(claim)
        && let Some(pod) = lister.object("", "pods", namespace, name).await?
    {
        let all = lister.all("resource.k8s.io", "resourceclaims", namespace).await?;
        if device_quota::is_covered(claim, &pod, all.iter().map(|one| &**one)) {
            covered = of_pod(&pod["spec"], "requests");
        }
    }
    let classes = lister.all("resource.k8s.io", "deviceclasses", "").await?;
    let extended_name = |name: &str| {
        let class = classes.iter().find(|class| api::meta::name(class) == name)?;
        class["spec"]["extendedResourceName"].as_str().map(str::to_owned)
    };
    let covered = |name: &str| covered.get(name).map_or(0, |amount| amount.value());
    let all = device_quota::usage(claim, &extended_name, &covered).into_iter();
    Ok(all.map(|(name, count)| (name, Quantity::from_value(count, Format::Decimal))).collect())
}
