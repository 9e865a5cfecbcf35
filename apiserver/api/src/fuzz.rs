//! Fuzzing of the parsers for request bodies, patches, selectors, quantities and schedules. `make fuzz TARGET=name`
//! runs one of them for a long time.

use fuzz::{Outcome, Target};
use jiff::{Timestamp, tz::TimeZone};
use serde_json::{Value, json};

use crate::{
    codec::{self, ContentType, Strictness},
    cron::Schedule,
    facts::{Ty, registry, split_api_version},
    patch::{JsonPatch, merge, strategic},
    quantity::Quantity,
    selector::{Fields, Labels},
};

const TARGETS: &[Target] = &[
    Target {
        name: "api-json",
        seeds: || objects().iter().map(|object| object.to_string().into_bytes()).collect(),
        decode: |input| body(input, ContentType::Json),
        found: &[],
        rounds: 2000,
    },
    Target {
        name: "api-yaml",
        seeds: yaml_seeds,
        decode: |input| body(input, ContentType::Yaml),
        found: &[],
        rounds: 2000,
    },
    Target {
        name: "api-protobuf",
        seeds: || objects().iter().map(protobuf).collect(),
        decode: |input| body(input, ContentType::Protobuf),
        found: &[],
        rounds: 2000,
    },
    Target {
        name: "json-patch",
        seeds: json_patches,
        decode: |input| {
            let patched = JsonPatch::parse(input).and_then(|patch| patch.apply(&objects()[0]));
            Outcome::from(&patched)
        },
        found: &[],
        rounds: 2000,
    },
    Target {
        name: "merge-patch",
        seeds: || vec![br#"{"metadata":{"labels":null,"name":"b"},"spec":[1]}"#.to_vec()],
        decode: |input| {
            Outcome::from(&merge::parse(input).map(|patch| merge::apply(&objects()[0], &patch)))
        },
        found: &[],
        rounds: 1000,
    },
    Target {
        name: "strategic-patch",
        seeds: strategic_patches,
        decode: |input| {
            let object = &objects()[0];
            let patched = strategic::parse(input).and_then(|(patch, _)| {
                strategic::apply(ty(object).expect("a kind"), object, &patch)
            });
            Outcome::from(&patched)
        },
        found: &[],
        rounds: 2000,
    },
    Target {
        name: "label-selector",
        seeds: || vec![b"a=b,c in (d,e),!f,g!=h,example.com/i>5,j notin (k)".to_vec()],
        decode: |input| {
            let text = String::from_utf8_lossy(input);
            let labels = Labels::parse(&text);
            if let Ok(labels) = &labels {
                let written = labels.to_string();
                assert_eq!(Labels::parse(&written).as_ref(), Ok(labels), "{written}");
            }
            Outcome::from(&labels)
        },
        found: &[],
        rounds: 3000,
    },
    Target {
        name: "field-selector",
        seeds: || vec![br"metadata.name=a,spec.nodeName!=b\,c\\,status.phase==Running".to_vec()],
        decode: |input| Outcome::from(&Fields::parse(&String::from_utf8_lossy(input))),
        found: &[],
        rounds: 2000,
    },
    Target {
        name: "quantity",
        seeds: || ["1500m", "1.5Gi", "-12e-3", "99999999999999999999"].map(Vec::from).to_vec(),
        decode: quantity,
        found: &[],
        rounds: 5000,
    },
    Target {
        name: "cron",
        seeds: || ["*/5 1-3 1,15 jan-mar mon", "@every 1h1.5m", "@daily"].map(Vec::from).to_vec(),
        decode: |input| {
            let schedule = Schedule::parse(&String::from_utf8_lossy(input));
            if let Ok(schedule) = &schedule {
                let next = schedule.next(Timestamp::UNIX_EPOCH, &TimeZone::UTC);
                assert!(next.is_none_or(|next| next > Timestamp::UNIX_EPOCH));
            }
            Outcome::from(&schedule)
        },
        found: &[],
        rounds: 3000,
    },
];

#[test]
fn decoders_refuse_invalid_input() {
    fuzz::run(TARGETS);
}

/// A Pod, and a CustomResourceDefinition with a nested schema.
fn objects() -> [Value; 2] {
    let schema = json!({"type": "object", "properties": {"a": {"not": {"type": "string"}},
        "b": {"items": {"enum": [1, "x"]}, "additionalProperties": false}}});
    [
        json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "a", "labels": {"k": "v"}, "finalizers": ["x", "y"],
                "creationTimestamp": "2026-01-02T03:04:05Z"},
            "spec": {"containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 80}],
                "resources": {"requests": {"cpu": "100m", "memory": "1.5Gi"}}}],
                "terminationGracePeriodSeconds": 30, "hostNetwork": true}}),
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "as.example.com"},
            "spec": {"group": "example.com", "versions": [{"name": "v1", "served": true,
                "storage": true, "schema": {"openAPIV3Schema": schema}}]}}),
    ]
}

