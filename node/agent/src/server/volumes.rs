//! Local volumes: `PUT /volumes/NAME` provisions one and returns its path, and `DELETE` deletes it.
//! With `?block=BYTES` the volume is a file of that size, for a block device. With `?dryRun=All`
//! the volume is not created.

use http::{Method, Response};
use serde_json::json;
use stdx::serve::Body;

use super::request::{Request, json as document, plain};
use crate::volume::local_provisioner::LocalProvisioner;

pub(super) async fn serve(
    request: &Request,
    name: &str,
    provisioner: LocalProvisioner,
) -> Response<Body> {
    let bytes = match request.get("block").map(str::parse) {
        None => None,
        Some(Ok(bytes)) => Some(bytes),
        Some(Err(_)) => return plain(400, "block must be a number of bytes"),
    };
    let name = name.to_owned();
    let work: Box<dyn FnOnce() -> ProvisionResult + Send> = match request.method {
        Method::PUT if request.get("dryRun").is_some() => {
            Box::new(move || provisioner.prepare(&name).map(Some))
        }
        Method::PUT => Box::new(move || Ok(Some(provisioner.provision(&name, bytes)?))),
        Method::DELETE => Box::new(move || provisioner.delete(&name).map(|()| None)),
        _ => return plain(405, "method not allowed"),
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(Some(path))) => document(json!({"path": path}).to_string()),
        Ok(Ok(None)) => document("{}".into()),
        Ok(Err(error)) => plain(500, &error.text()),
        Err(_) => plain(500, "the volume operation panicked"),
    }
}

/// Path of a provisioned volume; `None` after a deletion.
type ProvisionResult = crate::Result<Option<std::path::PathBuf>>;
