//! Topic `watch`: a live collection, in batches that keep only the last change of each object.

use crate::api_path;
use crate::list_watch::{Form, ListWatch, Source, Update};
use crate::sink::Sink;
use crate::user::User;
use api::status::Status;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, timeout_at};

/// Time for which a batch waits for further changes.
const BATCH_DELAY: Duration = Duration::from_millis(30);
/// Size at which a batch is sent without waiting.
const BATCH_BYTES: usize = 256 << 10;
/// Columns of a kind whose server has no tables.
const NAME_ONLY: &str = r#"[{"name":"Name","type":"string","format":"name","priority":0}]"#;

pub(crate) async fn run(user: User, source: Source, sink: Sink) -> Result<(), Status> {
    if api_path::check(&source.path)?.is_some() {
        return Err(Status::bad_request("a subresource can't be watched"));
    }
    let form = source.form;
    let mut updates = ListWatch::new(user.client, source);
    let unreadable = |error| Status::internal(&format!("unreadable object: {error}"));
    loop {
        let mut batch = Batch { form, ..Batch::default() };
        batch.add(updates.next().await?).map_err(unreadable)?;
        let due = Instant::now() + BATCH_DELAY;
        while !batch.synced && batch.failure.is_none() && batch.bytes < BATCH_BYTES {
            let Ok(update) = timeout_at(due, updates.next()).await else { break };
            batch.add(update?).map_err(unreadable)?;
        }
        batch.send(&sink).await;
    }
}

#[derive(Default)]
struct Batch {
    form: Form,
    reset: bool,
    columns: Option<Box<RawValue>>,
    /// By `namespace/name`; `None` is a removal.
    changes: BTreeMap<String, Option<Box<RawValue>>>,
    bytes: usize,
    synced: bool,
    failure: Option<Status>,
}

#[derive(Serialize)]
struct Data<'a> {
    reset: bool,
    columns: Option<&'a RawValue>,
    put: Vec<&'a RawValue>,
    removed: Vec<&'a str>,
    synced: bool,
}

impl Batch {
    fn add(&mut self, update: Update) -> serde_json::Result<()> {
        match update {
            Update::Reset => {
                let columns = (self.form == Form::Table).then(|| serde_json::from_str(NAME_ONLY));
                *self = Self {
                    form: self.form,
                    reset: true,
                    columns: columns.transpose()?,
                    ..Self::default()
                };
            }
            Update::Columns(json) => self.columns = Some(serde_json::from_slice(&json)?),
            Update::Put(json) => {
                let (key, item) = item(&json, self.form)?;
                self.bytes += item.get().len();
                self.changes.insert(key, Some(item));
            }
            Update::Removed(json) => {
                let (key, _) = item(&json, self.form)?;
                self.bytes += key.len();
                self.changes.insert(key, None);
            }
            Update::Synced => self.synced = true,
            Update::Retrying(status) => self.failure = Some(status),
        }
        Ok(())
    }

    async fn send(&self, sink: &Sink) {
        let Self { reset, synced, .. } = *self;
        let (mut put, mut removed) = (Vec::new(), Vec::new());
        for (key, change) in &self.changes {
            match change {
                Some(item) => put.push(&**item),
                None => removed.push(key.as_str()),
            }
        }
        if reset || synced || !self.changes.is_empty() {
            sink.send(&Data { reset, columns: self.columns.as_deref(), put, removed, synced })
                .await;
        }
        if let Some(status) = &self.failure {
            sink.retrying(status).await;
        }
    }
}

#[derive(Deserialize)]
struct TableRow {
    cells: Box<RawValue>,
    object: Object,
}

#[derive(Deserialize)]
struct Object {
    metadata: Metadata,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Metadata {
    uid: String,
    namespace: String,
    name: String,
    creation_timestamp: Option<String>,
    deletion_timestamp: Option<String>,
    labels: Option<Box<RawValue>>,
}

/// A row for the page. It lacks annotations, which are long and may repeat a Secret's data.
#[derive(Serialize)]
struct Row<'a> {
    key: &'a str,
    uid: String,
    namespace: String,
    name: String,
    created: Option<String>,
    deleting: bool,
    labels: Box<RawValue>,
    cells: Box<RawValue>,
}

/// Returns the key of an object or row, and its form for the page.
fn item(json: &[u8], form: Form) -> serde_json::Result<(String, Box<RawValue>)> {
    let (cells, Object { metadata }) =
        match (form == Form::Table).then(|| serde_json::from_slice(json)) {
            Some(Ok(TableRow { cells, object })) => (Some(cells), object),
            _ => (None, serde_json::from_slice(json)?),
        };
    let key = format!("{}/{}", metadata.namespace, metadata.name);
    if form != Form::Table {
        return Ok((key, serde_json::from_slice(json)?));
    }
    let row = to_raw_value(&Row {
        key: &key,
        cells: cells.map_or_else(|| to_raw_value(&[&metadata.name]), Ok)?,
        uid: metadata.uid,
        namespace: metadata.namespace,
        name: metadata.name,
        created: metadata.creation_timestamp,
        deleting: metadata.deletion_timestamp.is_some(),
        labels: metadata.labels.map_or_else(|| serde_json::from_str("{}"), Ok)?,
    })?;
    Ok((key, row))
}
