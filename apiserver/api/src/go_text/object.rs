//! Objects as indented JSON with the field names of upstream's internal Go types. Errors about immutable specs show the
//! difference of two such texts.

use serde_json::Value;

use super::{diff, internal_types};
use crate::facts::{Field, Node, Scalar, Struct, Ty, registry, zero};

/// Unified diff of two values of a named type, such as `io.k8s.api.core.v1.PodSpec`, with a line break before the first
/// hunk. Empty if the type is unknown.
pub fn difference(type_name: &str, old: &Value, new: &Value) -> String {
    let Some(ty) = registry().find(type_name) else { return String::new() };
    diff::unified(&lines(ty, old), &lines(ty, new))
}

/// Formats a value of a named type on one line. `null` if the type is unknown.
pub fn shown(type_name: &str, value: &Value) -> String {
    let Some(ty) = registry().find(type_name) else { return "null".to_owned() };
    let mut out = Writer { lines: vec![String::new()], is_indented: false };
    out.value(ty, value, false, 0);
    out.lines.concat()
}

/// Formats a list of values of a named type; an empty one is `null`.
pub fn shown_list(type_name: &str, items: &[Value]) -> String {
    let items: Vec<String> = items.iter().map(|item| shown(type_name, item)).collect();
    if items.is_empty() { "null".to_owned() } else { format!("[{}]", items.join(",")) }
}

fn lines(ty: Ty<'_>, value: &Value) -> Vec<String> {
    let mut out = Writer { lines: vec![String::new()], is_indented: true };
    out.value(ty, value, false, 0);
    out.lines
}

/// Writes JSON, on one line or indented.
struct Writer {
    lines: Vec<String>,
    is_indented: bool,
}

/// A field of an object, or an item of a list.
struct Part<'a> {
    key: Option<String>,
    ty: Ty<'a>,
    value: &'a Value,
    pointer: bool,
}

impl Writer {
    fn write(&mut self, text: &str) {
        if let Some(line) = self.lines.last_mut() {
            line.push_str(text);
        }
    }

    fn new_line(&mut self, depth: usize) {
        if self.is_indented {
            self.lines.push(" ".repeat(depth));
        }
    }

    fn value(&mut self, ty: Ty<'_>, value: &Value, pointer: bool, depth: usize) {
        match (ty.node(), value) {
            (Node::Struct(s), value) if !(pointer && value.is_null()) => {
                self.group(['{', '}'], parts(ty, s, value), depth);
            }
            (Node::List(list), Value::Array(items)) => {
                let ty = ty.at(list.elem);
                let parts = items.iter().map(|value| Part { key: None, ty, value, pointer: false });
                self.group(['[', ']'], parts.collect(), depth);
            }
            (Node::Map(map), Value::Object(entries)) if !entries.is_empty() => {
                let ty = ty.at(map.value);
                let mut entries: Vec<_> = entries.iter().collect();
                entries.sort_by_key(|entry| entry.0);
                let parts = entries.into_iter().map(|(key, value)| {
                    let key = Some(json(&key.as_str().into()));
                    Part { key, ty, value, pointer: false }
                });
                self.group(['{', '}'], parts.collect(), depth);
            }
            (Node::Scalar(Scalar::Any | Scalar::Json | Scalar::RawExtension), value) => {
                self.write(&json(value));
            }
            (
                Node::Scalar(
                    Scalar::SchemaOrBool | Scalar::SchemaOrArray | Scalar::SchemaOrStrings,
                ),
                value,
            ) if !value.is_null() => {
                self.write(&schema_union(ty, value));
            }
            (Node::Scalar(_), Value::Null) if !pointer => self.write(&json(&zero(ty))),
            (Node::Scalar(_), value) => self.write(&json(value)),
            _ => self.write("null"),
        }
    }

    fn group(&mut self, ends: [char; 2], parts: Vec<Part<'_>>, depth: usize) {
        self.write(&ends[0].to_string());
        let count = parts.len();
        for (at, part) in parts.into_iter().enumerate() {
            self.new_line(depth + 1);
            if let Some(key) = part.key {
                self.write(&key);
                self.write(if self.is_indented { ": " } else { ":" });
            }
            self.value(part.ty, part.value, part.pointer, depth + 1);
            if at + 1 < count {
                self.write(",");
            }
        }
        if count > 0 {
            self.new_line(depth);
        }
        self.write(&ends[1].to_string());
    }
}

/// Formats a union of a schema with a boolean or a list, which is a struct in upstream's internal types.
fn schema_union(ty: Ty<'_>, value: &Value) -> String {
    const SCHEMA: &str = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";
    let schema = if value.is_object() { shown(SCHEMA, value) } else { "null".to_owned() };
    let items = value.as_array().map(Vec::as_slice).unwrap_or_default();
    match ty.node() {
        Node::Scalar(Scalar::SchemaOrBool) => {
            format!("{{\"Allows\":{},\"Schema\":{schema}}}", *value != false)
        }
        Node::Scalar(Scalar::SchemaOrArray) => {
            format!("{{\"Schema\":{schema},\"JSONSchemas\":{}}}", shown_list(SCHEMA, items))
        }
        _ => format!(
            "{{\"Schema\":{schema},\"Property\":{}}}",
            json(if value.is_array() { value } else { &Value::Null })
        ),
    }
}

