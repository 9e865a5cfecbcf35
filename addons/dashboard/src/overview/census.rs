//! Counts the objects of a kind, and keeps only their problems.

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Result, Value, json};
use std::collections::{BTreeMap, HashSet};

use super::rules::{Metadata, Problem, Row, Rule};

/// Problems of a kind that the page gets.
pub(super) const MAX_PROBLEMS: usize = 20;

/// State that a watch keeps current.
pub(super) trait Summary: Send {
    fn clear(&mut self);
    fn set_columns(&mut self, _json: &[u8]) {}
    fn put(&mut self, json: &[u8]) -> Result<()>;
    fn remove(&mut self, json: &[u8]) -> Result<()>;
    fn message(&self, now: Timestamp) -> Value;
}

/// Counts, and the first problems: severe ones before the others.
pub(super) fn tally(total: usize, problems: &[&Problem]) -> Value {
    let with = |severe: bool| problems.iter().filter(move |one| one.severe == severe);
    let first = Vec::from_iter(with(true).chain(with(false)).take(MAX_PROBLEMS));
    json!({"total": total, "failing": problems.len(), "problems": first})
}

#[derive(Deserialize)]
struct TableRow {
    cells: Vec<Value>,
    object: Object,
}

#[derive(Deserialize)]
struct Object {
    metadata: Metadata,
}

impl TableRow {
    fn key(&self) -> String {
        format!("{}/{}", self.object.metadata.namespace, self.object.metadata.name)
    }
}

pub(super) struct Census {
    rule: Rule,
    columns: Vec<Value>,
    keys: HashSet<String>,
    problems: BTreeMap<String, Problem>,
}

impl Census {
    pub(super) fn new(rule: Rule) -> Self {
        Self { rule, columns: Vec::new(), keys: HashSet::new(), problems: BTreeMap::new() }
    }
}

impl Summary for Census {
    fn clear(&mut self) {
        self.keys.clear();
        self.problems.clear();
    }

    fn set_columns(&mut self, json: &[u8]) {
        self.columns = serde_json::from_slice(json).unwrap_or_default();
    }

    fn put(&mut self, json: &[u8]) -> Result<()> {
        let row: TableRow = serde_json::from_slice(json)?;
        let (key, metadata) = (row.key(), &row.object.metadata);
        match (self.rule)(&Row { columns: &self.columns, cells: &row.cells, metadata }) {
            Some(problem) => self.problems.insert(key.clone(), problem),
            None => self.problems.remove(&key),
        };
        self.keys.insert(key);
        Ok(())
    }

    fn remove(&mut self, json: &[u8]) -> Result<()> {
        let key = serde_json::from_slice::<TableRow>(json)?.key();
        self.keys.remove(&key);
        self.problems.remove(&key);
        Ok(())
    }

    fn message(&self, now: Timestamp) -> Value {
        let due = self.problems.values().filter(|problem| problem.from <= Some(now));
        tally(self.keys.len(), &Vec::from_iter(due))
    }
}
