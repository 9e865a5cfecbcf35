//! OpenAPI documents of aggregated API servers, merged into this server's own.
//!
//! A v3 document describes one group-version, so the index names those of other servers and requests for them are
//! passed on. The v2 document describes everything: the paths of each aggregated group-version are copied into it.
//! Servers without v3 documents get one that is converted from v2.

use api::openapi::{hash, merge};
use bytes::Bytes;
use http::{StatusCode, header};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::proxy::fetch;
use super::registry::{Documents, Registry, Service, V2};
use crate::gzip::gzip_bytes;

/// Reads the documents of a server again. A document that can't be read stays as it was.
pub(super) async fn update(registry: &Registry, service: &Service) {
    let old = registry.openapi.lock().get(&service.name).cloned().unwrap_or_default();
    let v3 = match fetch(registry, service, "/openapi/v3", "").await {
        Ok(response) if response.status() == StatusCode::NOT_FOUND => None,
        Ok(response) if response.status() == StatusCode::OK => {
            Some(own_paths(service, &serde_json::from_slice(response.body()).unwrap_or_default()))
        }
        _ => old.v3.clone(),
    };
    let v2 = match fetch(registry, service, "/openapi/v2", &old.v2.etag).await {
        Ok(response) if response.status() == StatusCode::OK => {
            let etag = response.headers().get(header::ETAG).and_then(|etag| etag.to_str().ok());
            let whole = serde_json::from_slice(response.body()).unwrap_or_default();
            let paths = format!("/apis/{}/{}/", service.group, service.version);
            let document = merge::with_paths(&whole, &paths);
            let hash = hash(document.to_string().as_bytes());
            Arc::new(V2 { document, etag: etag.unwrap_or_default().to_owned(), hash })
        }
        _ => old.v2.clone(),
    };
    let documents = Arc::new(Documents { v3, v2 });
    registry.openapi.lock().insert(service.name.clone(), documents);
}

/// Entries of a server's index that belong to the group and version of its APIService.
fn own_paths(service: &Service, index: &Value) -> BTreeMap<String, String> {
    let group = format!("apis/{}", service.group);
    let paths = [format!("{group}/{}", service.version), group];
    let urls = paths.into_iter().filter_map(|path| {
        let url = index["paths"][&path]["serverRelativeURL"].as_str()?.to_owned();
        Some((path, url))
    });
    urls.collect()
}

impl Registry {
    /// Documents of all APIServices, best first.
    fn documents(&self) -> Vec<(Arc<Service>, Arc<Documents>)> {
        let known = self.openapi.lock();
        let services = self.all();
        let all = services.iter();
        all.filter_map(|one| Some((one.clone(), known.get(&one.name)?.clone()))).collect()
    }
}

/// URLs of the v3 documents of aggregated servers, by path.
pub(crate) fn index(registry: &Registry) -> BTreeMap<String, String> {
    let mut urls = BTreeMap::new();
    for (service, documents) in registry.documents() {
        let converted = || {
            let path = format!("apis/{}/{}", service.group, service.version);
            let url = format!("/openapi/v3/{path}?hash={}", documents.v2.hash);
            BTreeMap::from_iter((!documents.v2.hash.is_empty()).then_some((path, url)))
        };
        for (path, url) in documents.v3.clone().unwrap_or_else(converted) {
            urls.entry(path).or_insert(url);
        }
    }
    urls
}

/// The APIService whose server has the v3 document at a path such as `/openapi/v3/apis/GROUP/VERSION`.
pub(crate) fn server_of(registry: &Registry, path: &str) -> Option<Arc<Service>> {
    let path = path.strip_prefix("/openapi/v3/")?;
    let has = |documents: &Documents| documents.v3.as_ref().is_some_and(|v3| v3.contains_key(path));
    registry.documents().into_iter().find(|(_, one)| has(one)).map(|(service, _)| service)
}

/// The compressed v3 document that was converted from a server's v2 document, and its hash.
pub(crate) fn converted(
    registry: &Registry,
    group: &str,
    version: &str,
) -> Option<(Bytes, String)> {
    let service = registry.find(group, version)?;
    let documents = registry.openapi.lock().get(&service.name)?.clone();
    if documents.v3.is_some() || documents.v2.hash.is_empty() {
        return None;
    }
    let document = merge::to_v3(&documents.v2.document);
    Some((gzip_bytes(document.to_string().as_bytes())?, documents.v2.hash.clone()))
}

/// Hashes of the parts that [`merge_v2`] adds.
pub(crate) fn v2_hashes(registry: &Registry) -> Vec<String> {
    let hashes = registry.documents().into_iter().map(|(_, one)| one.v2.hash.clone());
    hashes.filter(|hash| !hash.is_empty()).collect()
}

/// Adds the group-versions of aggregated servers to a v2 document.
pub(crate) fn merge_v2(registry: &Registry, document: &mut Value) {
    for (_, documents) in registry.documents() {
        if !documents.v2.hash.is_empty() {
            merge::merge(document, documents.v2.document.clone());
        }
    }
}
