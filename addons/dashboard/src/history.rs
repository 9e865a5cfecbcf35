//! `GET /gateway/history`: the versions of an object that the store still has, as in `trireme history --no-backups`.

use api::status::Status;
use backup::history::{Entry, Timeline, describe, recent::Objects};
use client::Resource;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{call::Call, failure::status_of, user::User};

const MAX_VERSIONS: usize = 200;
/// Size of a response after which no older version is added.
const MAX_BYTES: usize = 4 << 20;

#[derive(Deserialize)]
struct Query {
    #[serde(default)]
    group: String,
    version: String,
    plural: String,
    #[serde(default)]
    namespace: String,
    name: String,
    /// `show` asks for the values of a Secret.
    secrets: Option<String>,
}

pub(crate) async fn get(user: User, call: Call) -> Result<Value, Status> {
    let Query { group, version, plural, namespace, name, secrets } = call.query()?;
    // They become segments of a path.
    let optional = [&group, &namespace].into_iter().filter(|part| !part.is_empty());
    for part in optional.chain([&version, &plural]) {
        if !api::meta::dns1123_subdomain(part).is_empty() {
            return Err(Status::bad_request(&format!("{part:?} is not a valid name")));
        }
    }
    let [group, version, plural] = [group, version, plural].map(Into::into);
    let resource = &Resource { group, version, plural, namespaced: !namespace.is_empty() };
    let objects =
        Objects { client: &user.client, resource, namespace: &namespace, name: Some(&name) };
    let (versions, oldest) = objects.versions().await.map_err(status_of)?;
    // Without permission for it, the times are those that the object records.
    let timeline = Timeline::read(std::slice::from_ref(&user.client)).await.unwrap_or_default();
    Ok(newest(describe(versions, oldest, &timeline, secrets.as_deref() == Some("show"))))
}

/// The response: newest first, within the limits.
fn newest(entries: Vec<Entry>) -> Value {
    let (total, mut versions, mut bytes) = (entries.len(), Vec::new(), 0);
    for entry in entries.into_iter().rev().take(MAX_VERSIONS) {
        let mut version = json!(entry);
        api::fields::remove(&mut version, "/object/metadata/managedFields");
        bytes += version.to_string().len();
        versions.push(version);
        if bytes > MAX_BYTES {
            break;
        }
    }
    json!({"omitted": total - versions.len(), "versions": versions})
}

#[cfg(test)]
mod tests {
    use super::*;
    use backup::history::Version;

    #[test]
    fn a_long_or_large_history_loses_its_oldest_versions() {
        for (count, size, omitted) in [(3, 1, 0), (205, 1, 5), (6, MAX_BYTES / 4, 2)] {
            let object = Some(json!({"data": "x".repeat(size)}));
            let versions = (1..=count).map(|revision| Version {
                revision,
                object: object.clone(),
                backup: None,
            });
            let response = newest(describe(versions.collect(), 0, &Timeline::default(), false));
            assert_eq!(
                [&response["versions"][0]["revision"], &response["omitted"]],
                [count, omitted]
            );
        }
    }
}
