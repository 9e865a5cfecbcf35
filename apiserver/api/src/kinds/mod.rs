//! Kinds: a file for each in the folder of its group, and a row in [`built_in_kinds`].
//!
//! The file of a kind holds its [`KindDef`] and what only this kind needs. What several kinds need is in
//! `crate::shared`. The server's part of a kind has the same path in `apiserver/server/src/kinds`.

mod admissionregistration;
mod apiextensions;
mod apiregistration;
mod apps;
mod authentication;
mod authorization;
mod autoscaling;
mod batch;
mod certificates;
mod coordination;
mod core;
pub(crate) mod definition;
mod discovery;
mod events;
mod flowcontrol;
mod networking;
mod node;
mod policy;
mod rbac;
mod resource;
mod scheduling;
mod storage;
mod storagemigration;

#[cfg(test)]
mod tests;

use std::{collections::HashMap, sync::LazyLock};

pub use self::core::pod::{
    app_armor_fields, app_armor_warnings, merge_label_keys, pod_level_resources,
};

use self::definition::KindDef;
use crate::facts::Gvk;

/// The table of built-in kinds: an array of the constant `$item` from the file of each kind.
///
/// Paths are resolved at the call site, so this crate and the server collect their own files from the same rows.
#[macro_export]
macro_rules! built_in_kinds {
    ($item:ident) => {
        [
            admissionregistration::mutating_admission_policy::$item,
            admissionregistration::mutating_admission_policy_binding::$item,
            admissionregistration::mutating_webhook_configuration::$item,
            admissionregistration::validating_admission_policy::$item,
            admissionregistration::validating_admission_policy_binding::$item,
            admissionregistration::validating_webhook_configuration::$item,
            apiextensions::custom_resource_definition::$item,
            apiregistration::api_service::$item,
            apps::controller_revision::$item,
            apps::daemon_set::$item,
            apps::deployment::$item,
            apps::replica_set::$item,
            apps::stateful_set::$item,
            authentication::self_subject_review::$item,
            authentication::token_request::$item,
            authentication::token_review::$item,
            authorization::local_subject_access_review::$item,
            authorization::self_subject_access_review::$item,
            authorization::self_subject_rules_review::$item,
            authorization::subject_access_review::$item,
            autoscaling::horizontal_pod_autoscaler::$item,
            batch::cron_job::$item,
            batch::job::$item,
            certificates::certificate_signing_request::$item,
            certificates::cluster_trust_bundle::$item,
            certificates::pod_certificate_request::$item,
            coordination::lease::$item,
            core::config_map::$item,
            core::endpoints::$item,
            core::event::$item,
            core::limit_range::$item,
            core::namespace::$item,
            core::node::$item,
            core::persistent_volume::$item,
            core::persistent_volume_claim::$item,
            core::pod::$item,
            core::pod_template::$item,
            core::replication_controller::$item,
            core::resource_quota::$item,
            core::secret::$item,
            core::service::$item,
            core::service_account::$item,
            discovery::endpoint_slice::$item,
            events::event::$item,
            flowcontrol::flow_schema::$item,
            flowcontrol::priority_level_configuration::$item,
            networking::ingress::$item,
            networking::ingress_class::$item,
            networking::ip_address::$item,
            networking::network_policy::$item,
            networking::service_cidr::$item,
            node::runtime_class::$item,
            policy::pod_disruption_budget::$item,
            rbac::cluster_role::$item,
            rbac::cluster_role_binding::$item,
            rbac::role::$item,
            rbac::role_binding::$item,
            resource::device_class::$item,
            resource::device_taint_rule::$item,
            resource::resource_claim::$item,
            resource::resource_claim_template::$item,
            resource::resource_slice::$item,
            scheduling::pod_group::$item,
            scheduling::priority_class::$item,
            scheduling::workload::$item,
            storage::csi_driver::$item,
            storage::csi_node::$item,
            storage::csi_storage_capacity::$item,
            storage::storage_class::$item,
            storage::volume_attachment::$item,
            storage::volume_attributes_class::$item,
            storagemigration::storage_version_migration::$item,
        ]
    };
}

static KINDS: &[KindDef] = &built_in_kinds!(DEFINITION);

static ROWS: LazyLock<HashMap<(&str, &str), usize>> = LazyLock::new(|| {
    KINDS.iter().map(|kind| (kind.group.as_ref(), kind.kind.as_ref())).zip(0..).collect()
});

/// Index of a kind in [`built_in_kinds`]. All versions of a kind share one row.
pub fn row_of_kind(gvk: Gvk<'_>) -> Option<usize> {
    // The keys are 'static; a shorter borrow can look them up all the same.
    let rows: &HashMap<(&str, &str), usize> = &ROWS;
    rows.get(&(gvk.group, gvk.kind)).copied()
}

/// The definition of a kind; [`KindDef::DEFAULT`] for one without a row.
pub(crate) fn definition(gvk: Gvk<'_>) -> &'static KindDef {
    static WITHOUT_ROW: KindDef = KindDef::DEFAULT;
    row_of_kind(gvk).map_or(&WITHOUT_ROW, |row| &KINDS[row])
}
