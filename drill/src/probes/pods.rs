//! The StatefulSet whose Pods probe Services and DNS, and the collection of their results through the API's proxy.

use super::{API_TIMEOUT, NETWORK_TIMEOUT};
use crate::checks::pods::PodLog;
use crate::error::{Error, Result, within};
use crate::impact::{is_ready, node_of};
use crate::masters::Masters;
use crate::probe_pod::{Log, NAME, PORT};
use crate::report::Probe;
use crate::timeline::{Timeline, Track};
use client::{Kind, ListOptions};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Service};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use std::{collections::BTreeMap, sync::Arc};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Spec of a Pod that the Pod Security level `restricted` admits.
pub(super) fn restricted_spec(image: &str) -> Value {
    let security = json!({
        "runAsNonRoot": true, "runAsUser": 65534, "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"},
    });
    json!({
        "automountServiceAccountToken": false, "enableServiceLinks": false, "terminationGracePeriodSeconds": 1,
        "containers": [{"name": NAME, "image": image, "imagePullPolicy": "IfNotPresent", "securityContext": security}],
    })
}

pub(crate) struct ProbePods {
    pub masters: Masters,
    pub namespace: String,
    pub replicas: usize,
    pub probes: Vec<Probe>,
    pub timeline: Timeline,
    pub log: Arc<Mutex<PodLog>>,
}

/// Progress of the collection from one Pod.
#[derive(Default)]
struct Source {
    name: String,
    tracks: BTreeMap<Probe, Track>,
    /// Number of the process, and its start on the drill's clock.
    process: Option<(u32, Instant)>,
    fetched: usize,
}

impl ProbePods {
    pub(crate) async fn create(&self, image: &str) -> Result<()> {
        let labels = json!({"app": NAME});
        let service = json!({"metadata": {"name": NAME}, "spec": {"selector": labels, "ports": [{"port": PORT}]}});
        self.masters.create(&Service::resource().collection(&self.namespace), &service).await?;
        let service = self.masters.client().get::<Service>(&self.namespace, NAME).await?;
        let mut spec = restricted_spec(image);
        let term = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": labels}});
        spec["affinity"] = json!({"podAntiAffinity": {
            "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}],
        }});
        // A lost query ends as a failure instead of a late success.
        spec["dnsConfig"] = json!({"options": [{"name": "timeout", "value": "2"}, {"name": "attempts", "value": "1"}]});
        let container = &mut spec["containers"][0];
        container["args"] =
            json!(["drill-probe", "$(POD)", service.spec.and_then(|spec| spec.cluster_ip)]);
        container["env"] =
            json!([{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]);
        container["readinessProbe"] = json!({"tcpSocket": {"port": PORT}, "periodSeconds": 1});
        let set = json!({"metadata": {"name": NAME}, "spec": {
            "replicas": self.replicas, "serviceName": NAME, "podManagementPolicy": "Parallel",
            "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec},
        }});
        self.masters.create(&StatefulSet::resource().collection(&self.namespace), &set).await
    }

    /// Collects for ever. `starting` is a series without successes, which holds the drill back until all Pods run.
    pub(crate) async fn collect(self, starting: Track) {
        let (mut starting, mut sources) = (Some(starting), BTreeMap::new());
        let options = ListOptions::labels(format!("app={NAME}"));
        loop {
            if let Ok(pods) =
                within(API_TIMEOUT, self.masters.client().list::<Pod>(&self.namespace, &options))
                    .await
            {
                let pods =
                    || pods.items.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
                sources.retain(|uid, _| pods().any(|pod| pod.metadata.uid == *uid));
                for pod in pods().filter(|pod| is_ready(pod)) {
                    sources.entry(pod.metadata.uid.clone()).or_insert_with(|| self.source(pod));
                }
            }
            starting.take_if(|_| sources.len() >= self.replicas);
            if let Some(track) = &starting {
                let text = format!("{} of {} Pods are ready", sources.len(), self.replicas);
                track.record(Instant::now(), Err(Error::Failed(text)));
            }
            let fetches: Vec<_> = sources.values_mut().map(|source| self.fetch(source)).collect();
            futures::future::join_all(fetches).await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn source(&self, pod: &Pod) -> Source {
        let track = |probe: &Probe| {
            (probe.clone(), self.timeline.track(probe.clone(), node_of(pod).cloned()))
        };
        let name = pod.metadata.name.clone().unwrap_or_default();
        Source { name, tracks: self.probes.iter().map(track).collect(), ..Source::default() }
    }

    async fn fetch(&self, source: &mut Source) -> Option<()> {
        let path = format!(
            "{}:{PORT}/proxy/log/{}",
            Pod::resource().object(&self.namespace, &source.name),
            source.fetched
        );
        let text = within(NETWORK_TIMEOUT, self.masters.client().text(&path)).await;
        if let (Err(error), None) = (&text, source.process) {
            // Says why the probe never begins. Later, results are only late.
            source
                .tracks
                .values()
                .for_each(|track| track.record(self.timeline.started, Err(error.clone())));
        }
        let log: Log = serde_json::from_str(&text.ok()?).ok()?;
        let estimate = Instant::now().checked_sub(Duration::from_millis(log.now))?;
        let (process, started) = source.process.get_or_insert((log.process, estimate));
        if *process != log.process {
            (source.process, source.fetched) = (Some((log.process, estimate)), 0);
            return None;
        }
        // The fastest response gives the best estimate.
        *started = estimate.min(*started);
        source.fetched += log.samples.len();
        for (probe, time, error) in log.samples {
            if let Some(track) = source.tracks.get(&probe) {
                track.record(
                    *started + Duration::from_millis(time),
                    error.map(Error::Failed).map_or(Ok(()), Err),
                );
            }
        }
        self.log.lock().add_callers(&log.callers);
        Some(())
    }
}