fn ty(object: &Value) -> Option<Ty<'static>> {
    let text = |key: &str| object.get(key).and_then(Value::as_str).unwrap_or_default();
    let (group, version) = split_api_version(text("apiVersion"));
    registry().kind(group, version, text("kind"))
}

fn protobuf(object: &Value) -> Vec<u8> {
    codec::encode_protobuf(ty(object).expect("a kind"), object)
}

fn yaml_seeds() -> Vec<Vec<u8>> {
    let header = "apiVersion: v1\nkind: ConfigMap\n";
    let anchors: String = (0..100).map(|level| format!("&a{level} [")).collect();
    let nested = format!("{anchors}{}{}", "x,".repeat(1000), "]".repeat(100));
    [
        "metadata: {name: a, labels: &l {k: 'v'}, annotations: *l}\ndata:\n  <<: *l\n  t: |-\n    x\n",
        "metadata:\n  name: \"a\\x41\"\n  finalizers:\n  - !!str 5\n  - >\n   a\n   b\n# c\n---\n",
        &format!("unknown: {nested}\n"),
    ]
    .map(|rest| format!("{header}{rest}").into_bytes())
    .to_vec()
}

fn json_patches() -> Vec<Vec<u8>> {
    let patch = json!([
        {"op": "test", "path": "/kind", "value": "Pod"},
        {"op": "copy", "from": "/metadata/labels", "path": "/metadata/annotations"},
        {"op": "move", "from": "/spec/containers/0", "path": "/spec/containers/-"},
        {"op": "add", "path": "/metadata/labels/a~1b", "value": {"c": [1]}},
        {"op": "replace", "path": "/metadata/name", "value": "b"},
        {"op": "remove", "path": "/spec/hostNetwork"},
    ]);
    vec![patch.to_string().into_bytes()]
}

fn strategic_patches() -> Vec<Vec<u8>> {
    let patch = json!({
        "metadata": {"$deleteFromPrimitiveList/finalizers": ["x"], "labels": {"$patch": "replace"}},
        "spec": {"$setElementOrder/containers": [{"name": "d"}, {"name": "c"}],
            "containers": [{"name": "d", "image": "i"}, {"name": "c", "$patch": "delete"}],
            "$retainKeys": ["containers"]},
    });
    vec![patch.to_string().into_bytes()]
}

/// Decodes a body as the kind that it names, and checks that the result is in canonical form.
fn body(input: &[u8], content: ContentType) -> Outcome {
    let Ok(meta) = codec::peek(input, content) else { return Outcome::Refused };
    let (group, version) = split_api_version(&meta.api_version);
    let Some(ty) = registry().kind(group, version, &meta.kind) else { return Outcome::Refused };
    let decoded = codec::decode(ty, input, content, Strictness::Warn);
    if let Ok(decoded) = &decoded {
        let again = codec::decode_value(ty, decoded.value.clone(), Vec::new(), Strictness::Strict);
        assert_eq!(again.map(|again| again.value).as_ref(), Ok(&decoded.value));
    }
    Outcome::from(&decoded)
}

/// Parses a quantity, and checks that its canonical text has the same value.
fn quantity(input: &[u8]) -> Outcome {
    let quantity = String::from_utf8_lossy(input).parse::<Quantity>();
    if let Ok(quantity) = &quantity {
        let written = quantity.to_string();
        let again: Quantity = written.parse().expect("canonical texts are quantities");
        assert_eq!((again, again.to_string()), (*quantity, written));
        assert_eq!(again.value(), quantity.value());
    }
    Outcome::from(&quantity)
}
