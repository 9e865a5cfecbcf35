//! NodeMetrics and PodMetrics: get and list, as objects or as a table.

use crate::usage::{Sample, Store, Usage};
use api::selector::{Fields, Labels};
use api::{quantity::Quantity, status::Status};
use client::{Informer, Partial};
use http::{Method, header, request::Parts};
use k8s_openapi::{api::core::v1::Node, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

pub(crate) const GROUP: &str = "metrics.k8s.io";

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Node,
    Pod,
}

impl Kind {
    pub(crate) fn plural(self) -> &'static str {
        match self {
            Self::Node => "nodes",
            Self::Pod => "pods",
        }
    }
}

pub(crate) struct Query {
    pub(crate) version: String,
    pub(crate) kind: Kind,
    pub(crate) namespace: Option<String>,
    pub(crate) name: Option<String>,
    pub(crate) fields: Fields,
    labels: Labels,
    wants_table: bool,
}

impl Query {
    pub(crate) fn parse(request: &Parts) -> Result<Self, Status> {
        let unknown =
            || Status::new(404, "NotFound", "the server could not find the requested resource");
        let parts: Vec<&str> = request.uri.path().trim_matches('/').split('/').collect();
        let ["apis", GROUP, version @ ("v1" | "v1beta1"), ref rest @ ..] = parts[..] else {
            return Err(unknown());
        };
        let (kind, namespace, name) = match *rest {
            ["nodes"] => (Kind::Node, None, None),
            ["nodes", name] => (Kind::Node, None, Some(name)),
            ["pods"] => (Kind::Pod, None, None),
            ["namespaces", namespace, "pods"] => (Kind::Pod, Some(namespace), None),
            ["namespaces", namespace, "pods", name] => (Kind::Pod, Some(namespace), Some(name)),
            _ => return Err(unknown()),
        };
        let parameter = |name: &str| {
            let mut all = url::form_urlencoded::parse(request.uri.query().unwrap_or("").as_bytes());
            all.find(|pair| pair.0 == name).map(|pair| pair.1.into_owned()).unwrap_or_default()
        };
        if request.method != Method::GET || matches!(&*parameter("watch"), "true" | "1") {
            let text = "the server does not allow this method on the requested resource";
            return Err(Status::new(405, "MethodNotAllowed", text));
        }
        let invalid = |error: api::selector::Error| Status::bad_request(&error.to_string());
        let fields = Fields::parse(&parameter("fieldSelector")).map_err(invalid)?;
        let is_unknown = |path: &&str| !["metadata.name", "metadata.namespace"].contains(path);
        if let Some(path) = fields.paths().find(is_unknown) {
            return Err(Status::bad_request(&format!(
                r#"{path:?} is not a known field selector: only "metadata.name", "metadata.namespace""#
            )));
        }
        let accept = request.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
        Ok(Self {
            version: version.to_owned(),
            kind,
            namespace: namespace.map(str::to_owned),
            name: name.map(str::to_owned),
            fields,
            labels: Labels::parse(&parameter("labelSelector")).map_err(invalid)?,
            wants_table: accept.is_some_and(|accept| accept.contains("as=Table")),
        })
    }

    fn selects(&self, meta: &ObjectMeta) -> bool {
        let field = |path: &str| {
            let value = if path == "metadata.name" { &meta.name } else { &meta.namespace };
            value.clone().unwrap_or_default()
        };
        (self.name.is_none() || self.name == meta.name)
            && self.fields.matches(field)
            && self.labels.matches_with(|key| meta.labels.as_ref()?.get(key).map(String::as_str))
    }
}

/// An object and its total usage.
type Item = (Value, Usage);

pub(crate) struct Resources {
    pub(crate) nodes: Informer<Node>,
    pub(crate) pods: Informer<Partial>,
    pub(crate) store: Arc<Store>,
}

impl Resources {
    pub(crate) fn is_ready(&self) -> bool {
        self.pods.has_synced() && self.store.read().values().any(|one| one.node.usage.is_some())
    }

