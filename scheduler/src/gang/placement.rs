//! Finds nodes for several Pods at once, also in the cluster as it would be without some of its Pods.
//!
//! Trials change the real cache and restore it, so that every plugin sees the members that are placed already.

use crate::{
    cache::Placed,
    cluster::Cluster,
    cycle::select_node,
    diagnosis::FitError,
    framework::{Listers, Reason, Reserved},
    plugins::dynamic_resources::{Allocation, Devices},
    pod_info::PodInfo,
};
use dra::Forecast;
use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

/// Nodes by uid of the Pod.
pub(crate) type Assignment = HashMap<String, String>;

/// A Pod that is assumed on a node.
pub(crate) struct Member {
    pub(crate) info: Arc<PodInfo>,
    pub(crate) node: String,
    pub(crate) reserved: Reserved,
}

/// The first Pod of a trial that didn't fit.
pub(crate) struct Shortfall {
    pub(crate) pod: Arc<PodInfo>,
    pub(crate) message: String,
    pub(crate) reasons: BTreeSet<Reason>,
    pub(crate) plugins: Vec<&'static str>,
    /// Number of Pods that did fit.
    pub(crate) fitting: usize,
}

impl Shortfall {
    fn new(pod: &Arc<PodInfo>, error: &FitError) -> Self {
        let before = error.before.iter().flat_map(|(_, reasons)| reasons);
        let reasons = before
            .chain(error.nodes.iter().flat_map(|one| one.verdict.reasons()))
            .cloned()
            .collect();
        Self {
            pod: pod.clone(),
            message: error.message(""),
            reasons,
            plugins: error.plugins(),
            fitting: 0,
        }
    }
}

/// Pods of which some have to fit at once.
pub(crate) struct Request<'a> {
    /// The largest first.
    pub(crate) pods: Vec<Arc<PodInfo>>,
    pub(crate) needed: usize,
    /// Nodes to try first.
    pub(crate) hints: Assignment,
    pub(crate) listers: Listers<'a>,
    /// Index of the node at which the next search begins.
    pub(crate) start: usize,
    /// Whether trials count the devices of absent Pods as free. Not so for preemption, which evicts no Pod for them.
    pub(crate) frees_devices: bool,
    /// Pools of the devices that the last successful trial took.
    pub(crate) pools: HashSet<String>,
}

impl<'a> Request<'a> {
    pub(crate) fn new(mut pods: Vec<Arc<PodInfo>>, needed: usize, listers: Listers<'a>) -> Self {
        assert!(needed <= pods.len(), "an incomplete gang gets no cycle");
        pods.sort_by_cached_key(|one| {
            let size = (
                one.requests.scalars.values().sum::<i64>(),
                one.requests.milli_cpu,
                one.requests.memory,
            );
            (Reverse(size), one.created, one.name.clone())
        });
        Self {
            pods,
            needed,
            hints: Assignment::new(),
            listers,
            start: 0,
            frees_devices: false,
            pools: HashSet::new(),
        }
    }

    /// Assumes at least the needed Pods and at most `limit`, or none.
    pub(crate) fn place(
        &mut self,
        cluster: &mut Cluster,
        limit: usize,
    ) -> Result<Vec<Member>, Shortfall> {
        let pods = self.pods.clone();
        let shortfall = match self.in_order(cluster, &pods, limit, false) {
            Err(shortfall) if !pods.iter().all(|one| are_alike(one, &shortfall.pod)) => shortfall,
            result => return result,
        };
        // Others took the only nodes of the rejected Pods; or these have an affinity to others; or spreading left
        // fragments; or only the small members fit.
        let (rejected, others): (Vec<_>, Vec<_>) =
            pods.iter().cloned().partition(|one| are_alike(one, &shortfall.pod));
        let ascending = pods.iter().rev().cloned().collect();
        let orders = [
            ([&rejected[..], &others[..]].concat(), false),
            ([others, rejected].concat(), false),
            (pods, true),
            (ascending, true),
        ];
        orders
            .iter()
            .find_map(|(pods, packs)| self.in_order(cluster, pods, limit, *packs).ok())
            .ok_or(shortfall)
    }

    /// If it `packs`, each Pod joins the previous one while there is room.
    fn in_order(
        &mut self,
        cluster: &mut Cluster,
        pods: &[Arc<PodInfo>],
        limit: usize,
        packs: bool,
    ) -> Result<Vec<Member>, Shortfall> {
        let (mut placed, mut first) = (Vec::<Member>::new(), None::<Shortfall>);
        for (at, pod) in pods.iter().enumerate() {
            if placed.len() >= limit.max(self.needed)
                || placed.len() + (pods.len() - at) < self.needed
            {
                break;
            }
            if first.as_ref().is_some_and(|first| are_alike(&first.pod, pod)) {
                continue;
            }
            let beside = placed.last().filter(|_| packs).map(|last| last.node.as_str());
            match self.one(cluster, pod, beside) {
                Ok(member) => placed.push(member),
                Err(shortfall) => first = first.or(Some(shortfall)),
            }
        }
        match first.filter(|_| placed.len() < self.needed) {
            Some(first) => Err(Shortfall { fitting: take_back(cluster, placed).len(), ..first }),
            None => Ok(placed),
        }
    }

