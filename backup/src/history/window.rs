//! The newest versions of an object, within limits that hold while they are read.

use std::collections::VecDeque;

use super::versions::Version;

/// Keeps the last two versions whatever their size, so that the last change can be described.
pub struct Window {
    max_versions: usize,
    max_bytes: usize,
    /// With the length of their JSON.
    versions: VecDeque<(Version, usize)>,
    bytes: usize,
    dropped: usize,
}

impl Window {
    pub fn new(max_versions: usize, max_bytes: usize) -> Self {
        Self { max_versions, max_bytes, versions: VecDeque::new(), bytes: 0, dropped: 0 }
    }

    /// Adds a newer version, whose JSON has `bytes`.
    pub fn push(&mut self, version: Version, bytes: usize) {
        self.versions.push_back((version, bytes));
        self.bytes += bytes;
        while self.versions.len() > 2
            && (self.versions.len() > self.max_versions || self.bytes > self.max_bytes)
        {
            self.bytes -= self.versions.pop_front().map_or(0, |(_, bytes)| bytes);
            self.dropped += 1;
        }
    }

    /// Number of older versions that were dropped.
    pub fn dropped(&self) -> usize {
        self.dropped
    }

    /// Oldest first.
    pub fn into_versions(self) -> Vec<Version> {
        self.versions.into_iter().map(|(version, _)| version).collect()
    }

    pub(super) fn last(&self) -> Option<&Version> {
        self.versions.back().map(|(version, _)| version)
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.max_versions, self.max_bytes);
    }
}
