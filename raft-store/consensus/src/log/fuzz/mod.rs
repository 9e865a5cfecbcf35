//! Fuzz targets for the files of the log. Their table is in `crate::fuzz`.

pub(crate) mod acknowledged;
pub(crate) mod notes;

pub(crate) use super::segments::fuzz as segment;
