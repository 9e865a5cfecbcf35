//! Annotations by which objects ask the scheduler for more than upstream's fields can say, and warnings about them.

mod annotation;
pub mod deadline;
pub mod interference;
pub mod locality;

pub use annotation::Annotation;

use serde_json::Value;

const PREFIX: &str = "scheduling.trireme.dev/";
const POD: &[&str] = &["Pod"];
const WORK: &[&str] = &["Pod", "Job", "PodGroup"];

/// Warnings about the annotations of an object and of its templates. `pod_spec` is the JSON pointer of its PodSpec, or
/// empty.
pub fn warnings(kind: &str, pod_spec: &str, object: &Value) -> Vec<String> {
    let mut found = Vec::new();
    let mut check = |pointer: &str, kind: &str| {
        let annotations = object
            .pointer(pointer)
            .and_then(|holder| holder["metadata"]["annotations"].as_object());
        for (key, value) in
            annotations.into_iter().flatten().filter(|(key, _)| key.starts_with(PREFIX))
        {
            if let Err(cause) = validate(kind, key, value.as_str().unwrap_or_default()) {
                let path = format!("{pointer}/metadata/annotations")[1..].replace('/', ".");
                found.push(format!("{path}[{key}]: is ignored: {cause}"));
            }
        }
    };
    check("", kind);
    if let Some(template) = pod_spec.strip_suffix("/spec").filter(|pointer| !pointer.is_empty()) {
        check(template, "Pod");
        check("/spec/jobTemplate", "Job");
    }
    found
}

fn validate(kind: &str, key: &str, text: &str) -> Result<(), String> {
    fn row<T>(
        annotation: &Annotation<T>,
        kinds: &[&str],
        (kind, key, text): (&str, &str, &str),
    ) -> Option<Result<(), String>> {
        (annotation.key == key).then(|| match kinds.contains(&kind) {
            true => annotation.parse(text).map(drop),
            false => {
                Err(format!("it belongs on a {}, or in the template of one", kinds.join(" or ")))
            }
        })
    }
    let given = (kind, key, text);
    let rows = [
        row(&deadline::DEADLINE, WORK, given),
        row(&deadline::EXPECTED_DURATION, WORK, given),
        row(&interference::SENSITIVE_TO, POD, given),
        row(&interference::NOISY, POD, given),
        row(&locality::DATA_SETS, &["Pod", "Node"], given),
        row(&locality::DATA_NODES, &["PersistentVolume", "PersistentVolumeClaim"], given),
        row(&locality::LOCALITY_WAIT, POD, given),
    ];
    rows.into_iter()
        .flatten()
        .next()
        .unwrap_or_else(|| Err("the scheduler knows no such annotation".into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn annotated(name: &str, value: &str) -> Value {
        json!({"metadata": {"annotations": {format!("{PREFIX}{name}"): value}}})
    }

    #[test]
    fn only_malformed_values_get_a_warning() {
        for (name, good, bad) in [
            ("deadline", "2030-01-02 15:04:05+01:00", "tomorrow"),
            ("deadline", "2h\n", "2030-01-02T15:04:05"),
            ("expected-duration", "90s", "90"),
            ("sensitive-to", "CPU, io", "true"),
            ("noisy", "memory", "cpu;io"),
            ("data-sets", "a = 1Gi\r\nb", "a=-1"),
            ("locality-wait", "30s", "2h"),
        ] {
            assert_eq!(warnings("Pod", "/spec", &annotated(name, good)), [""; 0]);
            let found = warnings("Pod", "/spec", &annotated(name, bad));
            assert!(found.len() == 1 && found[0].contains(name), "{bad}: {found:?}");
        }
    }

    #[test]
    fn misplaced_and_misspelled_annotations_get_a_warning() {
        let mut deployment = annotated("noisy", "cpu");
        deployment["spec"]["template"] = annotated("nosy", "cpu");
        let found = warnings("Deployment", "/spec/template/spec", &deployment);
        assert!(found[0].contains("belongs on a Pod"), "{found:?}");
        assert!(found[1].starts_with("spec.template.metadata.annotations["), "{found:?}");
    }
}
