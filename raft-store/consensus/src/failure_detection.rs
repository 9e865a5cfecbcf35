//! Failure detection and fast elections.
//!
//! Raft replaces a leader whose heartbeats have stopped for the election timeout. That timeout must
//! be generous, because a heartbeat can be late for many harmless reasons, so a cluster would be
//! without a leader for at least that long after every failure. This module finds out sooner, from
//! better evidence than silence alone, and then elects a new leader at once.
//!
//! # Definitions
//!
//! * A member's process is **dead** when its host answers and its port refuses connections.
//! * A **gap** is the time between two consecutive messages of the leader. Heartbeats are messages,
//!   too.
//! * A leader is **silent** when the time since its last message exceeds every gap that is usual
//!   here.
//! * The **survivors** are the voters other than the leader that is about to be replaced.
//!
//! # Two detectors, one election
//!
//! ```text
//! [ProcessDeathDetector]
//! control stream breaks ──▶ probe the port ── refused ──┬──▶ ask all members ── majority agrees
//!                                                       │                             │
//!                                                       │                             ▼
//! [SilentLeaderDetector]                                │                     Handle::peer_down
//! leader is silent ──▶ probe the host ── no answer ──┐  │
//!                                                    ▼  ▼
//! [FastElections]                            ask the survivors ── majority agrees ──▶ campaign
//! ```
//!
//! **[ProcessDeathDetector].** When a process dies, its kernel closes its connections, so the
//! [control stream](crate::peers) to it breaks at once. That alone proves nothing: a network can
//! break a connection, too. So the member connects to the other's port. *Connection refused* means
//! that the host runs and the process does not. The one other explanation is a firewall that
//! rejects connections between these two members; therefore a member is reported as dead
//! ([`Handle::peer_down`](crate::Handle::peer_down)) only when a majority of the voters finds its
//! port refusing, and no member still reaches it.
//!
//! **[SilentLeaderDetector].** When a host loses power or its network, connections do not break;
//! nothing arrives any more. How long a silence must last to mean something depends on the machines
//! and the network. So each follower remembers the longest gap of the last minute or so, and allows
//! twice that, but at least three heartbeats. Time in which the follower itself did not run does
//! not count. A silent leader's host then gets a connection attempt. If the host does not answer,
//! the leader is replaced. If it does, the leader may only be slow, and gets twice the allowed
//! silence, at least the election timeout.
//!
//! **[FastElections].** The member asks the survivors whether they, too, have lost the leader. If a
//! majority has, one of them campaigns without waiting for the lease on the old leader to expire.
//! To avoid split votes, the answers include the end of each survivor's log: the one with the
//! longest log, or the smallest id among equals, campaigns first, and each other one waits a little
//! longer, in that order. Skipping the lease is safe. Raft's guarantees rest on terms and
//! majorities, and only reads that trust a lease would need the wait; there are none here, see
//! [`read_index`](crate::read_index).
//!
//! # Long links and slow machines
//!
//! Members measure the round trip to each other with their [health messages](crate::health). Each wait for another
//! member above is longer by two to four round trips, and a heartbeat's response counts however late it comes.
//!
//! The [election timeout](election_timeout) is 500 ms, plus four round trips, plus 16 times the longest *delay* of the last
//! minute, and at most 5 s. A delay is time by which a heartbeat was late, or in which this process did not run. So a
//! leader that freezes on an idle machine is replaced after 500 ms, and one that has been 200 ms late after 3.7 s.
//!
//! # Example
//!
//! Members A, B and C, heartbeats every 50 ms, longest gap 52 ms. A leads. The ids are in the order
//! of the letters. Messages take less than a millisecond.
//!
//! | time | A's process is killed | A's host loses power |
//! |---|---|---|
//! | 0 ms | the control streams of B and C break | nothing |
//! | 1 ms | A's port refuses B and C | |
//! | 2 ms | B and C agree that A is gone; B, with the smaller id, campaigns; C waits 25 ms | |
//! | 5 ms | B leads, C votes and does not campaign | |
//! | 150 ms | | A is silent (the larger of 3 × 50 and 2 × 52 + 25): B and C connect to its host |
//! | 210 ms | | no answer within 60 ms; B campaigns |
//! | 215 ms | | B leads |
//!
//! # What is not handled here
//!
//! * A leader that only a minority has lost goes on. Those followers rejoin when their network is
//!   back.
//! * A leader that answers but makes no progress is not replaced; for slow disks see
//!   [`slow_disk`](crate::slow_disk).
//! * A cluster that has lost the majority of its voters has no leader until they return.
//! * A first stall of more than 500 ms without any delay before it costs the leadership; the next leader gets more time.
//! * The detectors are an acceleration. If they fail or are wrong, the election timeout still applies, with pre-votes.

mod election_timeout;
mod fast_election;
mod leader_silence;
mod message_gaps;
mod process_death;

pub(crate) use election_timeout::fixed_election_timeout;
pub(crate) use fast_election::FastElections;
pub(crate) use leader_silence::SilentLeaderDetector;
pub(crate) use process_death::ProcessDeathDetector;
