//! A collection as a stream of updates: listed in pages, then watched.
//!
//! Unlike an informer it keeps no objects, reads tables too, and ends when access is denied. A watch that loses its
//! master continues at the same resource version; after `410 Gone` the collection is listed again. One that can't be
//! watched, by its kind or by this user, is polled.

use crate::failure::{is_transient, status_of};
use api::status::Status;
use bytes::Bytes;
use client::watch::{Event, RawWatch};
use client::{Client, Error};
use futures::{StreamExt, stream::BoxStream};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::{collections::VecDeque, time::Duration};
use stdx::backoff::Backoff;

/// The first page is short, so that it shows at once.
const FIRST_PAGE_ITEMS: &str = "250";
const PAGE_ITEMS: &str = "2000";
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Duration of one watch request, after which the user's rights are checked again.
const WATCH_SECONDS: &str = "300";
const RETRY_DELAYS: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Source {
    pub path: String,
    pub label_selector: String,
    pub field_selector: String,
    #[serde(rename = "as")]
    pub form: Form,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Form {
    #[default]
    Objects,
    /// Rows of a `Table`; objects if the server has no tables.
    Table,
}

impl Form {
    fn media_type(self) -> &'static str {
        match self {
            Self::Objects => "application/json",
            Self::Table => "application/json;as=Table;g=meta.k8s.io;v=v1,application/json",
        }
    }
}

/// Objects, rows and columns are JSON.
#[derive(Debug, PartialEq)]
pub(crate) enum Update {
    /// A list begins, which replaces all earlier objects.
    Reset,
    Columns(Bytes),
    Put(Bytes),
    Removed(Bytes),
    /// A list is complete, or the watch is back after a failure.
    Synced,
    Retrying(Status),
}

pub(crate) struct ListWatch(BoxStream<'static, Result<Update, Status>>);

impl ListWatch {
    pub(crate) fn new(client: Client, source: Source) -> Self {
        let reader = Reader {
            client,
            source,
            step: Step::List,
            position: Position::default(),
            ready: VecDeque::new(),
            backoff: RETRY_DELAYS,
            is_failing: false,
        };
        let next = |mut reader: Reader| async { Some((reader.next().await, reader)) };
        Self(futures::stream::unfold(reader, next).boxed())
    }

    /// An error is final. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Update, Status> {
        self.0.next().await.expect("the stream is endless")
    }
}

enum Step {
    List,
    Connect,
    Watch(RawWatch),
    Poll,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Position {
    resource_version: String,
    r#continue: String,
}

/// A list or a table.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Page<'a> {
    metadata: Position,
    #[serde(borrow)]
    column_definitions: Option<&'a RawValue>,
    #[serde(borrow, alias = "rows")]
    items: Option<Vec<&'a RawValue>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Object {
    kind: String,
    metadata: Position,
}

struct Reader {
    client: Client,
    source: Source,
    step: Step,
    position: Position,
    ready: VecDeque<Update>,
    backoff: Backoff,
    is_failing: bool,
}

impl Reader {
    async fn next(&mut self) -> Result<Update, Status> {
        loop {
            if let Some(update) = self.ready.pop_front() {
                return Ok(update);
            }
            let Err(status) = self.advance().await.map_err(status_of) else { continue };
            let is_listing = matches!(self.step, Step::List);
            // After a restore from a backup, the cluster may be behind the watch.
            let is_ahead = status.details.as_ref().is_some_and(|details| {
                details.causes.iter().any(|cause| cause.reason == "ResourceVersionTooLarge")
            });
            if status.code == 410 || is_ahead {
                (self.step, self.position) = (Step::List, Position::default());
            } else if is_transient(&status) {
                self.step = if is_listing { Step::List } else { Step::Connect };
                self.is_failing = true;
                self.ready.push_back(Update::Retrying(status));
            } else if !is_listing && matches!(status.code, 403 | 405) {
                self.step = Step::Poll;
            } else {
                return Err(status);
            }
            self.backoff.sleep().await;
        }
    }

