//! PersistentVolumes and PersistentVolumeClaims.

pub(crate) mod attach_detach;
pub(crate) mod ephemeral_volume;
pub(crate) mod local_provisioner;
pub(crate) mod persistentvolume_binder;
pub(crate) mod persistentvolume_expander;
pub(crate) mod storage_version_migrator;
pub(crate) mod volumeattributesclass_protection;