/// The fields of a struct. Upstream formats its internal types, whose fields have no JSON names, and inlines
/// `metadata`. Types of `apimachinery` are not internal: they have JSON names and omit empty fields.
fn parts<'a>(ty: Ty<'a>, s: &'a Struct, value: &'a Value) -> Vec<Part<'a>> {
    let Some(fields) = internal_types::fields(ty.name()) else { return versioned(ty, value) };
    let mut out = Vec::new();
    for internal in fields {
        let inner = value.get(internal.json).unwrap_or(&Value::Null);
        let field = s.fields.iter().find(|field| field.json == internal.json);
        let under = field.map(|field| (field, ty.at(field.ty)));
        let (under, pointer) = match under {
            Some((_, under)) if internal.json == "metadata" => {
                let metadata = under.as_struct().map(|s| parts(under, s, inner));
                out.extend(metadata.into_iter().flatten());
                continue;
            }
            Some((field, under)) => (under, field.pointer),
            // The versioned type doesn't have the field.
            None => (ty, true),
        };
        let key = Some(format!("{:?}", internal.name));
        out.push(Part { key, ty: under, value: inner, pointer });
    }
    out
}

/// The fields of a struct with JSON names that are set.
fn versioned<'a>(ty: Ty<'a>, value: &'a Value) -> Vec<Part<'a>> {
    let fields = internal_types::declared_fields(ty);
    let set = fields.into_iter().filter_map(|field| {
        let value = value.get(field.json.as_ref()).filter(|value| !value.is_null())?;
        Some((field, value))
    });
    let part = |(field, value): (&'a Field, &'a Value)| Part {
        key: Some(format!("{:?}", field.json)),
        ty: ty.at(field.ty),
        value,
        pointer: field.pointer,
    };
    set.map(part).collect()
}

/// Encodes JSON with Go's escape sequences.
pub(crate) fn json(value: &Value) -> String {
    let text = value.to_string();
    text.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changes_of_a_claim_are_a_unified_diff() {
        let claim = |class: &str| {
            json!({"accessModes": ["ReadWriteOnce"], "storageClassName": class,
                   "volumeMode": "Filesystem", "resources": {"requests": {"storage": "1Gi"}}})
        };
        let name = "io.k8s.api.core.v1.PersistentVolumeClaimSpec";
        assert_eq!(
            difference(name, &claim("a"), &claim("b")),
            "\n@@ -10,7 +10,7 @@\n   }\n  },\n  \"VolumeName\": \"\",\n- \"StorageClassName\": \
             \"a\",\n+ \"StorageClassName\": \"b\",\n  \"VolumeMode\": \"Filesystem\",\n  \
             \"DataSource\": null,\n  \"DataSourceRef\": null,\n"
        );
    }

    #[test]
    fn types_may_be_embedded_structs() {
        let name = "io.k8s.api.core.v1.PersistentVolumeSource";
        let old = json!({"nfs": {"server": "s", "path": "/x"}});
        let new = json!({"nfs": {"server": "s", "path": "/y"}});
        assert_eq!(
            difference(name, &old, &new),
            "\n@@ -5,7 +5,7 @@\n  \"Glusterfs\": null,\n  \"NFS\": {\n   \"Server\": \"s\",\n-  \
             \"Path\": \"/x\",\n+  \"Path\": \"/y\",\n   \"ReadOnly\": false\n  },\n  \"RBD\": \
             null,\n"
        );
    }

    #[test]
    fn line_numbers_are_those_of_upstreams_internal_types() {
        let pod = |seconds: u32| {
            json!({
                "containers": [{
                    "image": "x", "imagePullPolicy": "Always", "name": "c", "resources": {},
                    "terminationMessagePath": "/dev/termination-log",
                    "terminationMessagePolicy": "File",
                    "volumeMounts": [{"mountPath": "/var/run", "name": "v", "readOnly": true}],
                }],
                "dnsPolicy": "ClusterFirst", "restartPolicy": "Always", "securityContext": {},
                "terminationGracePeriodSeconds": seconds,
                "volumes": [{"name": "v", "projected": {"defaultMode": 420, "sources": [
                    {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
                    {"configMap": {"name": "r", "items": [{"key": "c", "path": "c"}]}},
                    {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": {
                        "apiVersion": "v1", "fieldPath": "metadata.namespace"}}]}},
                ]}}],
            })
        };
        let shown = difference("io.k8s.api.core.v1.PodSpec", &pod(5), &pod(30));
        let all = lines(registry().find("io.k8s.api.core.v1.PodSpec").expect("known"), &pod(5));
        assert!(
            shown.starts_with(
                "\n@@ -139,7 +139,7 @@\n  ],\n  \"EphemeralContainers\": null,\n  \
                 \"RestartPolicy\": \"Always\",\n- \"TerminationGracePeriodSeconds\": 5,\n"
            ),
            "{shown}\n{}",
            all.join("\n")
        );
    }
}
