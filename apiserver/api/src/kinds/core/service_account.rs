//! ServiceAccounts.

use std::borrow::Cow;

use crate::kinds::definition::KindDef;

pub(crate) const DEFINITION: KindDef =
    KindDef { group: Cow::Borrowed(""), kind: Cow::Borrowed("ServiceAccount"), ..KindDef::DEFAULT };
