//! Puts the proxy's path before the absolute paths in a response: in `Location`, and in the attributes of HTML.
//! Upstream: `apimachinery/pkg/util/proxy/transport.go`.

use bytes::Bytes;
use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use futures::{StreamExt, stream};
use html5gum::emitters::callback::{CallbackEmitter, CallbackEvent};
use html5gum::{Span, Tokenizer};
use http::{HeaderValue, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use std::io::Read;
use std::time::Duration;
use stdx::serve::Body;

/// Size limit of a page, also after decompression; a larger one passes unchanged.
const MAX_PAGE_BYTES: usize = 8 << 20;
/// Time after which a page counts as a stream and passes unchanged.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Elements in which an attribute holds a URL.
fn elements_with_url(attribute: &[u8]) -> &'static [&'static str] {
    match attribute {
        b"action" => &["form"],
        b"background" => &["body"],
        b"cite" => &["blockquote", "del", "ins", "q"],
        b"classid" | b"data" => &["object"],
        b"codebase" => &["applet", "object"],
        b"formaction" => &["button", "input"],
        b"href" => &["a", "area", "base", "link"],
        b"icon" => &["command"],
        b"longdesc" => &["frame", "iframe", "img"],
        b"manifest" => &["html"],
        b"poster" => &["video"],
        b"profile" => &["head"],
        b"src" => {
            &["audio", "embed", "frame", "iframe", "img", "input", "script", "source", "video"]
        }
        b"usemap" => &["img", "input", "object"],
        _ => &[],
    }
}

/// Rewrites the links of one response.
pub(super) struct Links {
    /// Path of the proxy, without a final slash.
    pub prefix: String,
    /// Host and port of the target, which the client can't reach.
    pub host: String,
}

impl Links {
    pub(super) async fn rewrite(self, response: Response<Body>) -> Response<Body> {
        let (mut head, body) = response.into_parts();
        if let Some(location) = head.headers.get_mut(header::LOCATION)
            && let Some(Ok(url)) = self.url(location.as_bytes()).map(HeaderValue::try_from)
        {
            *location = url;
        }
        let [media_type, encoding] = [header::CONTENT_TYPE, header::CONTENT_ENCODING].map(|name| {
            head.headers
                .get(name)
                .and_then(|value| value.to_str().ok())
                .unwrap_or_default()
                .to_ascii_lowercase()
        });
        if media_type.split(';').next().map(str::trim) != Some("text/html")
            || head.status == StatusCode::PARTIAL_CONTENT
        {
            return Response::from_parts(head, body);
        }
        let page = match read(body).await {
            Ok(page) => page,
            Err(body) => return Response::from_parts(head, body),
        };
        let encoded = page.clone();
        let rewritten =
            tokio::task::spawn_blocking(move || self.page(&decode(&encoded, &encoding)?));
        let Ok(Some(rewritten)) = rewritten.await else {
            return Response::from_parts(head, stdx::serve::full(page));
        };
        head.headers.remove(header::CONTENT_ENCODING);
        head.headers.remove(header::CONTENT_LENGTH);
        Response::from_parts(head, stdx::serve::full(rewritten))
    }

    /// The URL below the proxy; `None` if it is there already, is relative, or names another host.
    fn url(&self, url: &[u8]) -> Option<String> {
        let url = str::from_utf8(url).ok()?;
        let schemes = [("http://", ":80"), ("https://", ":443"), ("//", "")];
        let path =
            match schemes.iter().find_map(|(scheme, port)| Some((url.strip_prefix(scheme)?, port)))
            {
                Some((rest, default_port)) => {
                    let (host, path) = rest.split_at(rest.find('/')?);
                    (self.host == host || self.host.strip_suffix(default_port) == Some(host))
                        .then_some(path)?
                }
                None => url,
            };
        match path.starts_with(&self.prefix) {
            true => (path != url).then(|| path.to_owned()),
            false => path.starts_with('/').then(|| format!("{}{path}", self.prefix)),
        }
    }

