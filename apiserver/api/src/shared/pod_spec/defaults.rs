//! Defaults of a Pod spec.

use serde_json::{Value, json};

use crate::{
    fields::{list_mut, object_mut, set_if_null, set_if_zero, text},
    shared::{image, pod_spec::volumes},
};

pub(crate) fn set_defaults(spec: &mut Value) {
    set_if_zero(spec, "dnsPolicy", "ClusterFirst");
    set_if_zero(spec, "restartPolicy", "Always");
    set_if_null(spec, "securityContext", json!({}));
    set_if_null(spec, "terminationGracePeriodSeconds", 30);

    set_if_zero(spec, "schedulerName", "default-scheduler");
    // A deprecated alias. Both fields have the same value.
    if text(spec, "serviceAccountName").is_empty() && !text(spec, "serviceAccount").is_empty() {
        let account = text(spec, "serviceAccount").to_owned();
        set_if_zero(spec, "serviceAccountName", account);
    }
    let account = text(spec, "serviceAccountName").to_owned();
    if !account.is_empty() {
        spec["serviceAccount"] = account.into();
    }
    list_mut(spec, "volumes").iter_mut().for_each(volumes::set_defaults);
    for key in ["containers", "initContainers", "ephemeralContainers"] {
        list_mut(spec, key).iter_mut().for_each(container);
    }
}

fn container(container: &mut Value) {
    let policy = image::pull_policy(text(container, "image"));
    set_if_zero(container, "imagePullPolicy", policy);
    set_if_zero(container, "terminationMessagePath", "/dev/termination-log");
    set_if_zero(container, "terminationMessagePolicy", "File");
    for port in list_mut(container, "ports") {
        set_if_zero(port, "protocol", "TCP");
    }
    for key in ["livenessProbe", "readinessProbe", "startupProbe"] {
        if let Some(probe) = object_mut(container, key) {
            self::probe(probe);
        }
    }
    if let Some(lifecycle) = object_mut(container, "lifecycle") {
        for key in ["postStart", "preStop"] {
            if let Some(get) =
                object_mut(lifecycle, key).and_then(|handler| object_mut(handler, "httpGet"))
            {
                http_get(get);
            }
        }
    }
    for variable in list_mut(container, "env") {
        let from = object_mut(variable, "valueFrom");
        let Some(from) = from else { continue };
        if let Some(field) = object_mut(from, "fieldRef") {
            set_if_zero(field, "apiVersion", "v1");
        }
        if let Some(file) = object_mut(from, "fileKeyRef") {
            set_if_null(file, "optional", false);
        }
    }
}

fn probe(probe: &mut Value) {
    set_if_zero(probe, "timeoutSeconds", 1);
    set_if_zero(probe, "periodSeconds", 10);
    set_if_zero(probe, "successThreshold", 1);
    set_if_zero(probe, "failureThreshold", 3);
    if let Some(get) = object_mut(probe, "httpGet") {
        http_get(get);
    }
    if let Some(grpc) = object_mut(probe, "grpc") {
        set_if_null(grpc, "service", "");
    }
}

fn http_get(get: &mut Value) {
    set_if_zero(get, "path", "/");
    set_if_zero(get, "scheme", "HTTP");
}
