//! Chosen devices as the `status.allocation` of their claim.

use crate::request::{Alternative, Wanted};
use crate::search::Choice;
use k8s_openapi::api::core::v1::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm};
use k8s_openapi::api::resource::v1::{
    AllocationResult, DeviceAllocationConfiguration, DeviceAllocationResult,
    DeviceRequestAllocationResult, ResourceClaim,
};
use k8s_openapi::apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time};
use std::{ptr, sync::Arc};

pub(crate) fn allocated(wanted: &Wanted, chosen: &[Choice], node: &str) -> ResourceClaim {
    let chosen: Vec<&Choice> = chosen.iter().filter(|one| ptr::eq(one.wanted, wanted)).collect();
    let results = Some(chosen.iter().map(|one| result(one)).collect());
    let mut claim = ResourceClaim::clone(&wanted.claim);
    claim.status.get_or_insert_default().allocation = Some(AllocationResult {
        allocation_timestamp: Some(Time(jiff::Timestamp::now())),
        devices: Some(DeviceAllocationResult {
            config: Some(config(wanted, &chosen)).filter(|all| !all.is_empty()),
            results,
        }),
        node_selector: node_term(&chosen, node)
            .map(|term| NodeSelector { node_selector_terms: vec![term] }),
    });
    claim
}

fn result(Choice { alternative, device, consumed, .. }: &Choice) -> DeviceRequestAllocationResult {
    let amounts =
        consumed.iter().map(|(name, amount)| (name.clone(), Quantity(amount.to_string())));
    DeviceRequestAllocationResult {
        request: alternative.name.clone(),
        driver: device.slice.spec.driver.clone(),
        pool: device.slice.spec.pool.name.clone(),
        device: device.spec().name.clone(),
        admin_access: alternative.is_admin.then_some(true),
        tolerations: alternative.tolerations.clone(),
        share_id: device.is_shared().then(|| uuid::Uuid::new_v4().to_string()),
        consumed_capacity: (device.is_shared() && !consumed.is_empty()).then(|| amounts.collect()),
        binding_conditions: device.spec().binding_conditions.clone(),
        binding_failure_conditions: device.spec().binding_failure_conditions.clone(),
        skip_node_operations: None,
    }
}

/// Configuration of the classes, then of the claim, which overrides it; only for the alternatives that were chosen.
fn config(wanted: &Wanted, chosen: &[&Choice]) -> Vec<DeviceAllocationConfiguration> {
    let mut used: Vec<&Alternative> = chosen.iter().map(|one| one.alternative).collect();
    used.dedup_by(|one, other| one.name == other.name);
    let mut all = Vec::new();
    let mut add = |source: &str, requests: Option<Vec<String>>, opaque| {
        let count = used.iter().filter(|one| one.is_among(requests.as_deref())).count();
        if count > 0 || requests.is_none() {
            let requests = requests.filter(|_| count < used.len());
            all.push(DeviceAllocationConfiguration { source: source.into(), requests, opaque });
        }
    };
    for Alternative { name, class, .. } in &used {
        let names: Vec<String> = used
            .iter()
            .filter(|one| Arc::ptr_eq(&one.class, class))
            .map(|one| one.name.clone())
            .collect();
        let spec = class.spec.iter().filter(|_| names.first() == Some(name));
        for one in spec.flat_map(|spec| spec.config.iter().flatten()) {
            add("FromClass", Some(names.clone()), one.opaque.clone());
        }
    }
    for one in wanted.spec().into_iter().flat_map(|spec| spec.config.iter().flatten()) {
        add("FromClaim", one.requests.clone(), one.opaque.clone());
    }
    all
}

/// Selects the nodes that reach all devices; `None` if every node does.
fn node_term(chosen: &[&Choice], node: &str) -> Option<NodeSelectorTerm> {
    let mut all = NodeSelectorTerm::default();
    if chosen.iter().any(|one| {
        one.device.node_name().is_some() || one.device.spec().binds_to_node == Some(true)
    }) {
        let (key, operator) = ("metadata.name".into(), "In".into());
        all.match_fields =
            Some(vec![NodeSelectorRequirement { key, operator, values: Some(vec![node.into()]) }]);
        return Some(all);
    }
    // Validation allows a slice one term.
    for term in chosen
        .iter()
        .filter_map(|one| one.device.node_selector())
        .flat_map(|one| &one.node_selector_terms)
    {
        for (from, to) in [
            (&term.match_fields, &mut all.match_fields),
            (&term.match_expressions, &mut all.match_expressions),
        ] {
            for requirement in from.iter().flatten() {
                let to = to.get_or_insert_default();
                to.extend((!to.contains(requirement)).then(|| requirement.clone()));
            }
        }
    }
    (all != NodeSelectorTerm::default()).then_some(all)
}
