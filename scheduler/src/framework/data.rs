//! State of plugins that outlives a scheduling cycle.

use std::any::Any;

/// At most one value of each type. A plugin keeps its state in a type of its own.
#[derive(Default)]
pub(crate) struct PluginData(Vec<Box<dyn Any + Send>>);

impl PluginData {
    /// `None` before the first [`Self::get_mut`].
    pub(crate) fn get<T: Any>(&self) -> Option<&T> {
        self.0.iter().find_map(|one| one.downcast_ref())
    }

    pub(crate) fn get_mut<T: Any + Default + Send>(&mut self) -> &mut T {
        if self.get::<T>().is_none() {
            self.0.push(Box::<T>::default());
        }
        self.0.iter_mut().find_map(|one| one.downcast_mut()).expect("it was added above")
    }
}
