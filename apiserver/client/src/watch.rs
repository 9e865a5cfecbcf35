//! Watches: a response that streams one event per line.

use crate::{
    Client, Error, Json, Kind, Resource, Selection,
    client::{read_response, status_error, with_query},
};
use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderValue, Request, header};
use http_body_util::BodyExt;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::marker::PhantomData;
use stdx::serve::Body;
use url::form_urlencoded::Serializer;

/// Annotation of the bookmark after the initial events.
const INITIAL_END: &str = "k8s.io/initial-events-end";
/// A watch ends after this time up to twice as long, so that watches spread over all masters again
/// after one was down.
const MIN_TIMEOUT_SECONDS: u64 = 300;
/// Media type of responses with metadata only.
pub(crate) const METADATA: &str =
    "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";

/// Start of a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// All existing objects as `Added` events, followed by a bookmark.
    Initial,
    /// Changes after this resource version.
    After(String),
}

/// Watch event.
#[derive(Clone, Debug, PartialEq)]
pub enum Event<T> {
    /// The object was created, or has begun to match the selector.
    Added(T),
    Modified(T),
    /// Last state of an object that was deleted, or no longer matches the selector.
    Deleted(T),
    /// Progress without a change.
    Bookmark {
        /// All changes up to this resource version have been sent.
        revision: String,
        /// All initial objects have been sent.
        initial_end: bool,
    },
}

impl<T> Event<T> {
    /// Converts the object.
    fn map<U, E>(self, read: impl FnOnce(T) -> Result<U, E>) -> Result<Event<U>, E> {
        Ok(match self {
            Self::Added(object) => Event::Added(read(object)?),
            Self::Modified(object) => Event::Modified(read(object)?),
            Self::Deleted(object) => Event::Deleted(read(object)?),
            Self::Bookmark { revision, initial_end } => Event::Bookmark { revision, initial_end },
        })
    }
}

pub struct Watch<T> {
    events: RawWatch,
    kind: PhantomData<fn() -> T>,
}

/// A watch that doesn't decode the objects.
pub struct RawWatch {
    body: Body,
    buffer: BytesMut,
    /// Length of the buffer's prefix that contains no line end.
    scanned: usize,
    path: String,
}

/// A line of the stream.
#[derive(Deserialize)]
struct Line<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    #[serde(borrow)]
    object: &'a RawValue,
}

#[derive(Deserialize)]
struct Bookmark {
    metadata: k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta,
}

impl Client {
    pub async fn watch<K: Kind>(
        &self,
        selection: &Selection,
        start: &Start,
    ) -> Result<Watch<K>, Error> {
        let events = self.watch_raw(&K::resource(), selection, start, None).await?;
        Ok(Watch { events, kind: PhantomData })
    }

    /// Watches any resource without decoding the objects, in the media type `accept`.
    pub(crate) async fn watch_raw(
        &self,
        resource: &Resource,
        selection: &Selection,
        start: &Start,
        accept: Option<&'static str>,
    ) -> Result<RawWatch, Error> {
        let path = with_query(resource.collection(&selection.namespace), &query(selection, start));
        self.watch_path(path, accept).await
    }

    /// Watches at a path that includes the query.
    pub async fn watch_path(
        &self,
        path: String,
        accept: Option<&'static str>,
    ) -> Result<RawWatch, Error> {
        let mut request = Request::new(Bytes::new());
        let bad = |_| Error::Config(format!("invalid request path {path:?}"));
        *request.uri_mut() = path.parse().map_err(bad)?;
        if let Some(accept) = accept {
            request.headers_mut().insert(header::ACCEPT, HeaderValue::from_static(accept));
        }
        let response = self.call(request).await?;
        if !response.status().is_success() {
            let code = response.status().as_u16();
            return Err(match read_response(response).await {
                Err(error) => error,
                Ok(bytes) => status_error(code, &bytes),
            });
        }
        Ok(RawWatch { body: response.into_body(), buffer: BytesMut::new(), scanned: 0, path })
    }
}

fn query(selection: &Selection, start: &Start) -> String {
    let mut query = Serializer::new(String::new());
    query.append_pair("watch", "true").append_pair("allowWatchBookmarks", "true");
    let seconds = MIN_TIMEOUT_SECONDS + rand::random_range(0..MIN_TIMEOUT_SECONDS);
    query.append_pair("timeoutSeconds", &seconds.to_string());
    if !selection.labels.is_empty() {
        query.append_pair("labelSelector", &selection.labels);
    }
    if !selection.fields.is_empty() {
        query.append_pair("fieldSelector", &selection.fields);
    }
    match start {
        Start::Initial => {
            query
                .append_pair("sendInitialEvents", "true")
                .append_pair("resourceVersionMatch", "NotOlderThan");
        }
        Start::After(revision) => {
            query.append_pair("resourceVersion", revision);
        }
    }
    query.finish()
}