    async fn advance(&mut self) -> Result<(), Error> {
        match &mut self.step {
            Step::List => self.list_page().await?,
            Step::Connect => self.connect().await?,
            Step::Watch(watch) => match watch.next().await {
                Some(Ok(event)) => self.apply(event)?,
                None | Some(Err(Error::Broken(_))) => {
                    self.step = Step::Connect;
                    self.backoff.sleep().await;
                }
                Some(Err(error)) => return Err(error),
            },
            Step::Poll => {
                tokio::time::sleep(POLL_INTERVAL).await;
                self.step = Step::List;
            }
        }
        Ok(())
    }

    async fn list_page(&mut self) -> Result<(), Error> {
        let is_first = self.position.r#continue.is_empty();
        let limit = if is_first { FIRST_PAGE_ITEMS } else { PAGE_ITEMS };
        let path = self.path(&[("limit", limit), ("continue", &self.position.r#continue)]);
        let request = http::Request::get(path).header("accept", self.source.form.media_type());
        let request = request
            .body(Bytes::new())
            .map_err(|error| Error::refused(400, "BadRequest", &error.to_string()))?;
        let bytes = client::read_response(self.client.call(request).await?).await?;
        let page: Page = self.decode(&bytes)?;
        let part = |raw: &RawValue| bytes.slice_ref(raw.get().as_bytes());
        if is_first {
            self.ready.push_back(Update::Reset);
            self.ready.extend(page.column_definitions.map(part).map(Update::Columns));
        }
        self.ready.extend(page.items.into_iter().flatten().map(part).map(Update::Put));
        self.position = page.metadata;
        if self.position.r#continue.is_empty() {
            self.ready.push_back(Update::Synced);
            self.is_failing = false;
            self.step =
                if self.position.resource_version.is_empty() { Step::Poll } else { Step::Connect };
        }
        Ok(())
    }

    async fn connect(&mut self) -> Result<(), Error> {
        let path = self.path(&[
            ("watch", "true"),
            ("allowWatchBookmarks", "true"),
            ("timeoutSeconds", WATCH_SECONDS),
            ("resourceVersion", &self.position.resource_version),
        ]);
        let accept = self.source.form.media_type();
        self.step = Step::Watch(self.client.watch_path(path, Some(accept)).await?);
        if std::mem::take(&mut self.is_failing) {
            self.ready.push_back(Update::Synced);
        }
        Ok(())
    }

    fn apply(&mut self, event: Event<Bytes>) -> Result<(), Error> {
        let (bytes, update): (_, fn(Bytes) -> Update) = match event {
            Event::Added(bytes) | Event::Modified(bytes) => (bytes, Update::Put),
            Event::Deleted(bytes) => (bytes, Update::Removed),
            Event::Bookmark { revision, .. } => {
                self.reach(revision);
                return Ok(());
            }
        };
        let object: Object = self.decode(&bytes)?;
        if self.source.form == Form::Table && object.kind == "Table" {
            let rows = self.decode::<Page>(&bytes)?.items.into_iter().flatten();
            self.ready.extend(rows.map(|row| update(bytes.slice_ref(row.get().as_bytes()))));
        } else {
            self.ready.push_back(update(bytes));
        }
        self.reach(object.metadata.resource_version);
        Ok(())
    }

    fn reach(&mut self, resource_version: String) {
        if !resource_version.is_empty() {
            self.position.resource_version = resource_version;
            self.backoff.reset();
        }
    }

    fn path(&self, options: &[(&str, &str)]) -> String {
        let Source { path, label_selector, field_selector, .. } = &self.source;
        let selectors =
            [("labelSelector", label_selector.as_str()), ("fieldSelector", field_selector)];
        let pairs = options.iter().chain(&selectors).filter(|(_, value)| !value.is_empty());
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        format!("{path}?{}", query.extend_pairs(pairs).finish())
    }

    fn decode<'a, T: Deserialize<'a>>(&self, bytes: &'a [u8]) -> Result<T, Error> {
        serde_json::from_slice(bytes)
            .map_err(|source| Error::Decode { path: self.source.path.clone(), source })
    }
}

#[cfg(test)]
mod tests;
