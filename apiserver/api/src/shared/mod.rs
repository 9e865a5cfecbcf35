//! Parts of objects that several kinds have, one file per subject: their validation, defaults, warnings and table
//! cells.
//!
//! No file imports `crate::kinds`.

pub(crate) mod addresses;
pub(crate) mod admission_policies;
pub(crate) mod admission_policy_bindings;
pub(crate) mod admission_rules;
pub(crate) mod admission_webhooks;
pub(crate) mod conditions;
pub(crate) mod deprecated_labels;
pub(crate) mod device_claim_spec;
pub(crate) mod devices;
pub(crate) mod domain_path;
pub(crate) mod downward_api;
pub(crate) mod events;
pub(crate) mod flow_rules;
pub(crate) mod image;
pub(crate) mod int_or_percent;
pub(crate) mod job_policies;
pub(crate) mod job_spec;
pub(crate) mod label_selector;
pub(crate) mod load_balancer;
pub(crate) mod metadata;
pub(crate) mod node_selector;
pub(crate) mod pem;
pub(crate) mod persistent_volume_spec;
pub(crate) mod pod_group_spec;
pub(crate) mod pod_spec;
pub(crate) mod pod_template;
pub(crate) mod policy_rules;
pub(crate) mod ports;
pub(crate) mod resource_list;
pub(crate) mod role_bindings;
pub(crate) mod signer_name;
pub(crate) mod singular_field;
pub(crate) mod storage_parameters;
pub(crate) mod taints;
pub(crate) mod typed_reference;
pub(crate) mod volume_cells;
pub(crate) mod volume_claim;
pub(crate) mod volume_files;
pub(crate) mod volume_source;
pub(crate) mod workload;
