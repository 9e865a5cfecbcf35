//! The topic `map`: the [graph] of the connections that the user may see, sent whole every two seconds.

mod end;
mod filter;
mod graph;
mod pod;
mod source;
#[cfg(test)]
mod tests;

pub(crate) use source::Sources;

use crate::{api_path::check_namespace, failure::status_of, sink::Sink, user::User};
use api::status::Status;
use client::Client;
use end::{Key, Level};
use filter::Filter;
use flows_api::Problem;
use futures::future::{join_all, try_join_all};
use graph::Graph;
use serde::{Deserialize, Serialize};
use source::{POLL_INTERVAL, Source};
use std::collections::{BTreeSet, HashSet};
use std::{sync::Arc, time::Duration};

/// Limit of the namespaces that one map merges; each costs a request to its nodes.
const MAX_NAMESPACES: usize = 20;
const MAX_CANDIDATES: usize = 500;
const MAX_SEARCH_BYTES: usize = 512;
/// Time that a graph waits for the list of Pods. In a large cluster the first graphs have a part of them.
const LIST_WAIT: Duration = Duration::from_millis(500);

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Parameters {
    level: Level,
    /// Empty for all that the user may see.
    namespace: String,
    /// Namespaces to try if the user has no rights to the whole cluster.
    candidates: Vec<String>,
    focus: String,
    search: String,
    system: bool,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Message {
    #[serde(flatten)]
    graph: Graph,
    starting: bool,
    /// The candidates that stand in for the whole cluster.
    limited_to: Vec<String>,
    omitted_flows: usize,
    problems: Vec<Problem>,
}

/// Sources of one map.
#[derive(Default)]
struct Scope {
    sources: Vec<Arc<Source>>,
    limited_to: Vec<String>,
}

pub(crate) async fn run(
    user: User,
    mut parameters: Parameters,
    sink: Sink,
    sources: Sources,
) -> Result<(), Status> {
    parameters.search = parameters.search.trim().to_lowercase();
    let filter = parameters.filter()?;
    let (mut scope, mut last) = (Scope::default(), Message::default());
    loop {
        let next = async {
            if scope.sources.is_empty() {
                scope = Scope::open(&user.client, &parameters, &sources).await?;
            }
            scope.read(parameters.level, &filter, &last.graph).await
        };
        match next.await {
            Ok(message) => {
                sink.send(&message).await;
                last = message;
            }
            // A right was revoked, but the user may have others left.
            Err(error) if error.is_forbidden() && !scope.sources.is_empty() => {
                sources.clear();
                scope = Scope::default();
            }
            Err(error) if matches!(error.code(), 400..=404) => return Err(status_of(error)),
            Err(error) => sink.retrying(&status_of(error)).await,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Parameters {
    /// Validates the parameters.
    fn filter(&self) -> Result<Filter<'_>, Status> {
        let Self { namespace, focus, search, .. } = self;
        let group = Key::parse_group(focus);
        check_namespace(namespace)?;
        let problem = if !focus.is_empty() && group.is_none() {
            format!(
                "invalid focus {focus:?}: must look like workload/NAMESPACE/KIND/NAME or host/NAME"
            )
        } else if search.len() > MAX_SEARCH_BYTES {
            format!("the search must have at most {MAX_SEARCH_BYTES} bytes")
        } else {
            let shows_system = self.system || Filter::names_system(namespace, focus);
            return Ok(Filter { focus: group, search, shows_system });
        };
        Err(Status::bad_request(&problem))
    }
}

fn is_namespace(name: &str) -> bool {
    !name.is_empty() && check_namespace(name).is_ok()
}

impl Scope {
    async fn open(
        client: &Client,
        parameters: &Parameters,
        sources: &Sources,
    ) -> Result<Self, client::Error> {
        let namespace = Some(parameters.namespace.as_str()).filter(|name| !name.is_empty());
        let mut scope = Self::default();
        let refusal = match sources.open(client, namespace).await {
            Err(error) if error.is_forbidden() && namespace.is_none() => error,
            opened => return Ok(Self { sources: vec![opened?], ..scope }),
        };
        let candidates = parameters.candidates.iter().take(MAX_CANDIDATES);
        let mut untried: BTreeSet<_> = candidates.filter(|name| is_namespace(name)).collect();
        while !untried.is_empty() && scope.sources.len() < MAX_NAMESPACES {
            let names: Vec<_> =
                (scope.sources.len()..MAX_NAMESPACES).filter_map(|_| untried.pop_first()).collect();
            let results = join_all(names.iter().map(|name| sources.open(client, Some(name)))).await;
            for (name, result) in names.into_iter().zip(results) {
                match result {
                    Err(error) if error.is_forbidden() => continue,
                    opened => scope.sources.push(opened?),
                }
                scope.limited_to.push(name.clone());
            }
        }
        if scope.sources.is_empty() { Err(refusal) } else { Ok(scope) }
    }

    async fn read(
        &self,
        level: Level,
        filter: &Filter<'_>,
        previous: &Graph,
    ) -> Result<Message, client::Error> {
        let lists = try_join_all(self.sources.iter().map(|source| source.flows())).await?;
        let listed = join_all(self.sources.iter().map(|source| source.until_listed()));
        let is_listed = tokio::time::timeout(LIST_WAIT, listed).await.is_ok();
        let mut message = Message {
            starting: !is_listed || self.sources.iter().any(|source| source.is_warming_up()),
            limited_to: self.limited_to.clone(),
            omitted_flows: lists.iter().map(|list| list.omitted).sum(),
            ..Message::default()
        };
        for problem in lists.iter().flat_map(|list| &list.problems) {
            if !message.problems.contains(problem) {
                message.problems.push(problem.clone());
            }
        }
        message.graph = stdx::task::in_place(|| {
            // A flow between two namespaces is in the lists of both.
            let mut seen = HashSet::new();
            let all = lists.iter().flat_map(|list| &list.items);
            let flows: Vec<_> = all.filter(|flow| seen.insert(&flow.edge)).collect();
            let pods: Vec<_> = self.sources.iter().flat_map(|source| source.pods()).collect();
            graph::build(&flows, &pods, level, filter, previous)
        });
        Ok(message)
    }
}
