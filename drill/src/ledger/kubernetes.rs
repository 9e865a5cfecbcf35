//! The ledger in Kubernetes: a ConfigMap for each page.

use super::Ledger;
use crate::error::{Error, Result};
use crate::{history::Seen, masters};
use async_trait::async_trait;
use client::watch::{Event, Start};
use client::{Client, Kind, ListOptions, Patch, Selection};
use futures::stream::{self, BoxStream, StreamExt};
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::json;
use std::collections::BTreeSet;

pub(crate) struct ConfigMaps {
    pub client: Client,
    pub namespace: String,
}

fn revision(page: &ConfigMap) -> Result<i64> {
    let text = page.metadata.resource_version.as_deref().unwrap_or_default();
    text.parse().map_err(|_| Error::Refused(format!("resourceVersion {text:?} is not a number")))
}

#[async_trait]
impl Ledger for ConfigMaps {
    async fn write(&self, page: usize, value: u64) -> Result<i64> {
        let name = format!("page-{page}");
        // The client would repeat any other kind of patch after a broken connection.
        let patch = json!([
            {"op": "replace", "path": "/data/register", "value": value.to_string()},
            {"op": "add", "path": format!("/data/{value}"), "value": ""},
        ]);
        let send =
            || self.client.patch::<ConfigMap>(&self.namespace, &name, Patch::Json(patch.clone()));
        match send().await {
            Err(error) if error.is_not_found() => {}
            other => return revision(&other?),
        }
        let empty = json!({"metadata": {"name": name}, "data": {"register": ""}});
        masters::create(&self.client, &ConfigMap::resource().collection(&self.namespace), &empty)
            .await?;
        revision(&send().await?)
    }

    async fn read(&self, page: usize) -> Result<Option<Seen>> {
        let page = self.client.find::<ConfigMap>(&self.namespace, &format!("page-{page}")).await?;
        let Some(page) = page else { return Ok(None) };
        let revision = revision(&page)?;
        Ok(page
            .data
            .and_then(|data| Some(Seen { value: data.get("register")?.parse().ok()?, revision })))
    }

    async fn entries(&self) -> Result<BTreeSet<u64>> {
        let pages = self.client.list::<ConfigMap>(&self.namespace, &ListOptions::default()).await?;
        let entries = pages.items.into_iter().filter_map(|page| page.data).flatten();
        Ok(entries.filter_map(|(key, _)| key.parse().ok()).collect())
    }

    async fn watch(&self, after: i64) -> Result<BoxStream<'static, Result<i64>>> {
        let selection = Selection { namespace: self.namespace.clone(), ..Selection::default() };
        let watch =
            self.client.watch::<ConfigMap>(&selection, &Start::After(after.to_string())).await?;
        let changes = stream::unfold(watch, |mut watch| async move {
            loop {
                let change = match watch.next().await? {
                    Ok(Event::Added(page) | Event::Modified(page) | Event::Deleted(page)) => {
                        revision(&page)
                    }
                    Ok(Event::Bookmark { .. }) => continue,
                    Err(error) => Err(error.into()),
                };
                return Some((change, watch));
            }
        });
        Ok(changes.boxed())
    }
}
