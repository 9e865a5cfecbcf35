//! The topic `overview`. The page subscribes to each part on its own, and gets a small summary whenever that changes.

mod census;
mod masters;
mod nodes;
mod rules;
#[cfg(test)]
mod tests;

use api::status::Status;
use client::Resource;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;
use tokio::time::MissedTickBehavior;

use self::census::{Census, Summary};
use crate::list_watch::{Form, ListWatch, Source, Update};
use crate::{api_path, sink::Sink, user::User};

const SEND_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Deserialize)]
pub(crate) struct Parameters {
    /// `masters`, `nodes`, or a resource of [`rules::RULES`].
    part: String,
    #[serde(default)]
    namespace: String,
}

pub(crate) async fn run(user: User, parameters: Parameters, sink: Sink) -> Result<(), Status> {
    api_path::check_namespace(&parameters.namespace)?;
    let watch = |path, form| {
        ListWatch::new(user.client.clone(), Source { path, form, ..Source::default() })
    };
    match parameters.part.as_str() {
        "masters" => masters::poll(&user, &sink).await,
        "nodes" => {
            let (sender, loads) = tokio::sync::watch::channel(Ok(Value::Null));
            let mut summary = nodes::Nodes::new(loads);
            let watch = watch("/api/v1/nodes".into(), Form::Objects);
            tokio::select! {
                ended = follow(watch, &mut summary, &sink) => ended,
                () = nodes::poll_loads(&user.client, &sender) => Ok(()),
            }
        }
        part => {
            let (name, rule) =
                rules::RULES.into_iter().find(|(name, _)| *name == part).ok_or_else(|| {
                    Status::bad_request(&format!("the overview has no part {part:?}"))
                })?;
            let (plural, group) = name.split_once('.').unwrap_or((name, ""));
            let [group, version, plural] = [group, "v1", plural].map(Into::into);
            let resource = Resource { group, version, plural, namespaced: true };
            let watch = watch(resource.collection(&parameters.namespace), Form::Table);
            follow(watch, &mut Census::new(rule), &sink).await
        }
    }
}

/// Sends the summary of a collection, also while a long list is still being read.
async fn follow(
    mut watch: ListWatch,
    summary: &mut dyn Summary,
    sink: &Sink,
) -> Result<(), Status> {
    let mut ticks = tokio::time::interval(SEND_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut sent, mut is_complete, mut is_current) = (Value::Null, false, false);
    loop {
        let update = tokio::select! {
            _ = ticks.tick() => None,
            update = watch.next() => Some(update?),
        };
        let is_due = matches!(update, None | Some(Update::Synced));
        match update {
            None => {}
            Some(Update::Reset) => {
                (is_complete, is_current) = (false, false);
                summary.clear();
            }
            Some(Update::Columns(json)) => summary.set_columns(&json),
            Some(Update::Put(json)) => {
                is_current = true;
                summary.put(&json).map_err(unreadable)?;
            }
            Some(Update::Removed(json)) => summary.remove(&json).map_err(unreadable)?,
            Some(Update::Synced) => (is_complete, is_current) = (true, true),
            Some(Update::Retrying(status)) => {
                (sent, is_current) = (Value::Null, false);
                sink.retrying(&status).await;
            }
        }
        if is_due && is_current {
            let mut message = summary.message(Timestamp::now());
            message["complete"] = is_complete.into();
            if message != sent {
                sink.send(&message).await;
                sent = message;
            }
        }
    }
}

fn unreadable(error: serde_json::Error) -> Status {
    Status::internal(&format!("the API server sent an unreadable object: {error}"))
}
