//! The page and its files, embedded in the binary.

use crate::failure::not_found;
use crate::response::{self, Response, set};
use api::status::Status;
use bytes::Bytes;
use http::{header, request::Parts};
use sha2::{Digest, Sha256};
use std::{path::PathBuf, sync::OnceLock};

/// Files of `web/`, sorted by path.
static EMBEDDED: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/web.rs"));

const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(crate) struct Assets {
    dir: Option<PathBuf>,
    /// Embedded files, each compressed at its first request.
    prepared: Vec<OnceLock<Asset>>,
}

#[derive(Clone)]
struct Asset {
    plain: Bytes,
    gzipped: Bytes,
    /// Weak, since it stands for both encodings.
    etag: String,
}

impl Asset {
    fn new(plain: Bytes) -> Self {
        let etag = format!("W/\"{}\"", hex::encode(&Sha256::digest(&plain)[..8]));
        Self { gzipped: response::gzip(&plain), etag, plain }
    }
}

impl Assets {
    pub(crate) fn new(dir: Option<PathBuf>) -> Self {
        Self { dir, prepared: vec![OnceLock::new(); EMBEDDED.len()] }
    }

    /// Serves a file under `/static/`, and the page at any other path.
    pub(crate) fn serve(&self, request: &Parts) -> Result<Response, Status> {
        let path = request.uri.path();
        let Some(name) = path.strip_prefix("/static/") else { return self.page() };
        let asset = self.find(name).ok_or_else(|| not_found(path))?;
        let cached = request.headers.get(header::IF_NONE_MATCH).and_then(|tags| tags.to_str().ok());
        let mut response = if cached.is_some_and(|tags| tags.contains(&asset.etag)) {
            response::content(304, media_type(name), Bytes::new())
        } else if response::accepts_gzip(&request.headers) {
            let mut response = response::content(200, media_type(name), asset.gzipped);
            set(&mut response, header::CONTENT_ENCODING, "gzip");
            response
        } else {
            response::content(200, media_type(name), asset.plain)
        };
        set(&mut response, header::ETAG, &asset.etag);
        set(&mut response, header::CACHE_CONTROL, "no-cache");
        set(&mut response, header::VARY, "accept-encoding");
        Ok(response)
    }

    fn page(&self) -> Result<Response, Status> {
        let page = self.find("index.html").ok_or_else(|| not_found("index.html"))?;
        let mut response = response::content(200, "text/html; charset=utf-8", page.plain);
        set(&mut response, header::CONTENT_SECURITY_POLICY, PAGE_POLICY);
        Ok(response)
    }

    fn find(&self, name: &str) -> Option<Asset> {
        if name.split('/').any(|segment| segment.is_empty() || segment.starts_with('.')) {
            return None;
        }
        if let Some(dir) = &self.dir {
            return Some(Asset::new(std::fs::read(dir.join(name)).ok()?.into()));
        }
        let index = EMBEDDED.binary_search_by_key(&name, |(name, _)| name).ok()?;
        Some(self.prepared[index].get_or_init(|| Asset::new(EMBEDDED[index].1.into())).clone())
    }
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("json") => response::JSON,
        _ => response::TEXT,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_file_outside_the_directory_is_served() {
        let root = env!("CARGO_MANIFEST_DIR");
        let assets = Assets::new(Some(format!("{root}/web").into()));
        assert!(assets.find("index.html").is_some());
        assert!(assets.find("../Cargo.toml").is_none());
        assert!(assets.find(&format!("{root}/Cargo.toml")).is_none());
    }

    #[test]
    fn embedded_files_are_compressed_and_revalidated() {
        let get = |name: &str, value: &str| {
            let request = http::Request::get("/static/core/api.js").header(name, value);
            Assets::new(None).serve(&request.body(()).unwrap().into_parts().0).unwrap()
        };
        let first = get("accept-encoding", "br, gzip");
        assert_eq!(first.headers()["content-encoding"], "gzip");
        assert_eq!(get("if-none-match", first.headers()["etag"].to_str().unwrap()).status(), 304);
        assert_eq!(get("if-none-match", "W/\"older\"").status(), 200);
    }
}
