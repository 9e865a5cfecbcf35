//! Refusals, which are those of kube-scheduler, and the effects of settings.

use super::*;
use crate::{
    pod_info::PodInfo,
    state::{Outcome, State},
    testing::{Fixed, asking, config, fixed, node, pod},
    why::{Explanation, placement::explain},
};
use client::selector::Selector;
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;
use tokio::time::Instant;

/// A configuration from its fields, or from a plugin and its arguments.
fn document(short: &str) -> String {
    let fields = match short.split_once(' ').filter(|_| short.starts_with(char::is_uppercase)) {
        Some((name, args)) => {
            format!("profiles: [{{pluginConfig: [{{name: {name}, args: {args}}}]}}]")
        }
        None => short.to_owned(),
    };
    format!("---\n{{apiVersion: {API_VERSION}, kind: {KIND}, {fields}}}")
}

fn check_cases(validate: impl Fn(&str) -> Result<(), String>) {
    let cases = include_str!("cases.txt").lines().filter_map(|line| line.split_once(" |"));
    let wrong = Vec::from_iter(cases.filter_map(|(wanted, short)| {
        let result = validate(&document(short.trim()));
        let is_right = if wanted == "valid" {
            result.is_ok()
        } else {
            result.as_ref().is_err_and(|error| error.contains(wanted))
        };
        (!is_right).then(|| format!("{short}: {result:?}"))
    }));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn invalid_configurations_are_refused_with_their_field() {
    check_cases(|text| Configuration::of_file(text).map(drop));
}

#[test]
fn a_cluster_needs_its_default_profile_and_names_no_files() {
    let error = |short| Configuration::of_cluster(&document(short)).err().unwrap();
    assert!(error("profiles: [{schedulerName: a}]").contains("default-scheduler"));
    assert!(error("extenders: [{tlsConfig: {caFile: a}}]").contains("can't name files"));
}

#[test]
fn a_file_may_have_a_byte_order_mark_and_separators_but_only_one_object() {
    let text = format!("apiVersion: {API_VERSION}\r\nkind: {KIND}\r\n---\r\n");
    assert_eq!(Configuration::of_cluster(&format!("\u{feff}{text}")).err(), None);
    assert!(Configuration::of_cluster(&text.repeat(2)).err().unwrap().contains("several objects"));
}

/// The nodes `busy`, with half of its cpu taken by a Pod that attracts others, and `idle`.
fn cluster(short: &str) -> State {
    let (mut state, now) = (State::new(config()), Instant::now());
    state.configure(Configuration::of_file(&document(short)).unwrap().profiles);
    for name in ["busy", "idle"] {
        state.set_node(node(name, json!({"name": name}), json!({})), now);
    }
    let terms = json!([{"topologyKey": "name", "labelSelector": {}}]);
    let near = json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
    let spec = json!({"nodeName": "busy", "affinity": near, "labels": {"a": "b"}});
    state.set_pod(asking("old", "2", spec), now);
    state
}

fn examine(short: &str, pod: Arc<Pod>) -> Explanation {
    let service = Fixed(Some(Selector::from_map(pod.metadata.labels.iter().flatten())));
    let mut found =
        explain(&cluster(short).cluster, fixed(&service), &PodInfo::new(pod), Vec::new());
    found.nodes.sort_by_key(|node| node.name.clone());
    found
}

#[test]
fn arguments_and_weights_change_scores() {
    let scores = |plugin: &str, short: &str| {
        let nodes = examine(short, asking("p", "1", json!({}))).nodes;
        Vec::from_iter(nodes.iter().filter_map(|node| node.scores.get(plugin).copied()))
    };
    let with = |plugin: &str, args: &str| scores(plugin, &format!("{plugin} {{{args}}}"));
    let fit = |kind| {
        with(
            "NodeResourcesFit",
            &format!("scoringStrategy: {{resources: [{{name: cpu}}], type: {kind}}}"),
        )
    };
    assert_eq!(fit("LeastAllocated"), [25, 75]);
    assert_eq!(fit("MostAllocated"), [75, 25]);
    let ratio = "RequestedToCapacityRatio, requestedToCapacityRatio: \
        {shape: [{utilization: 0, score: 0}, {utilization: 50, score: 8}]}";
    assert_eq!(fit(ratio), [80, 40]);
    assert_eq!(with("NodeResourcesBalancedAllocation", "resources: [{name: cpu}]"), [100, 100]);
    assert_eq!(with("InterPodAffinity", ""), [200, 0]);
    assert_eq!(with("InterPodAffinity", "hardPodAffinityWeight: 0"), [0, 0]);
    assert!(with("InterPodAffinity", "ignorePreferredTermsOfExistingPods: true").is_empty());
    let only = "profiles: [{plugins: {score: \
        {disabled: [{name: '*'}], enabled: [{name: InterPodAffinity, weight: 7}]}}}]";
    assert_eq!(scores("InterPodAffinity", only), [700, 0]);
    assert!(scores("NodeResourcesFit", only).is_empty());
}

#[test]
fn arguments_change_filters() {
    let fits = |short: &str, spec: &Value| {
        Vec::from_iter(
            examine(short, pod("p", spec.clone()))
                .nodes
                .iter()
                .map(|node| node.findings.is_empty()),
        )
    };
    let gpu = json!({"containers": [{"name": "c", "resources": {"requests": {"a.b/gpu": "1"}}}]});
    assert_eq!(fits("", &gpu), [false, false]);
    assert_eq!(fits("NodeResourcesFit {ignoredResourceGroups: [a.b]}", &gpu), [true, true]);
    let spread = "PodTopologySpread {defaultingType: List, defaultConstraints: \
        [{maxSkew: 1, topologyKey: name, whenUnsatisfiable: DoNotSchedule}]}";
    assert_eq!(fits(spread, &json!({"labels": {"a": "b"}})), [false, true]);
    let added = "NodeAffinity {addedAffinity: {requiredDuringSchedulingIgnoredDuringExecution: \
        {nodeSelectorTerms: [{matchExpressions: [{key: name, operator: In, values: [busy]}]}]}}}";
    assert_eq!(fits(added, &json!({})), [true, false]);
}

#[test]
fn a_new_configuration_retries_pods_and_attempts_are_counted_by_profile() {
    let (mut state, now) = (cluster("profiles: [{schedulerName: counted}]"), Instant::now());
    state.set_pod(asking("p", "9", json!({"schedulerName": "counted"})), now);
    let step = |state: &mut State| state.schedule_one(fixed(&Fixed(None)), &Vec::new, now);
    assert!(matches!(step(&mut state), Some(Outcome::Unschedulable { .. })));
    let open = "profiles: [{schedulerName: counted, plugins: {filter: {disabled: [{name: '*'}]}}}]";
    state.configure(Configuration::of_file(&document(open)).unwrap().profiles);
    assert!(matches!(step(&mut state), Some(Outcome::Bind { .. })));
    state.binding_succeeded("p");
    let metrics = stdx::metrics::encode();
    for result in ["unschedulable", "scheduled"] {
        let line =
            format!("_schedule_attempts_total{{result=\"{result}\",profile=\"counted\"}} 1\n");
        assert!(metrics.contains(&line), "{metrics}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn kube_scheduler_refuses_the_same_and_its_completed_configurations_are_valid() {
        requirements::require!(Oracle("kube-scheduler"));
        // It sends one discovery request, and goes on after any answer.
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let master = format!("--master=http://{}", server.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut stream in server.incoming().flatten() {
                let _ = std::io::Read::read(&mut stream, &mut [0; 4096]);
                let _ = std::io::Write::write_all(&mut stream, b"HTTP/1.0 404 Not Found\r\n\r\n");
            }
        });
        check_cases(|text| {
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join("in"), text).unwrap();
            let mut command =
                std::process::Command::new(requirements::oracles().join("kube-scheduler"));
            command.args(["--config=in", "--write-config-to=out", "--secure-port=0", &master]);
            let output = command.env_clear().current_dir(&dir).output().unwrap();
            if !output.status.success() {
                return Err(String::from_utf8_lossy(&output.stderr).replace('\\', ""));
            }
            Configuration::of_file(&std::fs::read_to_string(dir.path().join("out")).unwrap())
                .unwrap();
            Ok(())
        });
    }
}
