//! DELETE of a collection.

use api::status::{FieldError, Status};

use super::list_options::{self, ListOptions};
use super::{Answer, Call, List, Payload, delete, list};
use crate::document;

/// Deletes the selected objects and returns them.
pub(crate) async fn delete_collection(call: &Call) -> Result<Answer, Status> {
    let options = delete::options(call)?;
    if options.ignore_read_errors {
        let why = "is not allowed with DELETECOLLECTION, try again after removing the option";
        let error =
            FieldError::invalid("ignoreStoreReadErrorWithClusterBreakingPotential", true, why);
        return Err(Status::invalid("meta.k8s.io", "DeleteOptions", "", vec![error]));
    }
    let listing = ListOptions::parse(&call.info, false)?;
    list_options::revision(&listing.revision)
        .map_err(|text| Status::bad_request(&format!("invalid resource version: {text}")))?;
    let page = list::read(call, &listing).await?;
    delete::warn_of_orphans(call, &options);
    let mut list = List { items: Vec::new(), keys: Vec::new(), ..page };
    for (key, (value, revision)) in page.keys.into_iter().zip(page.items) {
        let name = document::head(&value).map(|head| head.metadata.name.into_owned());
        let name = name.map_err(|error| Status::internal(&error.to_string()))?;
        match delete::remove(call, &name, &options).await {
            Ok(_) => {
                list.items.push((value, revision));
                list.keys.push(key);
            }
            Err(status) if status.code == 404 => {}
            Err(status) => return Err(status),
        }
    }
    Ok(Answer { code: 200, payload: Payload::List(list) })
}
