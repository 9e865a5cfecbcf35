//! Reasons for warnings about kinds and fields without effect, as far as several kinds share them.

pub(crate) const DEVICES: &str = "devices are not allocated";
