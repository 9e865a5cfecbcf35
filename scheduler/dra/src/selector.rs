//! CEL selectors, compiled once and evaluated once for each device.

use crate::pool::Device;
use api::cel_library::device_selector::{self as cel, DeviceSelector};
use serde_json::json;
use std::{collections::HashMap, sync::Arc};

const MAX_CACHED_SELECTORS: usize = 256;
const MAX_RESULTS_PER_DEVICE: usize = 32;

pub(crate) struct Selector {
    id: u64,
    program: DeviceSelector,
}

#[derive(Default)]
pub(crate) struct Selectors {
    compiled: HashMap<String, Arc<Selector>>,
    last_id: u64,
}

impl Selectors {
    pub(crate) fn get(&mut self, expression: &str) -> Result<Arc<Selector>, String> {
        if let Some(selector) = self.compiled.get(expression) {
            return Ok(selector.clone());
        }
        if self.compiled.len() >= MAX_CACHED_SELECTORS {
            self.compiled.clear();
        }
        self.last_id += 1;
        let selector =
            Arc::new(Selector { id: self.last_id, program: DeviceSelector::compile(expression)? });
        self.compiled.insert(expression.to_owned(), selector.clone());
        Ok(selector)
    }
}

impl Selector {
    pub(crate) fn matches(&self, device: &Device) -> Result<bool, String> {
        let mut known = device.matches.borrow_mut();
        if let Some((_, matches)) = known.iter().find(|(id, _)| *id == self.id) {
            return Ok(*matches);
        }
        let input = cel::Device {
            driver: &device.slice.spec.driver,
            allow_multiple_allocations: device.is_shared(),
            attributes: &json!(device.spec().attributes),
            capacity: &json!(device.spec().capacity),
        };
        let matches = self.program.matches(&input).map_err(|error| error.to_string())?;
        known.truncate(MAX_RESULTS_PER_DEVICE - 1);
        known.insert(0, (self.id, matches));
        Ok(matches)
    }
}
