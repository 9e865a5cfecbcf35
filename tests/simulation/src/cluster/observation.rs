//! Observation of running members.

use super::Cluster;
use crate::evidence::{Committed, Digest, Leader, NewLeader};
use store::{Role, Status};

impl Cluster {
    pub(super) fn observe(&mut self) {
        for at in 0..self.members.len() {
            if self.members[at].is_paused() || self.excluded.contains(&at) {
                continue;
            }
            let Some(handle) = self.members[at].handle() else { continue };
            let status = handle.status();
            self.note_leader(at, &status);
            self.note_committed(at, status.committed);
            if let Some((index, digest)) = handle.consensus().digest() {
                let digest = Digest { member: at, index, digest };
                self.recorder.with(|evidence| {
                    let last = evidence.digests.iter().rev().find(|one| one.member == at);
                    if last != Some(&digest) {
                        evidence.digests.push(digest);
                    }
                });
            }
        }
    }

    fn note_leader(&mut self, at: usize, status: &Status) {
        let Some(leader) = status.leader else { return };
        let seen = Leader { at: self.now, observer: at, term: status.term, leader };
        self.recorder.with(|evidence| {
            let same = |one: &&Leader| one.observer == at;
            let last = evidence.leaders.iter().rev().find(same);
            if last.is_none_or(|last| (last.term, last.leader) != (seen.term, seen.leader)) {
                evidence.leaders.push(seen);
            }
        });
        let is_news = status.role == Role::Leader
            && leader == status.id
            && self.new_leaders.insert((status.term, leader));
        if is_news {
            self.log_event(&format!("m{at} leads term {}", status.term));
            let (first, terms) = self.members[at].disk.terms();
            let new_leader = NewLeader { at: self.now, leader, term: status.term, first, terms };
            self.recorder.with(|evidence| evidence.new_leaders.push(new_leader));
        }
    }

    fn note_committed(&mut self, at: usize, upto: u64) {
        let known = self.committed.entry(at).or_insert(0);
        let from = *known;
        *known = upto.max(from);
        for index in from + 1..=upto {
            let Some(term) = self.members[at].disk.term(index) else { continue };
            let committed = Committed { at: self.now, member: at, index, term };
            self.recorder.with(|evidence| evidence.committed.push(committed));
        }
    }

    /// Returns the running member that leads the newest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let statuses = self.members.iter().filter_map(|member| {
            let status = member.handle().filter(|_| !self.excluded.contains(&member.at))?.status();
            (status.role == Role::Leader).then_some((status.term, member.at))
        });
        statuses.max().map(|(_, at)| at)
    }

    /// Returns a member's id: its own, or the one that the leader has for its address.
    pub(super) fn id(&self, at: usize) -> Option<u64> {
        self.members[at].handle().map(|handle| handle.id()).or_else(|| self.listed_id(at))
    }

    /// Returns the id that the leader has for a member's address.
    pub(super) fn listed_id(&self, at: usize) -> Option<u64> {
        let members = self.members[self.leader()?].handle()?.status().members;
        let urls = &self.members[at].config.peer_urls;
        members.iter().find(|member| member.peer_urls == *urls).map(|member| member.id)
    }
}