impl<T: Json> Watch<T> {
    /// Returns the next event; `None` when the server has ended the watch. An error ends the watch,
    /// except [`Error::Decode`]. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Event<T>, Error>> {
        let event = self.events.next().await?;
        let read =
            |object: Bytes| T::from_json(&object).map_err(|source| self.events.unreadable(source));
        Some(event.and_then(|event| event.map(read)))
    }
}

impl RawWatch {
    /// As [`Watch::next`].
    pub async fn next(&mut self) -> Option<Result<Event<Bytes>, Error>> {
        loop {
            if let Some(end) = memchr::memchr(b'\n', &self.buffer[self.scanned..]) {
                let line = self.buffer.split_to(self.scanned + end);
                self.buffer.advance(1);
                self.scanned = 0;
                if !line.is_empty() {
                    return Some(self.read(&line.freeze()));
                }
                continue;
            }
            self.scanned = self.buffer.len();
            match self.body.frame().await? {
                Ok(frame) => {
                    if let Ok(data) = frame.into_data() {
                        self.take(data);
                    }
                }
                Err(error) => return Some(Err(Error::Broken(error))),
            }
        }
    }

    fn take(&mut self, data: Bytes) {
        if !self.buffer.is_empty() {
            return self.buffer.extend_from_slice(&data);
        }
        match data.try_into_mut() {
            Ok(whole) => self.buffer = whole,
            Err(shared) => self.buffer.extend_from_slice(&shared),
        }
    }

    pub(crate) fn unreadable(&self, source: serde_json::Error) -> Error {
        Error::Decode { path: self.path.clone(), source }
    }

    fn read(&self, line: &Bytes) -> Result<Event<Bytes>, Error> {
        let bad = |source| self.unreadable(source);
        let Line { kind, object } = serde_json::from_slice(line).map_err(bad)?;
        let text = object.get().as_bytes();
        Ok(match kind {
            "ADDED" => Event::Added(line.slice_ref(text)),
            "MODIFIED" => Event::Modified(line.slice_ref(text)),
            "DELETED" => Event::Deleted(line.slice_ref(text)),
            "BOOKMARK" => {
                let Bookmark { metadata } = serde_json::from_slice(text).map_err(bad)?;
                let annotations = metadata.annotations.unwrap_or_default();
                Event::Bookmark {
                    revision: metadata.resource_version.unwrap_or_default(),
                    initial_end: annotations.get(INITIAL_END).is_some_and(|one| one == "true"),
                }
            }
            _ => return Err(status_error(500, text)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use k8s_openapi::api::core::v1::ConfigMap;

    fn watch(chunks: &[&str]) -> Watch<ConfigMap> {
        let (body, buffer) = (testing::chunks(chunks), BytesMut::new());
        let events = RawWatch { body, buffer, scanned: 0, path: "/".into() };
        Watch { events, kind: PhantomData }
    }

    #[tokio::test]
    async fn lines_are_found_wherever_frames_begin_and_end() {
        let mut watch = watch(&[
            r#"{"type":"ADDED","object":{"metadata":{"name":"a"}}}"#,
            "\n\n",
            r#"{"type":"DELETED","ob"#,
            r#"ject":{"metadata":{"name":"b"}}}"#,
            "\n{\"type\":\"BOOKMARK\",\"object\":{\"kind\":\"ConfigMap\",\"metadata\":",
            r#"{"resourceVersion":"7","annotations":{"k8s.io/initial-events-end":"true"}}}}"#,
            "\n",
        ]);
        let named = |name: &str| {
            let mut object = ConfigMap::default();
            object.metadata.name = Some(name.into());
            object
        };
        let mut events = Vec::new();
        while let Some(event) = watch.next().await {
            events.push(event.expect("a good line"));
        }
        let end = Event::Bookmark { revision: "7".into(), initial_end: true };
        assert_eq!(events, [Event::Added(named("a")), Event::Deleted(named("b")), end]);
    }

    #[tokio::test]
    async fn an_error_event_becomes_the_status_of_an_error() {
        let mut watch = watch(&[concat!(
            r#"{"type":"ERROR","object":{"kind":"Status","apiVersion":"v1","metadata":{},"#,
            r#""status":"Failure","message":"too old","reason":"Expired","code":410}}"#,
            "\n"
        )]);
        let error = watch.next().await.expect("an event").expect_err("an error status");
        assert!(error.is_expired());
        assert_eq!(error.to_string(), "too old");
    }
}
