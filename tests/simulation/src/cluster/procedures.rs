//! The [procedures](Procedure): faults of several steps, and their repair by an operator.

use store::Initial;

use super::{Cluster, operator::Step};
use crate::{
    net::{LAN, Quality},
    schedule::{Fault, INITIAL_MEMBERS, Procedure, Target},
};

/// Virtual time after which a member that can elect itself has done so.
const ELECTION_MS: u64 = 1_800;
/// Virtual time in which clients get several writes acknowledged.
const WRITING_MS: u64 = 400;
/// Virtual time for which a leader must last on a slow network, with clients; twice as long without.
const STABLE_MS: u64 = 3_000;

impl Cluster {
    /// Grows the cluster to its size, and performs the procedure.
    pub(super) fn perform(&mut self, procedure: Procedure) -> Step {
        if let Procedure::LongRoundTrip { millis } = procedure {
            self.net.set_quality(Quality { delay: (millis * 9 / 20, millis / 2), loss: 0 });
        }
        if matches!(procedure, Procedure::Replace { .. }) {
            self.pad_log()?;
        }
        (self.members.len()..INITIAL_MEMBERS).try_for_each(|at| self.join(at))?;
        let leader = self.wait_healthy()?;
        match procedure {
            Procedure::Replace { first } => self.replace_two(first),
            Procedure::Wipe { member, joins, outage } => self.wipe(member, joins, outage),
            Procedure::CrashInChange { adds, after } => self.crash_in_change(leader, adds, after),
            Procedure::ForceNewCluster { times } => (0..times).try_for_each(|_| self.force()),
            Procedure::LongRoundTrip { .. } => self.keep_leader(),
        }
    }

    fn replace_two(&mut self, first: usize) -> Step {
        self.take_down(first);
        self.remove_address(first)?;
        self.pad_log()?;
        self.join(first)?;
        // With a part of the log, the new member has a membership of the past.
        self.wait("entries arrive", |cluster| !cluster.members[first].disk.terms().1.is_empty())?;
        self.isolate(first, ELECTION_MS);
        self.wait_healthy()?;
        self.replace_under_faults((first + 1) % INITIAL_MEMBERS)
    }

    fn replace_under_faults(&mut self, at: usize) -> Step {
        self.take_down(at);
        self.begin_faults();
        self.remove_address(at)?;
        self.join(at)
    }

    fn wipe(&mut self, at: usize, joins: bool, outage: bool) -> Step {
        let (lagging, current) = ((at + 1) % INITIAL_MEMBERS, (at + 2) % INITIAL_MEMBERS);
        if outage {
            self.take_down(lagging);
            self.advance(WRITING_MS);
            self.take_down(current);
        }
        self.take_down(at);
        self.prepare(at, if joins { Initial::Existing } else { self.members[at].config.state });
        if self.members[at].config.initial.len() == 1 {
            // It knows no peer, and founds a cluster until one reaches it.
            self.exclude(at);
        }
        if outage {
            self.start_again(lagging);
        }
        let refused = self.expect_exit(&[at], "has already been bootstrapped");
        if outage {
            self.start_again(current);
        }
        refused?;
        self.replace_under_faults(at)
    }

    fn crash_in_change(&mut self, leader: usize, adds: bool, after: u64) -> Step {
        let before = self.recorder.with(|evidence| evidence.stored.len());
        self.inject(if adds { Fault::Add } else { Fault::Remove { target: Target::Follower(0) } });
        self.wait("the change begins", |cluster| {
            cluster.recorder.with(|evidence| {
                let entries = evidence.stored[before..].iter();
                entries.filter_map(|entry| entry.config.as_ref()).any(|one| one.configs.len() > 1)
            })
        })?;
        self.advance(after);
        self.log_event(&format!("m{leader} loses power inside the change"));
        self.lose_power(leader, WRITING_MS);
        self.begin_faults();
        Ok(())
    }

    fn force(&mut self) -> Step {
        self.advance(WRITING_MS);
        let mut others: Vec<usize> = (0..INITIAL_MEMBERS).collect();
        others.iter().for_each(|at| self.take_down(*at));
        // The longest log has all acknowledged writes, so that the invariants hold across the recovery.
        others.sort_by_key(|at| std::cmp::Reverse(self.members[*at].disk.end()));
        let survivor = others.remove(0);
        if std::mem::take(&mut self.members[survivor].config.force_new_cluster) {
            self.start_again(survivor);
            self.wait("it runs without the flag", |now| now.members[survivor].handle().is_some())?;
            self.take_down(survivor);
        }
        let (_, index) = self.members[survivor].disk.end();
        self.recorder.with(|evidence| evidence.forced.push(index));
        self.members[survivor].config.force_new_cluster = true;
        self.start_again(survivor);
        self.wait_healthy()?;
        others.iter().for_each(|at| self.exclude(*at));
        self.expect_exit(&others, "permanently removed")?;
        others.iter().try_for_each(|at| self.join(*at))?;
        self.wait_healthy()?;

        // The flag is still set, and the survivor is the first to return from a power failure.
        others.iter().for_each(|at| self.lose_power(*at, WRITING_MS));
        self.kill(survivor);
        self.start_again(survivor);
        self.wait_healthy()?;
        match self.expected_members().len() {
            INITIAL_MEMBERS => Ok(()),
            left => Err(format!("a restart with the flag left {left} members")),
        }
    }

    fn keep_leader(&mut self) -> Step {
        let before = self.new_leaders.len();
        self.advance(STABLE_MS);
        // Responses to entries hide heartbeats that time out.
        self.clients.stop();
        self.advance(2 * STABLE_MS);
        self.net.set_quality(LAN);
        match (self.new_leaders.len() - before, self.leader()) {
            (0, Some(_)) => Ok(()),
            (elections, leader) => {
                Err(format!("{elections} needless elections, leader {leader:?}"))
            }
        }
    }
}
