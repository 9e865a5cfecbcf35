//! Events of the core group.

use std::borrow::Cow;

use crate::{kinds::definition::KindDef, shared::events};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed(""),
    kind: Cow::Borrowed("Event"),
    update_checks_name: false,
    validate_create: events::validate_create,
    validate_update: events::validate_update,
    cells: events::cells,
    validates_metadata: |_| false,
    ..KindDef::DEFAULT
};
