//! Pages `/debug/api_priority_and_fairness/dump_*`: tables of levels, queues and requests, with upstream's columns.

use super::FlowControl;
use super::levels::{Level, Queue};

const PREFIX: &str = "/debug/api_priority_and_fairness/dump_";

/// Text of a page; `None` for other paths.
pub(crate) fn page(control: &FlowControl, path: &str) -> Option<String> {
    let levels = control.levels.lock();
    let rows: Vec<Vec<String>> = match path.strip_prefix(PREFIX)? {
        "priority_levels" => {
            let head = "PriorityLevelName ActiveQueues IsIdle IsQuiescing WaitingRequests ExecutingRequests \
                        DispatchedRequests RejectedRequests TimedoutRequests CancelledRequests";
            std::iter::once(words(head)).chain(levels.iter().map(level)).collect()
        }
        "queues" => {
            let head = "PriorityLevelName Index PendingRequests InitialSeatsSum";
            let queues = levels.iter().flat_map(|(name, level)| {
                level.queues.iter().enumerate().map(move |(at, one)| queue(name, at, one))
            });
            std::iter::once(words(head)).chain(queues).collect()
        }
        "requests" => {
            let head = "PriorityLevelName FlowSchemaName QueueIndex RequestIndexInQueue ArriveTime InitialSeats \
                        UserName Verb APIPath";
            let queues = levels.iter().flat_map(|(name, level)| {
                level.queues.iter().enumerate().map(move |(at, queue)| (name, at, queue))
            });
            let requests = queues.flat_map(|(name, at, queue)| requests(name, at, queue));
            std::iter::once(words(head)).chain(requests).collect()
        }
        _ => return None,
    };
    Some(align(&rows))
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn level((name, level): (&str, &Level)) -> Vec<String> {
    let active = level.queues.iter().filter(|queue| !queue.requests.is_empty()).count();
    let is_idle = level.running == 0 && level.waiting() == 0;
    vec![
        name.to_owned(),
        active.to_string(),
        is_idle.to_string(),
        level.is_quiescing.to_string(),
        level.waiting().to_string(),
        level.running.to_string(),
        level.dispatched.to_string(),
        level.rejected.to_string(),
        level.timed_out.to_string(),
        level.cancelled.to_string(),
    ]
}

fn queue(name: &str, at: usize, queue: &Queue) -> Vec<String> {
    let seats: usize = queue.requests.iter().map(|request| request.width).sum();
    vec![name.to_owned(), at.to_string(), queue.requests.len().to_string(), seats.to_string()]
}

fn requests(name: &str, at: usize, queue: &Queue) -> Vec<Vec<String>> {
    let rows = queue.requests.iter().enumerate().map(|(index, request)| {
        let about = &request.about;
        vec![
            name.to_owned(),
            about.schema.clone(),
            at.to_string(),
            index.to_string(),
            about.since.to_string(),
            request.width.to_string(),
            about.user.clone(),
            about.verb.clone(),
            about.path.clone(),
        ]
    });
    rows.collect()
}

/// Aligns the columns, with commas after all but the last.
fn align(rows: &[Vec<String>]) -> String {
    let count = rows.first().map_or(0, Vec::len);
    let widths: Vec<usize> = (0..count)
        .map(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0))
        .collect();
    let mut text = String::new();
    for row in rows {
        for (at, cell) in row.iter().enumerate() {
            if at + 1 == count {
                text.push_str(cell);
            } else {
                text.push_str(&format!("{:<width$}", format!("{cell},"), width = widths[at] + 2));
            }
        }
        text.push('\n');
    }
    text
}
