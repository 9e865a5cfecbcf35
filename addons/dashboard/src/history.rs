//! `GET /gateway/history`: the versions of an object that the store still has, as in `trireme history --no-backups`.

use api::status::Status;
use backup::history::{Entry, Timeline, Window, describe, recent::Objects};
use client::Resource;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{call::Call, failure::status_of, user::User};

const MAX_VERSIONS: usize = 200;
/// Size of the versions in memory, and that of a response after which no older version is added.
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
    let mut window = Window::new(MAX_VERSIONS + 1, MAX_BYTES);
    let oldest = objects.read_versions(&mut window).await.map_err(status_of)?;
    // Without permission for it, the times are those that the object records.
    let timeline = Timeline::read(std::slice::from_ref(&user.client)).await.unwrap_or_default();
    let (dropped, shows_secrets) = (window.dropped(), secrets.as_deref() == Some("show"));
    Ok(newest(describe(window.into_versions(), oldest, &timeline, shows_secrets), dropped))
}

/// The response: newest first, within the limits.
fn newest(entries: Vec<Entry>, dropped: usize) -> Value {
    let (total, mut versions, mut bytes) = (dropped + entries.len(), Vec::new(), 0);
    // A version whose predecessor was dropped would look like the object's creation.
    for entry in entries.into_iter().skip(dropped.min(1)).rev().take(MAX_VERSIONS) {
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
        let cases =
            [(3, 1, 3, 0), (205, 1, 201, 5), (60, MAX_BYTES / 4, 4, 57), (5, MAX_BYTES, 2, 4)];
        for (count, size, held, omitted) in cases {
            let mut window = Window::new(MAX_VERSIONS + 1, MAX_BYTES);
            for revision in 1..=count {
                let object = Some(json!({"data": "x".repeat(size)}));
                window.push(Version { revision, object, backup: None }, size);
            }
            let (dropped, versions) = (window.dropped(), window.into_versions());
            assert_eq!(versions.len(), held);
            let response = newest(describe(versions, 0, &Timeline::default(), false), dropped);
            assert_eq!(
                [&response["versions"][0]["revision"], &response["omitted"]],
                [count, omitted]
            );
            let oldest = response["versions"].as_array().unwrap().last().unwrap();
            assert_eq!(oldest["operation"], if omitted == 0 { "created" } else { "updated" });
        }
    }
}
