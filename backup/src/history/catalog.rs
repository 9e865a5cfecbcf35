//! The kinds that a cluster keeps in its own store.

use api::fields::{flag, has, list, text, texts};
use client::{Client, Error, Resource};
use http::Method;
use serde_json::Value;

/// A kind in one version.
#[derive(Clone, Debug)]
pub struct ServedKind {
    pub resource: Resource,
    pub kind: String,
    /// Plural, singular and short names.
    names: Vec<String>,
}

/// Kinds in all served versions, the preferred one first.
pub struct Catalog(Vec<ServedKind>);

impl Catalog {
    pub async fn discover(client: &Client) -> Result<Self, Error> {
        let groups = client.request(Method::GET, "/apis", None).await?;
        let services = match client
            .request(Method::GET, "/apis/apiregistration.k8s.io/v1/apiservices", None)
            .await
        {
            Err(error) if error.is_forbidden() => Value::Null,
            other => other?,
        };
        // Aggregated API servers have stores and revisions of their own.
        let aggregated =
            list(&services, "items").iter().filter(|service| has(service, "/spec/service"));
        let aggregated: Vec<_> = aggregated
            .map(|service| text(service, "/spec/group"))
            .chain(["metrics.k8s.io"])
            .collect();
        let mut kinds = Self::of_version(client, "", "v1").await?;
        for group in list(&groups, "groups")
            .iter()
            .filter(|group| !aggregated.contains(&text(group, "name")))
        {
            for version in list(group, "versions") {
                kinds.extend(
                    Self::of_version(client, text(group, "name"), text(version, "version")).await?,
                );
            }
        }
        Ok(Self(kinds))
    }

    async fn of_version(
        client: &Client,
        group: &str,
        version: &str,
    ) -> Result<Vec<ServedKind>, Error> {
        let path = if group.is_empty() {
            format!("/api/{version}")
        } else {
            format!("/apis/{group}/{version}")
        };
        let served = match client.request(Method::GET, &path, None).await {
            // Its definition was deleted meanwhile.
            Err(error) if error.is_not_found() => Value::Null,
            other => other?,
        };
        let stored =
            list(&served, "resources").iter().filter(|one| texts(one, "verbs").contains(&"watch"));
        let kind = |one: &Value| ServedKind {
            resource: Resource {
                group: group.to_owned().into(),
                version: version.to_owned().into(),
                plural: text(one, "name").to_owned().into(),
                namespaced: flag(one, "namespaced"),
            },
            kind: text(one, "kind").to_owned(),
            names: ["name", "singularName", "kind"]
                .iter()
                .map(|field| text(one, field))
                .chain(texts(one, "shortNames"))
                .map(str::to_lowercase)
                .collect(),
        };
        Ok(stored.map(kind).collect())
    }

    /// Finds a kind by a name that kubectl takes: `deploy`, `Deployment`, `deployments.apps`, `deployments.v1.apps`.
    pub fn find(&self, given: &str) -> Option<&ServedKind> {
        let given = given.to_lowercase();
        let (name, suffix) = given.split_once('.').unwrap_or((&given, ""));
        self.0.iter().find(|one| {
            let Resource { group, version, .. } = &one.resource;
            let has_suffix =
                suffix.is_empty() || suffix == group || suffix == format!("{version}.{group}");
            has_suffix && !name.is_empty() && one.names.iter().any(|known| known == name)
        })
    }

    /// The kind of an object or of an owner reference, in its version.
    pub fn of(&self, object: &Value) -> Option<&ServedKind> {
        let (_, version) = api::facts::split_api_version(text(object, "apiVersion"));
        self.0.iter().find(|one| one.has(object) && one.resource.version == version)
    }

    /// Each namespaced kind once.
    pub(super) fn namespaced(&self) -> Vec<&ServedKind> {
        let mut seen = std::collections::HashSet::new();
        self.0
            .iter()
            .filter(|one| one.resource.namespaced && seen.insert((&one.resource.group, &one.kind)))
            .collect()
    }
}

impl ServedKind {
    /// Whether an object is of this kind, in any version.
    pub fn has(&self, object: &Value) -> bool {
        group_kind(object) == (&*self.resource.group, &*self.kind)
    }
}

pub(super) fn group_kind(object: &Value) -> (&str, &str) {
    (api::facts::split_api_version(text(object, "apiVersion")).0, text(object, "kind"))
}