    fn one(
        &mut self,
        cluster: &mut Cluster,
        pod: &Arc<PodInfo>,
        beside: Option<&str>,
    ) -> Result<Member, Shortfall> {
        let hint = beside.or_else(|| self.hints.get(&pod.uid).map(String::as_str));
        let node = select_node(
            pod,
            &cluster.snapshot(pod, self.listers),
            cluster.cache.nominations(),
            hint,
            &mut self.start,
        )
        .map_err(|error| Shortfall::new(pod, &error))?;
        let total = cluster.cache.nodes().len();
        let reserved = cluster.reserve(pod, &node, self.listers).map_err(|(plugin, verdict)| {
            let before = Some((plugin, verdict.reasons().to_vec()));
            Shortfall::new(pod, &FitError { total, before, ..FitError::default() })
        })?;
        Ok(Member { info: pod.clone(), node, reserved })
    }

    /// Nodes for the needed Pods; changes nothing.
    pub(crate) fn trial(&mut self, cluster: &mut Cluster) -> Result<Assignment, Shortfall> {
        let forecast = self.frees_devices.then(|| {
            Forecast::new(&mut cluster.data.get_mut::<Devices>().inventory, |uid| {
                !cluster.cache.is_placed(uid)
            })
        });
        let nodes = self.place(cluster, self.needed).map(|placed| {
            let allocations = placed.iter().filter_map(|one| one.reserved.get::<Allocation>());
            self.pools = allocations.flat_map(|one| one.plan.pools()).collect();
            take_back(cluster, placed)
        });
        if let Some(forecast) = forecast {
            forecast.restore(&mut cluster.data.get_mut::<Devices>().inventory);
        }
        nodes
    }

    /// The least number of `leaving`, counted from its start, without which the Pods fit, and their nodes then.
    /// Changes nothing.
    pub(crate) fn fewest_to_leave(
        &mut self,
        cluster: &mut Cluster,
        leaving: &[Vec<Arc<PodInfo>>],
    ) -> Option<(usize, Assignment)> {
        let mut absent = Absent::default();
        let (mut too_few, mut enough) = (0, None::<(usize, Assignment)>);
        loop {
            // Doubles, then bisects: mostly a few of many Pods are enough.
            let count = match &enough {
                Some((enough, _)) => usize::midpoint(too_few, *enough),
                None => (2 * too_few + 1).min(leaving.len()),
            };
            if count == too_few {
                absent.set(cluster, &[]);
                return enough;
            }
            absent.set(cluster, &leaving[..count]);
            match self.trial(cluster) {
                Ok(nodes) => enough = Some((count, nodes)),
                Err(_) => too_few = count,
            }
        }
    }
}

/// Pods that are out of the cache for a trial.
#[derive(Default)]
pub(crate) struct Absent(Vec<Vec<Placed>>);

impl Absent {
    /// Makes exactly these absent. All calls pass beginnings of one list, and the last an empty one.
    pub(crate) fn set(&mut self, cluster: &mut Cluster, units: &[Vec<Arc<PodInfo>>]) {
        let kept = self.0.len().min(units.len());
        self.0.drain(kept..).flatten().for_each(|one| cluster.cache.put_back(one));
        for unit in &units[kept..] {
            self.0.push(unit.iter().filter_map(|one| cluster.cache.take(&one.uid)).collect());
        }
    }
}

fn take_back(cluster: &mut Cluster, placed: Vec<Member>) -> Assignment {
    placed.iter().rev().for_each(|one| cluster.unreserve(&one.info.uid, &one.reserved));
    placed.into_iter().map(|one| (one.info.uid.clone(), one.node)).collect()
}

/// Whether one Pod can be expected not to fit if the other doesn't.
pub(crate) fn are_alike(one: &PodInfo, other: &PodInfo) -> bool {
    let [a, b] = [one, other].map(|pod| {
        let spec = pod.pod.spec.as_ref();
        let rules = spec.map(|spec| {
            (
                &spec.node_selector,
                &spec.affinity,
                &spec.topology_spread_constraints,
                &spec.resource_claims,
            )
        });
        (pod.priority, &pod.requests, &pod.ports, &pod.tolerations, rules)
    });
    one.uid == other.uid || (a == b && one.claims.is_empty() && other.claims.is_empty())
}
