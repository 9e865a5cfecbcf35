//! Warnings about valid objects: deprecated fields, values without effect, addresses that are not in canonical form.
//! The server sends each as a `Warning` header.

use serde_json::Value;

use crate::{
    facts::Gvk,
    fields::{list, text},
    kinds,
    shared::addresses,
};

/// Returns the warnings about a new object, or about an update of `old`.
pub fn object(gvk: Gvk<'_>, new: &Value, old: Option<&Value>) -> Vec<String> {
    let definition = kinds::definition(gvk);
    (definition.warnings)(new, old)
}

/// Returns the warnings about a write to the subresource `status`.
pub fn status(gvk: Gvk<'_>, object: &Value) -> Vec<String> {
    let mut warnings = Vec::new();
    for (path, field) in kinds::definition(gvk).status_addresses {
        for (at, item) in list(&object["status"], path).iter().enumerate() {
            let path = format!("status{}[{at}]{field}", path.replace('/', "."));
            warnings.extend(addresses::ip_warning(&path, text(item, "ip")));
        }
    }
    warnings
}
