//! One tokio task for the futures that every log entry passes: openraft's core, replication, the streams between members.
//!
//! Tokio wakes an idle thread whenever two tasks are ready at once, a task wakes itself, or a task is woken from outside
//! its threads. That thread usually finds nothing to do. As separate tasks, these futures would cause such a wake at
//! nearly every step of a write. Within a group they wake each other without the scheduler.
//!
//! Nothing in a group may block: entries are applied in another task, and the log is read on the blocking pool.

mod relay;

use std::{future::poll_fn, io, panic::AssertUnwindSafe, pin::pin, task::Poll};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tokio::{sync::mpsc, task::coop};
use tokio_util::task::AbortOnDropHandle;

use relay::Relay;
pub(crate) use relay::wake_by_io_from_this_thread;

type Member = BoxFuture<'static, ()>;

tokio::task_local! {
    /// The group that [`spawn_in_current`] adds to.
    static CURRENT: mpsc::WeakUnboundedSender<Member>;
}

/// Handle of a group. Its task ends when all handles are dropped and all its futures have ended.
#[derive(Clone)]
pub(crate) struct TaskGroup(mpsc::UnboundedSender<Member>);

impl TaskGroup {
    pub(crate) fn start() -> io::Result<Self> {
        let (sender, added) = mpsc::unbounded_channel();
        let running = CURRENT.scope(sender.downgrade(), run(added));
        stdx::task::spawn("consensus", Relay::start()?.run(running));
        Ok(Self(sender))
    }

    /// Adds a future. A panic is logged and ends that future only.
    pub(crate) fn spawn(
        &self,
        name: &'static str,
        future: impl Future<Output = ()> + Send + 'static,
    ) {
        let guarded = AssertUnwindSafe(take_turns(future)).catch_unwind().map(move |outcome| {
            if outcome.is_err() {
                tracing::error!(task = name, "task panicked");
            }
        });
        if self.0.send(guarded.boxed()).is_err() {
            tracing::trace!(task = name, "runtime is ending, task dropped");
        }
    }

    /// Runs a future of another task with this group as the current one.
    pub(crate) async fn enter<F: Future>(&self, future: F) -> F::Output {
        CURRENT.scope(self.0.downgrade(), future).await
    }
}

/// Adds a future to the current group; without one, it becomes a task.
pub(crate) fn spawn_in_current(
    name: &'static str,
    future: impl Future<Output = ()> + Send + 'static,
) {
    match CURRENT.try_with(mpsc::WeakUnboundedSender::upgrade) {
        Ok(Some(group)) => TaskGroup(group).spawn(name, future),
        Ok(None) | Err(_) => drop(stdx::task::spawn(name, future)),
    }
}

/// Runs a future that may take long between its waits in a task of its own, until the caller stops waiting. `None` after a
/// panic, and when the runtime ends.
pub(crate) async fn outside_group<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    AbortOnDropHandle::new(stdx::task::spawn("consensus-work", future)).await.ok()
}

/// Shares the task's budget between the members.
///
/// A member that runs out of it is woken at once: tokio would do that only when this thread has nothing else to do, so that
/// a long task on it would stall the member. The one that has spent the budget skips a turn, or it would always be first.
async fn take_turns(future: impl Future<Output = ()>) {
    let (mut future, mut skips) = (pin!(future), false);
    poll_fn(|cx| {
        if !std::mem::take(&mut skips) && coop::has_budget_remaining() {
            let polled = future.as_mut().poll(cx);
            if polled.is_ready() || coop::has_budget_remaining() {
                return polled;
            }
            skips = true;
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

async fn run(mut added: mpsc::UnboundedReceiver<Member>) {
    let mut members = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(member) = added.recv() => members.push(member),
            Some(()) = members.next() => {}
            else => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{future::pending, time::Duration};

    use tokio::{sync::oneshot, task, time::sleep};

    use super::*;

    /// Runs a future in a group and returns its output.
    async fn run_in<T: Send + 'static>(
        group: &TaskGroup,
        future: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let (done, output) = oneshot::channel();
        group.spawn("test", async { _ = done.send(future.await) });
        output.await.unwrap()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn futures_that_members_spawn_share_the_task_and_outlive_a_panic() {
        let group = TaskGroup::start().unwrap();
        let first = run_in(&group, async { task::id() }).await;
        group.spawn("test", async { panic!("of a member") });
        let nested = run_in(&group, async {
            let (done, id) = oneshot::channel();
            spawn_in_current("test", async { _ = done.send(task::id()) });
            id.await.unwrap()
        });
        assert_eq!(nested.await, first);
    }

    #[tokio::test]
    async fn members_that_spend_the_whole_budget_starve_no_other() {
        let group = TaskGroup::start().unwrap();
        for _ in 0..4 {
            group.spawn("test", async {
                loop {
                    coop::consume_budget().await;
                }
            });
            run_in(&group, sleep(Duration::from_millis(1))).await;
        }
    }

    #[tokio::test]
    async fn the_task_ends_with_its_last_handle_and_member() {
        let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
        let group = TaskGroup::start().unwrap();
        let (member, end) = pending::<()>().remote_handle();
        group.spawn("test", member);
        drop(group);
        task::yield_now().await;
        assert_eq!(tasks(), 1);
        drop(end);
        stdx::wait::wait_until("the task has ended", || tasks() == 0).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_thread_outside_the_runtime_wakes_a_member_every_time() {
        let (requests, queue) = std::sync::mpsc::channel::<oneshot::Sender<()>>();
        std::thread::spawn(move || {
            wake_by_io_from_this_thread();
            queue.into_iter().for_each(|done| done.send(()).unwrap());
        });
        let rounds = async move {
            for _ in 0..1000 {
                let (done, response) = oneshot::channel();
                requests.send(done).unwrap();
                response.await.unwrap();
            }
        };
        run_in(&TaskGroup::start().unwrap(), rounds).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_group_goes_on_while_a_task_that_it_has_spawned_blocks_its_thread() {
        for work in [0, 1000] {
            let blocked = async move {
                // Both threads go to sleep, and the timer wakes only one.
                sleep(Duration::from_millis(10)).await;
                let (release, released) = std::sync::mpsc::channel();
                let limit = Duration::from_secs(20);
                let blocking = tokio::spawn(async move { released.recv_timeout(limit) });
                for _ in 0..work {
                    coop::consume_budget().await;
                }
                sleep(Duration::from_millis(10)).await;
                _ = release.send(());
                blocking.await.unwrap()
            };
            assert_eq!(run_in(&TaskGroup::start().unwrap(), blocked).await, Ok(()));
        }
    }
}
