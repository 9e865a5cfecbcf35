//! `/logs`: the files of the node's log directory. Queries of the journal are off, as by default in the kubelet.

use super::request::{plain, respond};
use crate::config::Config;
use bytes::BytesMut;
use http::Response;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use std::io::{self, ErrorKind};
use std::path::Path;
use stdx::serve::{Body, BoxError};
use tokio::io::AsyncReadExt;

const CHUNK_BYTES: usize = 64 << 10;

pub(super) async fn serve(config: &Config, path: &[&str]) -> Response<Body> {
    match open(config, &path.join("/")).await {
        Ok(response) => response,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            plain(404, "404 page not found")
        }
        Err(error) => plain(500, &error.to_string()),
    }
}

async fn open(config: &Config, path: &str) -> io::Result<Response<Body>> {
    let shared = config.shared_logs.iter().flat_map(|shared| [&shared.node_dir, &shared.pods_dir]);
    let roots: Vec<_> = shared.chain([&config.log_dir]).collect();
    let path = tokio::fs::canonicalize(roots[0].join(path)).await?;
    let is_inside =
        roots.iter().any(|root| root.canonicalize().is_ok_and(|root| path.starts_with(root)));
    if is_inside && path.is_dir() {
        return Ok(respond(200, "text/html; charset=utf-8", stdx::serve::full(listing(&path)?)));
    }
    if !is_inside || !path.is_file() {
        return Err(ErrorKind::NotFound.into());
    }
    let frames =
        futures::stream::try_unfold(tokio::fs::File::open(path).await?, |mut file| async move {
            let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
            let count = file.read_buf(&mut chunk).await?;
            Ok::<_, BoxError>((count > 0).then_some((Frame::data(chunk.freeze()), file)))
        });
    Ok(respond(200, "text/plain; charset=utf-8", StreamBody::new(frames).boxed_unsync()))
}

/// A directory as Go's file server shows it.
fn listing(dir: &Path) -> io::Result<String> {
    let mut lines = Vec::new();
    for entry in std::fs::read_dir(dir)?.flatten() {
        let name: String =
            url::form_urlencoded::byte_serialize(entry.file_name().as_encoded_bytes()).collect();
        let name = name.replace('+', "%20") + if entry.path().is_dir() { "/" } else { "" };
        lines.push(format!("<a href=\"{name}\">{name}</a>\n"));
    }
    lines.sort();
    Ok(format!("<!doctype html>\n<pre>\n{}</pre>\n", lines.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_files_of_the_log_directories_are_served() {
        let dir = tempfile::tempdir().unwrap();
        let config = Config::new("n", [127, 0, 0, 1].into(), dir.path());
        let outside = dir.path().join("outside");
        std::fs::create_dir(&config.log_dir).unwrap();
        std::fs::write(&outside, "").unwrap();
        std::fs::write(config.log_dir.join("inside"), "").unwrap();
        std::os::unix::fs::symlink(&outside, config.log_dir.join("link")).unwrap();
        assert_eq!(serve(&config, &["inside"]).await.status(), 200);
        for path in ["..", "../outside", "link", outside.to_str().unwrap()] {
            assert_eq!(serve(&config, &[path]).await.status(), 404, "{path}");
        }
    }
}
