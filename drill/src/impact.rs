//! Predicts the effect of a fault on the user's Pods.

use crate::error::Result;
use crate::masters::Masters;
use crate::namespace::PREFIX;
use crate::report::{Status, StepReport};
use client::selector::Selector;
use k8s_openapi::api::{core::v1::Pod, policy::v1::PodDisruptionBudget};
use std::collections::BTreeMap;

/// Ready Pods and disruption budgets.
#[derive(Default)]
pub(crate) struct Workloads {
    pods: Vec<Pod>,
    budgets: Vec<PodDisruptionBudget>,
}

pub(crate) fn node_of(pod: &Pod) -> Option<&String> {
    pod.spec.as_ref()?.node_name.as_ref()
}

pub(crate) fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|one| one.type_ == "Ready" && one.status == "True")
}

impl Workloads {
    pub(crate) async fn read(masters: &Masters) -> Result<Self> {
        let mut pods = masters.list::<Pod>("", "").await?.items;
        pods.retain(|pod| {
            is_ready(pod) && !pod.metadata.namespace.iter().any(|name| name.starts_with(PREFIX))
        });
        Ok(Self { pods, budgets: masters.list("", "").await?.items })
    }

    /// Warns of workloads that run only on the step's hosts, and refuses a step that exceeds a budget.
    pub(crate) fn assess(&self, step: &mut StepReport, ignores_budgets: bool) {
        let hosts = step.hosts.clone();
        let is_hit = |pod: &Pod| node_of(pod).is_some_and(|node| hosts.contains(node));
        let mut owners = BTreeMap::<String, Vec<bool>>::new();
        for pod in &self.pods {
            let meta = &pod.metadata;
            let owner =
                meta.owner_references.iter().flatten().find(|owner| owner.controller == Some(true));
            let own_name = meta.name.as_deref().unwrap_or_default();
            let (kind, name) =
                owner.map_or(("Pod", own_name), |owner| (&*owner.kind, &*owner.name));
            if !matches!(kind, "Node" | "DaemonSet") {
                let namespace = meta.namespace.as_deref().unwrap_or_default();
                owners.entry(format!("{kind} {namespace}/{name}")).or_default().push(is_hit(pod));
            }
        }
        let place = hosts.join(", ");
        for (owner, pods) in owners.iter().filter(|(_, pods)| !pods.contains(&false)) {
            step.warnings.push(match pods.len() {
                1 => format!("{owner} runs only on {place}"),
                count => format!("all {count} replicas of {owner} are on {place}"),
            });
        }
        for budget in &self.budgets {
            let selector =
                Selector::compile(budget.spec.as_ref().and_then(|spec| spec.selector.as_ref()));
            let is_covered = |pod: &Pod| {
                pod.metadata.namespace == budget.metadata.namespace
                    && selector.matches(pod.metadata.labels.as_ref())
            };
            let hit = self.pods.iter().filter(|pod| is_hit(pod) && is_covered(pod)).count();
            let allowed =
                budget.status.as_ref().and_then(|status| status.disruptions_allowed).unwrap_or(0);
            if hit <= usize::try_from(allowed).unwrap_or(0) {
                continue;
            }
            let name = crate::masters::full_name(&budget.metadata);
            let text = format!(
                "PodDisruptionBudget {name} allows {allowed} disruptions, and {hit} of its Pods are on {place}"
            );
            match ignores_budgets {
                true => step.warnings.push(text),
                false => step.set(Status::Refused, text + " (--ignore-disruption-budgets)"),
            }
        }
    }
}
