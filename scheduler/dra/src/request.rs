//! The requests of an unallocated claim, with their classes and compiled selectors.

use crate::capacity::{self, Amounts};
use crate::error::Error;
use crate::inventory::{Inventory, name};
use crate::{pool::Device, selector::Selector};
use api::device_quota::MAX_DEVICES;
use k8s_openapi::api::resource::v1::{
    DeviceClaim, DeviceClass, DeviceConstraint, DeviceRequest, DeviceSubRequest, DeviceToleration,
    ExactDeviceRequest, ResourceClaim,
};
use std::sync::Arc;

pub(crate) struct Wanted {
    pub claim: Arc<ResourceClaim>,
    /// The claim in messages.
    pub label: String,
    pub requests: Vec<Vec<Alternative>>,
}

pub(crate) struct Alternative {
    /// `REQUEST` or `REQUEST/SUBREQUEST`.
    pub name: String,
    pub class: Arc<DeviceClass>,
    /// `None` for all that match.
    pub count: Option<usize>,
    pub is_admin: bool,
    pub capacity: Amounts,
    pub tolerations: Option<Vec<DeviceToleration>>,
    /// Each with its place, for errors. The class comes first: it protects the others from foreign devices.
    selectors: Vec<(String, Arc<Selector>)>,
}

impl Wanted {
    pub(crate) fn new(inventory: &Inventory, claim: Arc<ResourceClaim>) -> Result<Self, Error> {
        let label =
            format!("claim {}", claim.metadata.name.as_deref().unwrap_or("for extended resources"));
        let wanted = Self { claim, label, requests: Vec::new() };
        let (label, mut requests) = (&wanted.label, Vec::<Vec<_>>::new());
        for request in wanted.spec().into_iter().flat_map(|spec| spec.requests.iter().flatten()) {
            let all = alternatives(request)
                .map(|(name, one)| Alternative::new(inventory, label, name, one));
            requests.push(all.collect::<Result<_, _>>().map_err(Error::Invalid)?);
        }
        if requests.iter().any(Vec::is_empty)
            || wanted
                .constraints()
                .iter()
                .any(|one| one.match_attribute.is_none() && one.distinct_attribute.is_none())
        {
            return Err(Error::Invalid(format!("{label}: unknown type of request or constraint")));
        }
        let least =
            requests.iter().filter_map(|all| all.iter().map(|one| one.count.unwrap_or(1)).min());
        if least.fold(0, usize::saturating_add) > MAX_DEVICES {
            return Err(Error::Invalid(format!(
                "{label}: exceeds the claim limit of {MAX_DEVICES} devices"
            )));
        }
        Ok(Self { requests, ..wanted })
    }

    pub(crate) fn spec(&self) -> Option<&DeviceClaim> {
        self.claim.spec.as_ref()?.devices.as_ref()
    }

    pub(crate) fn constraints(&self) -> &[DeviceConstraint] {
        self.spec().and_then(|spec| spec.constraints.as_deref()).unwrap_or_default()
    }
}

fn alternatives(request: &DeviceRequest) -> impl Iterator<Item = (String, ExactDeviceRequest)> {
    let listed = request.first_available.iter().flatten().cloned().map(|one: DeviceSubRequest| {
        let exact = ExactDeviceRequest {
            admin_access: None,
            allocation_mode: one.allocation_mode,
            capacity: one.capacity,
            count: one.count,
            derived_attributes: one.derived_attributes,
            device_class_name: one.device_class_name,
            selectors: one.selectors,
            tolerations: one.tolerations,
        };
        (format!("{}/{}", request.name, one.name), exact)
    });
    request.exactly.clone().map(|one| (request.name.clone(), one)).into_iter().chain(listed)
}

impl Alternative {
    fn new(
        inventory: &Inventory,
        claim: &str,
        request: String,
        spec: ExactDeviceRequest,
    ) -> Result<Self, String> {
        let missing =
            || format!("request {request}: device class {} does not exist", spec.device_class_name);
        let class = inventory.classes.get(&spec.device_class_name).ok_or_else(missing)?.clone();
        let count = match spec.allocation_mode.as_deref() {
            None | Some("ExactCount") => {
                Some(spec.count.unwrap_or(1).try_into().unwrap_or(usize::MAX))
            }
            Some("All") => None,
            Some(mode) => {
                return Err(format!("{claim}, request {request}: unsupported count mode {mode}"));
            }
        };
        if spec.derived_attributes.is_some() {
            return Err(format!(
                "{claim}, request {request}: derived attributes are not supported"
            ));
        }
        let of_class = class.spec.as_ref().and_then(|spec| spec.selectors.as_ref());
        let mut selectors = Vec::new();
        for (owner, all) in
            [(&*format!("class {}", name(&*class)), of_class), (claim, spec.selectors.as_ref())]
        {
            for (at, one) in all.into_iter().flatten().enumerate() {
                let place = format!("{owner}: selector #{at}");
                let compiled = inventory
                    .selectors
                    .borrow_mut()
                    .get(one.cel.as_ref().map_or("", |cel| &cel.expression));
                let compiled =
                    compiled.map_err(|why| format!("{place}: CEL compile error: {why}"))?;
                selectors.push((place, compiled));
            }
        }
        let capacity =
            capacity::parse_all(spec.capacity.as_ref().and_then(|all| all.requests.as_ref()));
        let is_admin = spec.admin_access == Some(true);
        Ok(Self {
            name: request,
            class,
            count,
            is_admin,
            capacity,
            tolerations: spec.tolerations,
            selectors,
        })
    }

    pub(crate) fn matches(&self, device: &Device) -> Result<bool, String> {
        for (place, selector) in &self.selectors {
            let failed = |why| format!("{place} on device {}: CEL runtime error: {why}", device.id);
            if !selector.matches(device).map_err(failed)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the `requests` of a constraint or configuration include it; none stands for all.
    pub(crate) fn is_among(&self, requests: Option<&[String]>) -> bool {
        let requests = requests.unwrap_or_default();
        requests.is_empty()
            || requests
                .iter()
                .any(|one| *one == self.name || self.name.split('/').next() == Some(one))
    }
}
