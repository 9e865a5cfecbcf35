//! Keeps the names of the settings in a master's certificates.

use anyhow::Result;
use std::collections::BTreeSet;

use super::readiness::Master;
use crate::certs::renewal;
use crate::settings::stored::{self, Values};

/// Adds the names of the settings, removes those of the master's copy that are gone, and then replaces the copy.
/// `own` has names that the master needs in any case.
pub(super) fn apply(master: &Master, own: &BTreeSet<String>, values: &Values) -> Result<()> {
    let dir = stdx::file::parent(&master.cert_dir);
    let (previous, wanted) = (stored::load(dir), values.certificate_names());
    let mut obsolete = &(&previous.certificate_names() - &wanted) - own;
    obsolete.retain(|name| !is_of_service(name));
    renewal::change_names(&master.cert_dir, &wanted, &obsolete)?;
    if previous != *values {
        stored::save(dir, values)?;
        tracing::info!("cluster settings applied");
        for error in values.errors() {
            tracing::warn!(
                error = format!("{error:#}"),
                "invalid cluster setting, using its default"
            );
        }
    }
    Ok(())
}

/// Whether a name is one of Service `kubernetes`.
fn is_of_service(name: &str) -> bool {
    name.split('.').zip(["kubernetes", "default", "svc"]).all(|(label, expected)| label == expected)
}
