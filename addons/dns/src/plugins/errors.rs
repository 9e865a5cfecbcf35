//! `errors { consolidate DURATION REGEX [LEVEL] [show_first] }`: logs failed queries.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use hickory_proto::op::Query;
use regex::Regex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

pub(crate) struct Errors {
    groups: Vec<Arc<Group>>,
}

/// Errors that are counted, and logged once in a period.
struct Group {
    period: Duration,
    pattern: Regex,
    log: fn(&str),
    shows_first: bool,
    count: AtomicUsize,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let mut groups = Vec::new();
    for option in &directive.body {
        match option.name.as_str() {
            "consolidate" => groups.push(Arc::new(Group::read(option)?)),
            "stacktrace" => {}
            _ => return Err(option.unknown("errors", "consolidate, stacktrace")),
        }
    }
    block.errors = Some(Errors { groups });
    directive.max_args(usize::from(directive.args == ["stdout"]))
}

impl Group {
    fn read(option: &Directive) -> Result<Self, CorefileError> {
        let mut group = Self {
            period: option.duration(option.arg(0, "a duration")?)?,
            pattern: option.regex(option.arg(1, "a regular expression")?)?,
            log: |line| tracing::error!("{line}"),
            shows_first: false,
            count: AtomicUsize::new(0),
        };
        for word in &option.args[2..] {
            match word.as_str() {
                "error" => {}
                "warning" => group.log = |line| tracing::warn!("{line}"),
                "info" => group.log = |line| tracing::info!("{line}"),
                "debug" => group.log = |line| tracing::debug!("{line}"),
                "show_first" => group.shows_first = true,
                _ => return Err(option.invalid("log level", word)),
            }
        }
        Ok(group)
    }
}

impl Errors {
    pub(crate) fn log(&self, query: &Query, error: &str) {
        let Some(group) = self.groups.iter().find(|group| group.pattern.is_match(error)).cloned()
        else {
            tracing::error!(name = %query.name, r#type = %query.query_type, error, "query failed");
            return;
        };
        if group.count.fetch_add(1, Relaxed) > 0 {
            return;
        }
        if group.shows_first {
            (group.log)(&format!("{} {}: {error}", query.name, query.query_type));
        }
        stdx::task::spawn("dns-errors", async move {
            let Group { period, pattern, log, shows_first, count } = &*group;
            tokio::time::sleep(*period).await;
            let count = count.swap(0, Relaxed);
            if count > usize::from(*shows_first) {
                log(&format!("{count} errors like '{pattern}' occurred in last {period:?}"));
            }
        });
    }
}
