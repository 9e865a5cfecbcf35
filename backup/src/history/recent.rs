//! Reads the versions that the store still has, with lists at exact revisions and watches.

use api::fields::{list_mut, text};
use client::{Client, Error, Kind, ListOptions, Resource, watch::Event};
use http::Method;
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use serde_json::Value;

use super::catalog::Catalog;
use super::content;
use super::versions::Version;
use super::window::Window;

const PAGE_SIZE: u32 = 500;
/// Number of one-second watches in which the changes of an object must arrive.
const MAX_WATCHES: usize = 30;

/// A resource's objects in a namespace, or the one with a name.
#[derive(Clone, Copy)]
pub struct Objects<'a> {
    pub client: &'a Client,
    pub resource: &'a Resource,
    pub namespace: &'a str,
    pub name: Option<&'a str>,
}

impl Objects<'_> {
    fn path(&self, mut options: ListOptions) -> String {
        if let Some(name) = self.name {
            let escaped = name.replace('\\', r"\\").replace(',', r"\,").replace('=', r"\=");
            options.field_selector = format!("metadata.name={escaped}");
        }
        format!("{}?{}", self.resource.collection(self.namespace), options.query())
    }

    /// Lists them at a revision, or now; returns the revision, too.
    pub async fn list(&self, revision: Option<i64>) -> Result<(Vec<Value>, i64), Error> {
        let options = || ListOptions { limit: PAGE_SIZE, ..ListOptions::default() };
        let mut path = self.path(options());
        path.extend(
            revision
                .map(|revision| format!("&resourceVersion={revision}&resourceVersionMatch=Exact")),
        );
        let mut all = Vec::new();
        loop {
            let mut page = self.client.request(Method::GET, &path, None).await?;
            let kind = text(&page, "kind").strip_suffix("List").unwrap_or_default().to_owned();
            let api_version = page["apiVersion"].clone();
            for item in list_mut(&mut page, "items") {
                api::fields::set_if_null(item, "kind", kind.clone());
                api::fields::set_if_null(item, "apiVersion", api_version.clone());
                all.push(item.take());
            }
            match text(&page, "/metadata/continue") {
                "" => return Ok((all, revision_of(&page))),
                token => {
                    path = self.path(ListOptions { continue_token: token.into(), ..options() })
                }
            }
        }
    }

    /// The versions of one object, and the revision from which none is missing.
    pub async fn versions(&self) -> Result<(Vec<Version>, i64), Error> {
        let mut all = Window::new(usize::MAX, usize::MAX);
        let oldest = self.read_versions(&mut all).await?;
        Ok((all.into_versions(), oldest))
    }

    /// Like [`versions`](Self::versions), but holds no more than fit into a window.
    pub async fn read_versions(&self, versions: &mut Window) -> Result<i64, Error> {
        match self.try_versions(versions).await {
            // The store was compacted meanwhile.
            Err(error) if error.is_expired() => self.try_versions(versions).await,
            other => other,
        }
    }

    /// Finds the oldest revision that is not compacted by bisection, because the API doesn't tell it.
    async fn oldest_revision(&self, now: i64) -> Result<i64, Error> {
        let (mut compacted, mut oldest) = (0, now);
        while oldest - compacted > 1 {
            let middle = oldest.midpoint(compacted);
            match self.list(Some(middle)).await {
                Ok(_) => oldest = middle,
                Err(error) if error.is_expired() => compacted = middle,
                Err(error) => return Err(error),
            }
        }
        Ok(oldest)
    }

    async fn try_versions(&self, versions: &mut Window) -> Result<i64, Error> {
        let (present, now) = self.list(None).await?;
        let oldest = self.oldest_revision(now).await?;
        let (first, _) = self.list(Some(oldest)).await?;
        versions.clear();
        for object in first {
            let (revision, bytes) = (revision_of(&object), object.to_string().len());
            versions.push(Version { revision, object: Some(object), backup: None }, bytes);
        }
        for _ in 0..MAX_WATCHES {
            let after = versions.last().map_or(oldest, |last| last.revision.max(oldest));
            self.changes(after, versions).await?;
            let is_complete = match (versions.last(), present.first()) {
                (last, Some(present)) => {
                    last.is_some_and(|last| last.revision >= revision_of(present))
                }
                (last, None) => {
                    last.is_none_or(|last| last.object.is_none() || last.revision > now)
                }
            };
            if is_complete {
                return Ok(oldest);
            }
        }
        Err(Error::refused(504, "Timeout", "the changes of the object did not arrive in time"))
    }

    async fn changes(&self, after: i64, versions: &mut Window) -> Result<(), Error> {
        let path = self
            .path(ListOptions { resource_version: after.to_string(), ..ListOptions::default() });
        let mut events =
            self.client.watch_path(format!("{path}&watch=true&timeoutSeconds=1"), None).await?;
        // A line that is cut off comes again in the next watch.
        while let Some(event) = events.next().await {
            let (json, exists) = match event? {
                Event::Added(json) | Event::Modified(json) => (json, true),
                Event::Deleted(json) => (json, false),
                Event::Bookmark { .. } => continue,
            };
            let object: Value = serde_json::from_slice(&json)
                .map_err(|source| Error::Decode { path: path.clone(), source })?;
            let (revision, object) = (revision_of(&object), exists.then_some(object));
            versions.push(Version { revision, object, backup: None }, json.len());
        }
        Ok(())
    }
}

/// The oldest revision at which a namespace can be read.
pub async fn oldest_revision(client: &Client, namespace: &str) -> Result<i64, Error> {
    let itself =
        Objects { client, resource: &Namespace::resource(), namespace, name: Some(namespace) };
    itself.oldest_revision(itself.list(None).await?.1).await
}

/// A Namespace and its objects at a revision.
pub async fn namespace(
    client: &Client,
    catalog: &Catalog,
    namespace: &str,
    revision: i64,
) -> Result<Vec<Value>, Error> {
    let itself =
        Objects { client, resource: &Namespace::resource(), namespace, name: Some(namespace) };
    let (mut all, _) = itself.list(Some(revision)).await?;
    for kind in catalog.namespaced() {
        if !content::is_transient((&kind.resource.group, &kind.kind)) {
            match (Objects { resource: &kind.resource, name: None, ..itself })
                .list(Some(revision))
                .await
            {
                // Its definition was deleted meanwhile.
                Err(error) if error.is_not_found() => {}
                listed => all.extend(listed?.0),
            }
        }
    }
    Ok(all)
}

/// Names of the namespaced custom resources that existed at a revision and are no longer served.
pub async fn lost_definitions(
    client: &Client,
    catalog: &Catalog,
    revision: i64,
) -> Result<Vec<String>, Error> {
    let definitions = Objects {
        client,
        resource: &CustomResourceDefinition::resource(),
        namespace: "",
        name: None,
    };
    let (all, _) = definitions.list(Some(revision)).await?;
    let names = all
        .iter()
        .filter(|one| one["spec"]["scope"] == "Namespaced")
        .map(|one| text(one, "/metadata/name"));
    Ok(names.filter(|name| catalog.find(name).is_none()).map(str::to_owned).collect())
}

pub(super) fn revision_of(object: &Value) -> i64 {
    text(object, "/metadata/resourceVersion").parse().unwrap_or(0)
}
