//! An entry of `metadata.managedFields` as it is encoded.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::{Value, value::RawValue};

use super::{
    field_path::{Element, Set},
    manager::{Manager, Operation, Owned},
};

/// Searches in the text of an entry, after which decoding it is cheaper.
const MAX_SEARCHES: usize = 32;

/// An entry whose fields are a [`Set`] or JSON text. Its own fields are in the order of a [`Value`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry<'a, F> {
    #[serde(borrow)]
    pub(super) api_version: Cow<'a, str>,
    fields_type: FieldsType,
    fields_v1: F,
    #[serde(borrow, default, skip_serializing_if = "str::is_empty")]
    pub(super) manager: Cow<'a, str>,
    operation: Operation,
    #[serde(borrow, default, skip_serializing_if = "str::is_empty")]
    pub(super) subresource: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    time: Option<Cow<'a, str>>,
}

#[derive(Debug, Serialize, Deserialize)]
enum FieldsType {
    FieldsV1,
}

/// An entry whose fields are not decoded.
pub(super) type TextEntry<'a> = Entry<'a, &'a RawValue>;

impl<'a, F> Entry<'a, F> {
    pub(super) fn new(manager: &'a Manager, owned: &'a Owned, fields: F) -> Self {
        Self {
            api_version: owned.api_version.as_str().into(),
            fields_type: FieldsType::FieldsV1,
            fields_v1: fields,
            manager: manager.name.as_str().into(),
            operation: manager.operation,
            subresource: manager.subresource.as_str().into(),
            time: owned.time.as_deref().map(Cow::Borrowed),
        }
    }

    /// Key of the order of entries.
    pub(super) fn rank(&self) -> impl Ord {
        let time = self.time.as_deref().unwrap_or_default();
        (self.operation, time, &*self.manager, &*self.api_version, &*self.subresource)
    }
}

impl TextEntry<'_> {
    /// Whether this is the entry of an update by a manager, in the entry's version.
    pub(super) fn is_update_of(&self, name: &str, subresource: &str) -> bool {
        (self.operation, &*self.manager, &*self.subresource)
            == (Operation::Update, name, subresource)
    }

    /// False if the entry has fields, and certainly none of these paths.
    pub(super) fn may_be_changed_by(&self, paths: [&Set; 3]) -> bool {
        let (text, mut searches) = (self.fields_v1.get(), MAX_SEARCHES);
        text == "{}" || paths.into_iter().any(|set| may_contain(text, set, &mut searches))
    }

    pub(super) fn to_value(&self) -> Value {
        serde_json::to_value(self).unwrap_or_default()
    }
}

/// Whether the names of all fields of some path occur in the text of a set. True after too many searches.
fn may_contain(text: &str, paths: &Set, searches: &mut usize) -> bool {
    paths.nodes().any(|(element, node)| {
        let Some(left) = searches.checked_sub(1) else { return true };
        *searches = left;
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-./_".contains(&byte);
        let may_occur = match element {
            Element::Field(name) if name.bytes().all(is_plain) => {
                text.contains(&["\"f:", name, "\""].concat())
            }
            _ => true,
        };
        may_occur && (node.is_member || may_contain(text, &node.children, searches))
    })
}
