//! The table of Pod fields against the facts registry, the warnings and the docs.

use super::*;
use api::facts::{Gvk, Ty, registry};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const TABLE: &str = include_str!("table.txt");
const POD: Gvk<'static> = Gvk { group: "", version: "v1", kind: "Pod" };

fn docs() -> String {
    std::fs::read_to_string("../../docs/reference/limitations.md").unwrap()
}

/// The state that the server shows for a Pod with only this field. `[0]` in the path is an item of a list.
fn observed(path: &str) -> &'static str {
    let pod = path.rsplit('.').fold(json!({"any": "value"}), |inner, name| {
        match name.strip_suffix("[0]") {
            Some(name) => json!({name: [inner]}),
            None => json!({name: inner}),
        }
    });
    let mut stored = pod.clone();
    crate::disabled_fields::remove_from_pod(&mut stored, "/spec");
    if stored != pod {
        return "dropped";
    }
    let all = [api::warnings::object(POD, &pod, None), warnings("/spec", &pod, None)].concat();
    let expected = format!("{}: has no effect in this cluster", path.trim_end_matches("[0]"));
    if all.iter().any(|warning| warning.starts_with(&expected)) { "warned" } else { "applied" }
}

/// Compares every place of every field with its row.
fn problems(table: &str, docs: &str) -> Vec<String> {
    let mut rows = BTreeMap::new();
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<&str> = line.split(' ').collect();
        rows.extend(words[2..].iter().map(|field| (format!("{}.{field}", words[0]), words[1])));
    }
    let (mut unused, mut found) = (rows.keys().collect::<BTreeSet<_>>(), BTreeSet::new());
    let spec = registry().kind("", "v1", "Pod").unwrap().path(&["spec"]).unwrap();
    let mut open: Vec<(String, Ty)> = vec![("spec".into(), spec)];
    while let Some((path, ty)) = open.pop() {
        for field in ty.as_struct().iter().flat_map(|one| &one.fields) {
            let (name, inner) = (&*field.json, ty.at(field.ty));
            let key = format!("{}.{name}", ty.name().rsplit('.').next().unwrap());
            let path =
                format!("{path}.{name}{}", if inner.as_list().is_some() { "[0]" } else { "" });
            let (listed, observed) =
                (rows.get(&key).copied().unwrap_or("missing"), observed(&path));
            unused.remove(&key);
            if listed != observed {
                found.insert(format!("{key} is {listed} in the table, but passes as {observed}"));
            } else if listed != "applied" && !is_documented(docs, listed, name) {
                found.insert(format!("{key} is not in the docs"));
            } else if listed == "applied" && name != "volumeClaimTemplate" {
                // That template becomes a claim as a whole.
                open.push((path, inner.elem().unwrap_or(inner)));
            }
        }
    }
    found.extend(unused.iter().map(|key| format!("{key} is not in the registry")));
    found.into_iter().collect()
}

fn is_documented(docs: &str, state: &str, name: &str) -> bool {
    let title = if state == "warned" { "Stored without effect" } else { "Dropped fields" };
    let section =
        docs.split("\n## ").find(|section| section.starts_with(title)).unwrap_or_default();
    section.contains(&format!("`{name}`")) || section.contains(&format!(".{name}`"))
}

#[test]
fn every_field_of_a_pod_is_applied_or_else_documented_and_warned_about_or_dropped() {
    assert_eq!(problems(TABLE, &docs()), [""; 0]);
}

#[test]
fn a_new_field_a_missing_warning_and_a_missing_row_in_the_docs_are_found() {
    let table = TABLE.replace(" hostPID", " hostGone").replace("PodOS applied", "PodOS warned");
    let expected = [
        "PodOS.name is warned in the table, but passes as applied",
        "PodSpec.hostGone is not in the registry",
        "PodSpec.hostPID is missing in the table, but passes as applied",
        "Volume.flocker is not in the docs",
    ];
    assert_eq!(problems(&table, &docs().replace("`flocker`", "")), expected);
}

#[test]
fn bandwidth_annotations_of_a_template_are_warned_about_once() {
    for key in BANDWIDTH {
        let spec = json!({"securityContext": {"seLinuxOptions": {}}});
        let object = json!({"template": {"metadata": {"annotations": {key: "1M"}}, "spec": spec}});
        let expected = format!(
            "template.metadata.annotations[{key}]: has no effect in this cluster: bandwidth is not limited, except on nodes with a CNI plugin for it"
        );
        assert_eq!(warnings("/template/spec", &object, None), [expected]);
        assert_eq!(warnings("/template/spec", &object, Some(&object)), [""; 0]);
        assert!(is_documented(&docs(), "warned", key));
    }
}
