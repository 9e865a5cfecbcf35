//! Pools of devices, put together from their ResourceSlices.

use crate::capacity::parse;
use api::quantity::Quantity;
use client::selector::NodeTerm;
use k8s_openapi::api::core::v1::{Node, NodeSelector};
use k8s_openapi::api::resource::v1::{self as v1, DeviceAttribute, ResourceSlice};
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

pub(crate) struct Device {
    /// `DRIVER/POOL/NAME`.
    pub id: String,
    pub slice: Arc<ResourceSlice>,
    index: usize,
    /// Compiled [`Self::node_selector`].
    terms: Option<Vec<NodeTerm>>,
    /// Indexes into [`Content::counters`], with the amounts that it consumes.
    pub consumes: Vec<(usize, Quantity)>,
    /// Results of recent selectors, by their ids.
    pub matches: RefCell<Vec<(u64, bool)>>,
}

pub(crate) fn device_id(driver: &str, pool: &str, name: &str) -> String {
    format!("{driver}/{pool}/{name}")
}

pub(crate) fn compile(selector: Option<&NodeSelector>) -> Option<Vec<NodeTerm>> {
    Some(selector?.node_selector_terms.iter().map(NodeTerm::compile).collect())
}

pub(crate) fn selects(terms: Option<&[NodeTerm]>, node: &Node) -> bool {
    terms.is_none_or(|terms| terms.iter().any(|term| term.matches(node)))
}

impl Device {
    pub(crate) fn spec(&self) -> &v1::Device {
        &self.slice.spec.devices.as_deref().unwrap_or_default()[self.index]
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.spec().allow_multiple_allocations == Some(true)
    }

    pub(crate) fn node_name(&self) -> Option<&String> {
        self.slice.spec.node_name.as_ref().or(self.spec().node_name.as_ref())
    }

    pub(crate) fn node_selector(&self) -> Option<&NodeSelector> {
        self.slice.spec.node_selector.as_ref().or(self.spec().node_selector.as_ref())
    }

    pub(crate) fn reaches(&self, node: &Node) -> bool {
        self.node_name().is_none_or(|name| node.metadata.name.as_ref() == Some(name))
            && selects(self.terms.as_deref(), node)
    }

    /// Finds an attribute by its qualified name; the slice may leave out the driver's own domain.
    pub(crate) fn attribute(&self, name: &str) -> Option<&DeviceAttribute> {
        let all = self.spec().attributes.as_ref()?;
        all.get(name)
            .or_else(|| all.get(name.strip_prefix(&self.slice.spec.driver)?.strip_prefix('/')?))
    }
}

/// The newest generation of a pool.
#[derive(Default)]
pub(crate) struct Content {
    pub devices: Vec<Device>,
    /// Values of the counters that partitions of one piece of hardware share.
    pub counters: Vec<Quantity>,
}

#[derive(Default)]
pub(crate) struct Pool {
    slices: BTreeMap<String, Arc<ResourceSlice>>,
    content: OnceCell<Result<Content, String>>,
}

impl Pool {
    pub(crate) fn slices_mut(&mut self) -> &mut BTreeMap<String, Arc<ResourceSlice>> {
        self.content.take();
        &mut self.slices
    }

    /// Whether any slice is meant for a node, also in a pool that can't be used.
    pub(crate) fn may_reach(&self, node: &Node) -> bool {
        self.slices
            .values()
            .any(|one| selects(compile(one.spec.node_selector.as_ref()).as_deref(), node))
    }

    /// The error says why no device of the pool can be allocated.
    pub(crate) fn content(&self) -> Result<&Content, &String> {
        self.content.get_or_init(|| self.assemble()).as_ref()
    }

    fn assemble(&self) -> Result<Content, String> {
        let newest = self.slices.values().map(|one| one.spec.pool.generation).max();
        let slices: Vec<_> =
            self.slices.values().filter(|one| Some(one.spec.pool.generation) == newest).collect();
        if slices
            .iter()
            .any(|one| usize::try_from(one.spec.pool.resource_slice_count) != Ok(slices.len()))
        {
            return Err("is currently being updated".into());
        }
        let (mut content, mut indexes, mut names) =
            (Content::default(), HashMap::new(), HashSet::new());
        for set in slices.iter().flat_map(|one| one.spec.shared_counters.iter().flatten()) {
            let of_set: HashMap<_, _> = set.counters.keys().zip(content.counters.len()..).collect();
            content.counters.extend(set.counters.values().map(|counter| parse(&counter.value)));
            if indexes.insert(&set.name, of_set).is_some() {
                return Err(format!("has the counter set {} twice", set.name));
            }
        }
        for slice in slices {
            for (index, spec) in slice.spec.devices.iter().flatten().enumerate() {
                if !names.insert(&spec.name) {
                    return Err(format!("has the device {} twice", spec.name));
                }
                let sets = spec.consumes_counters.iter().flatten();
                let consumes = sets
                    .flat_map(|set| {
                        set.counters.iter().map(move |counter| (&set.counter_set, counter))
                    })
                    .map(|(set, (name, counter))| {
                        Some((*indexes.get(set)?.get(name)?, parse(&counter.value)))
                    })
                    .collect::<Option<_>>()
                    .ok_or_else(|| format!("lacks a counter of the device {}", spec.name))?;
                let id = device_id(&slice.spec.driver, &slice.spec.pool.name, &spec.name);
                let mut device = Device {
                    id,
                    slice: slice.clone(),
                    index,
                    terms: None,
                    consumes,
                    matches: RefCell::default(),
                };
                device.terms = compile(device.node_selector());
                content.devices.push(device);
            }
        }
        Ok(content)
    }
}
