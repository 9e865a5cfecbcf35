//! Write rules of VolumeAttachments.

use crate::strategy::{Plain, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy =
    &Plain(Rules { unconditional_update: false, returns_deleted: true, ..Rules::DEFAULT });
