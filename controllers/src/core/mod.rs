//! Controllers of the core group: namespaces, ServiceAccounts, protection of volumes, quotas, and
//! the garbage collection of Pods.

pub(crate) mod legacy_serviceaccount_token_cleaner;
pub(crate) mod namespace;
pub(crate) mod persistentvolume_protection;
pub(crate) mod persistentvolumeclaim_protection;
pub(crate) mod pod_garbage_collector;
pub(crate) mod resourcequota;
pub(crate) mod root_ca_certificate_publisher;
pub(crate) mod serviceaccount;
pub(crate) mod serviceaccount_token;