    /// The page with its links rewritten and all other bytes kept; `None` if it has no such link or grows too large.
    fn page(&self, page: &[u8]) -> Option<Vec<u8>> {
        let (mut element, mut is_url) = (Vec::new(), false);
        let mut emitter = CallbackEmitter::new(|event: CallbackEvent<'_>, span: Span<usize>| {
            match event {
                CallbackEvent::OpenStartTag { name } => name.clone_into(&mut element),
                CallbackEvent::AttributeName { name } => {
                    is_url = elements_with_url(name).iter().any(|one| one.as_bytes() == element)
                }
                CallbackEvent::AttributeValue { .. } if is_url => return Some(span),
                _ => {}
            }
            None
        });
        // Scripts, styles and text areas contain no elements.
        emitter.naively_switch_states(true);
        let (mut rewritten, mut done) = (Vec::new(), 0);
        for mut span in Tokenizer::new_with_emitter(page, emitter).flatten() {
            // html5gum starts the span of an unquoted value after its first byte.
            if page.get(..span.start)?.last().is_some_and(|byte| !b"\"'= \t\r\n".contains(byte)) {
                span.start -= 1;
            }
            let Some(url) = page.get(span.start..span.end).and_then(|url| self.url(url)) else {
                continue;
            };
            rewritten.extend_from_slice(page.get(done..span.start)?);
            rewritten.extend_from_slice(url.as_bytes());
            done = span.end;
            if rewritten.len() > 2 * MAX_PAGE_BYTES {
                return None;
            }
        }
        rewritten.extend_from_slice(&page[done..]);
        (done > 0).then_some(rewritten)
    }
}

/// Reads a whole page. One that is too large, too slow or broken is returned as the body that it was.
async fn read(mut body: Body) -> Result<Bytes, Body> {
    let deadline = tokio::time::Instant::now() + PAGE_TIMEOUT;
    let (mut page, mut failure) = (Vec::new(), None);
    while page.len() <= MAX_PAGE_BYTES && failure.is_none() {
        match tokio::time::timeout_at(deadline, body.frame()).await {
            Ok(None) => return Ok(page.into()),
            Ok(Some(Ok(frame))) => page.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Ok(Some(Err(error))) => failure = Some(Err(error)),
            Err(_) => break,
        }
    }
    let start = std::iter::once(Ok(Frame::data(Bytes::from(page)))).chain(failure);
    Err(StreamBody::new(stream::iter(start).chain(BodyStream::new(body))).boxed_unsync())
}

fn decode(page: &[u8], encoding: &str) -> Option<Vec<u8>> {
    let all = |reader: &mut dyn Read| {
        let mut decoded = Vec::new();
        reader.take(MAX_PAGE_BYTES as u64 + 1).read_to_end(&mut decoded).ok()?;
        (decoded.len() <= MAX_PAGE_BYTES).then_some(decoded)
    };
    match encoding {
        "" => Some(page.to_vec()),
        "gzip" => all(&mut MultiGzDecoder::new(page)),
        // Servers differ in whether they send zlib's header.
        "deflate" => {
            all(&mut ZlibDecoder::new(page)).or_else(|| all(&mut DeflateDecoder::new(page)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn rewrite(media_type: &str, encoding: &str, body: impl Into<Bytes>) -> Bytes {
        let response = Response::builder()
            .header("content-type", media_type)
            .header("content-encoding", encoding);
        let links = Links { prefix: "/P".into(), host: "pod:80".into() };
        let response = links.rewrite(response.body(stdx::serve::full(body)).unwrap()).await;
        response.into_body().collect().await.unwrap().to_bytes()
    }

    #[tokio::test]
    async fn only_absolute_paths_of_the_target_get_the_prefix() {
        // `@` marks the places of the prefix.
        for page in [
            r#"<a href="@/x">ä</a><IMG alt="/a>" SRC = '@/y?a&amp;b&c'/><form action=@/z><a href=@/ id=a>"#,
            "\r\n<a\r\nhref=\"@/x\">\r\n<a href='@/y&amp;'><a href><a href=''><a download href=@/z\r\n>",
            r#"<a href="x"><a href="//other/x"><a href="http://pod:81/"><a href="/P/x"><p href="/x">"#,
            r#"<!-- <a href="/x"> --><script src="@/s">'<a href="/x">'</script><a href="@/">"#,
        ] {
            assert_eq!(
                rewrite("text/html; charset=utf-8", "", page.replace('@', "")).await,
                page.replace('@', "/P")
            );
        }
        let own = "<a href=http://pod:80/a><a href=http://pod/b>";
        assert_eq!(rewrite("text/html", "", own).await, "<a href=/P/a><a href=/P/b>");
        assert_eq!(rewrite("text/plain", "", own).await, own);
    }

    #[tokio::test]
    async fn compressed_pages_are_rewritten_and_unreadable_or_large_ones_pass() {
        let (page, mut gzip) = ("<a href=/x>", Vec::new());
        flate2::read::GzEncoder::new(page.as_bytes(), flate2::Compression::fast())
            .read_to_end(&mut gzip)
            .unwrap();
        assert_eq!(rewrite("text/html", "gzip", gzip).await, "<a href=/P/x>");
        for encoding in ["gzip", "br"] {
            assert_eq!(rewrite("text/html", encoding, page).await, page);
        }
        let large = page.to_owned() + &" ".repeat(MAX_PAGE_BYTES);
        assert!(rewrite("text/html", "", large.clone()).await == large);
    }
}
