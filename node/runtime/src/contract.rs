//! The contract suite: scenarios that hold on every driver.
//!
//! A scenario gets a [`Node`] without sandboxes. A driver whose nodes are cheap makes a test of each with [`tests`];
//! one with an engine starts it once and calls [`run_all`].

pub(crate) mod life_cycle;
mod node;
pub(crate) mod processes;
pub(crate) mod streams;

pub(crate) use node::{FOREVER, Node, TIMEOUT, command, output};

use futures::FutureExt;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

/// Time after which a scenario counts as hung.
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(120);

/// Defines a test for each scenario, or for those of `life_cycle`. The argument names an
/// `async fn(impl AsyncFnOnce(&Node))`, which runs a scenario on a new node.
macro_rules! tests {
    ($with_node:ident) => { $crate::contract::tests! { @all [define $with_node] } };
    ($with_node:ident, life_cycle) => { $crate::contract::tests! { @life_cycle [define $with_node] } };
    (@all $action:tt) => {
        $crate::contract::tests! { @life_cycle $action
            processes::a_process_gets_its_host_name_environment_and_user
            processes::volumes_are_shared_with_the_node_and_may_be_read_only
            processes::usage_of_running_containers_is_measured
            processes::a_container_joins_the_process_namespace_of_its_target
            processes::a_restarted_agent_restores_running_containers
            processes::containers_with_a_shared_process_namespace_see_each_other
            processes::a_container_that_ignores_its_stop_signal_is_killed_after_the_grace_period
            processes::exceeding_a_lowered_memory_limit_is_reported_as_oom_kill
            processes::a_program_that_cannot_be_executed_is_reported_as_exit
            processes::capabilities_have_any_case_and_dropping_wins
            streams::exec_returns_output_and_exit_code
            streams::exec_of_a_missing_program_fails
            streams::exec_forwards_standard_input_until_its_end
            streams::exec_opens_a_terminal_of_the_requested_size
            streams::attach_forwards_input_and_output_with_and_without_a_terminal
            streams::port_forward_reaches_a_server_on_the_loopback_interface
            streams::containers_of_a_pod_reach_each_other_on_localhost
        }
    };
    (@life_cycle $action:tt $($more:tt)*) => {
        $crate::contract::tests! { $action
            life_cycle::output_events_and_exit_code_of_a_container_are_reported
            life_cycle::lists_return_the_settings_of_the_caller
            life_cycle::stopping_and_removing_are_idempotent_and_include_containers
            life_cycle::an_unknown_runtime_handler_is_rejected
            life_cycle::a_container_that_was_never_started_can_be_removed
            $($more)*
        }
    };
    ([define $with_node:ident] $($part:ident::$name:ident)*) => {$(
        #[tokio::test]
        async fn $name() {
            $with_node($crate::contract::$part::$name).await;
        }
    )*};
    ([list $node:ident] $($part:ident::$name:ident)*) => {
        [$((stringify!($name), $part::$name($node).boxed_local())),*]
    };
}
pub(crate) use tests;

/// Runs all scenarios but the named ones, and reports each that fails. The environment variable `CONTRACT` selects
/// those whose name contains it.
pub(crate) async fn run_all(node: &Node, except: &[&str]) {
    let scenarios = tests!(@all [list node]);
    for name in except {
        assert!(scenarios.iter().any(|(known, _)| known == name), "no scenario {name}");
    }
    let filter = std::env::var("CONTRACT").unwrap_or_default();
    let mut failed = Vec::new();
    for (name, scenario) in scenarios {
        if except.contains(&name) || !name.contains(&filter) {
            continue;
        }
        println!("scenario {name}");
        let scenario = AssertUnwindSafe(scenario).catch_unwind();
        if !matches!(tokio::time::timeout(SCENARIO_TIMEOUT, scenario).await, Ok(Ok(()))) {
            failed.push(name);
        }
        for sandbox in node.runtime.list_pod_sandboxes().await.unwrap() {
            node.runtime.remove_pod_sandbox(&sandbox.id).await.unwrap();
        }
    }
    assert!(failed.is_empty(), "failed scenarios: {failed:#?}");
}