    pub(crate) fn read(&self, query: &Query) -> Result<Value, Status> {
        let (kind, items) = match query.kind {
            Kind::Node => ("NodeMetrics", self.of_nodes(query)),
            Kind::Pod => ("PodMetrics", self.of_pods(query)),
        };
        let mut body = match (&query.name, items.first()) {
            (Some(name), None) => return Err(Status::not_found(GROUP, query.kind.plural(), name)),
            _ if query.wants_table => return Ok(table(&items)),
            (Some(_), Some((object, _))) => object.clone(),
            (None, _) => {
                json!({"metadata": {}, "items": Vec::from_iter(items.iter().map(|one| &one.0))})
            }
        };
        body["kind"] = format!("{kind}{}", if query.name.is_some() { "" } else { "List" }).into();
        body["apiVersion"] = format!("{GROUP}/{}", query.version).into();
        Ok(body)
    }

    fn of_nodes(&self, query: &Query) -> Vec<Item> {
        let store = self.store.read();
        let items = BTreeMap::from_iter(store.iter()).into_iter().filter_map(|(name, scrape)| {
            let node = self.nodes.get("", name).filter(|node| query.selects(&node.metadata))?;
            let usage = scrape.node.usage?;
            Some(item(&node.metadata, usage, "usage", quantities(usage)))
        });
        items.collect()
    }

    fn of_pods(&self, query: &Query) -> Vec<Item> {
        let store = self.store.read();
        let all = store.values().flat_map(|scrape| &scrape.pods);
        let all = all.filter(|(key, _)| query.namespace.as_ref().is_none_or(|one| *one == key.0));
        let items =
            BTreeMap::from_iter(all).into_iter().filter_map(|((namespace, name), samples)| {
                let pod =
                    self.pods.get(namespace, name).filter(|pod| query.selects(&pod.metadata))?;
                pod_item(&pod.metadata, samples)
            });
        items.collect()
    }
}

/// A Pod has figures only if all of its containers have: a part would look like less load.
fn pod_item(meta: &ObjectMeta, samples: &BTreeMap<String, Sample>) -> Option<Item> {
    let usages: Vec<Usage> = samples.values().map(|one| one.usage).collect::<Option<_>>()?;
    let total = usages.iter().copied().reduce(|sum, one| Usage {
        nano_cores: sum.nano_cores.saturating_add(one.nano_cores),
        memory_bytes: sum.memory_bytes.saturating_add(one.memory_bytes),
        ..if one.at_ms < sum.at_ms { one } else { sum }
    })?;
    let containers = samples.keys().zip(usages);
    let containers =
        containers.map(|(name, usage)| json!({"name": name, "usage": quantities(usage)}));
    Some(item(meta, total, "containers", containers.collect()))
}

fn item(meta: &ObjectMeta, usage: Usage, field: &str, value: Value) -> Item {
    let ObjectMeta { name, namespace, labels, creation_timestamp, .. } = meta.clone();
    let meta = ObjectMeta { name, namespace, labels, creation_timestamp, ..ObjectMeta::default() };
    let at = jiff::Timestamp::from_second(usage.at_ms / 1000).unwrap_or_default();
    let window =
        stdx::go_duration::format_millis(Duration::from_millis(usage.window_ms.unsigned_abs()));
    (json!({"metadata": meta, "timestamp": at.to_string(), "window": window, field: value}), usage)
}

fn quantities(usage: Usage) -> Value {
    let texts = [format!("{}n", usage.nano_cores), format!("{}Ki", usage.memory_bytes / 1024)];
    let [cpu, memory] = texts.map(|text| Quantity::of_validated(&text).to_string());
    json!({"cpu": cpu, "memory": memory})
}

fn table(items: &[Item]) -> Value {
    let columns =
        [("Name", "name"), ("cpu", "quantity"), ("memory", "quantity"), ("Window", "duration")];
    let columns =
        columns.map(|(name, format)| json!({"name": name, "type": "string", "format": format}));
    let rows = items.iter().map(|(object, usage)| {
        let (meta, usage) = (&object["metadata"], quantities(*usage));
        json!({"cells": [meta["name"], usage["cpu"], usage["memory"], object["window"]], "object":
            {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": meta}})
    });
    json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": {},
        "columnDefinitions": columns, "rows": Vec::from_iter(rows)})
}
