//! Backups of a cluster, and the history of its objects.

mod archive;
mod catalog;
mod error;
pub mod files;
pub mod history;
mod master;
pub mod metrics;
mod requests;
pub mod s3;
mod schedule;
mod space;
#[cfg(test)]
mod tests;

pub use archive::{Backup, Manifest, Member, Opened};
pub use catalog::{Retention, list, paths};
pub use error::{Error, Result};
pub use master::{Master, Policy};
pub use requests::{Taken, request};
pub use schedule::run;
