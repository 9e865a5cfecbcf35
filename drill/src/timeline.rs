//! Successes and failures of all probes on one clock, and the pauses between them.
//!
//! A *pause* is the longest time between two successes of a probe. A probe has a *series* for each host at which it
//! runs. The pause of a step is that of the worst series outside the hosts of its fault; the series on those hosts show
//! whether the fault had an effect.

use crate::error::Result;
use crate::report::{Lane, Pause, Probe, StepReport};
use crate::target::{Fault, FaultKind};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{ops::Range, sync::Arc};

/// Behind a load balancer, successes between failures that are closer than this don't end a pause.
const FLAPPING_MS: u64 = 2000;
/// Number of intervals in a lane of the report.
const LANE_LENGTH: u64 = 300;

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Times are milliseconds since the start of the drill, in ascending order.
struct Series {
    probe: Probe,
    host: Option<String>,
    successes: Vec<u64>,
    /// Starts of failed requests.
    failures: Vec<u64>,
    last_error: String,
    is_running: bool,
}

impl Series {
    fn is_on(&self, hosts: &[String]) -> bool {
        self.host.as_ref().is_some_and(|host| hosts.contains(host))
    }

    /// Parts of a window between the successes.
    fn gaps(&self, window: &Range<u64>) -> Vec<Range<u64>> {
        let is_balanced = matches!(self.probe, Probe::Services | Probe::Dns | Probe::Url(_));
        let is_flapping = |time: u64| {
            let (before, after) =
                self.failures.split_at(self.failures.partition_point(|failed| *failed < time));
            before
                .last()
                .zip(after.first())
                .is_some_and(|(before, after)| after - before < FLAPPING_MS)
        };
        let times =
            self.successes.iter().copied().filter(|time| !(is_balanced && is_flapping(*time)));
        let mut times: Vec<u64> = times.chain(self.is_running.then_some(u64::MAX)).collect();
        if matches!(self.probe, Probe::Scheduling | Probe::Controllers) {
            // A single success after the first pause of a fault is work from before it, which was seen late.
            let long = self.usual() * 2;
            let before_single = times.windows(3).position(|three| {
                let is_first = three[0] <= window.start + long && window.start < three[1];
                is_first
                    && three[2] != u64::MAX
                    && (three[1] - three[0]).min(three[2] - three[1]) > long
            });
            if let Some(at) = before_single {
                times.remove(at + 1);
            }
        }
        let gaps = times.windows(2).map(|pair| pair[0].max(window.start)..pair[1].min(window.end));
        gaps.filter(|gap| !gap.is_empty()).collect()
    }

    fn longest(&self, window: &Range<u64>) -> Option<Range<u64>> {
        self.gaps(window).into_iter().max_by_key(|gap| gap.end - gap.start)
    }

    /// Median time between successes.
    fn usual(&self) -> u64 {
        let mut gaps: Vec<u64> = self.successes.windows(2).map(|pair| pair[1] - pair[0]).collect();
        gaps.sort_unstable();
        gaps.get(gaps.len() / 2).copied().unwrap_or_default()
    }

    fn errors(&self, window: &Range<u64>) -> usize {
        self.failures.iter().filter(|time| window.contains(time)).count()
    }
}

#[derive(Clone)]
pub(crate) struct Timeline {
    pub started: Instant,
    series: Arc<Mutex<Vec<Series>>>,
}

/// Writer of one series, which ends when this is dropped.
pub(crate) struct Track {
    pub timeline: Timeline,
    index: usize,
}

impl Track {
    pub(crate) fn record(&self, at: Instant, result: Result<()>) {
        let time = self.timeline.time_of(at);
        let series = &mut self.timeline.series.lock()[self.index];
        let times = match result {
            Ok(()) => &mut series.successes,
            Err(error) => {
                series.last_error = error.to_string();
                &mut series.failures
            }
        };
        times.insert(times.partition_point(|known| *known <= time), time);
    }
}

impl Drop for Track {
    fn drop(&mut self) {
        self.timeline.series.lock()[self.index].is_running = false;
    }
}

impl Timeline {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), series: Arc::default() }
    }

    pub(crate) fn time_of(&self, moment: Instant) -> u64 {
        millis(moment.saturating_duration_since(self.started))
    }

    pub(crate) fn now(&self) -> u64 {
        millis(self.started.elapsed())
    }

    pub(crate) fn track(&self, probe: Probe, host: Option<String>) -> Track {
        let mut all = self.series.lock();
        let (successes, failures, last_error) = Default::default();
        all.push(Series { probe, host, successes, failures, last_error, is_running: true });
        Track { timeline: self.clone(), index: all.len() - 1 }
    }

    /// Describes the running probes that have had no success since a time.
    pub(crate) fn silent_since(&self, time: u64) -> Vec<String> {
        let all = self.series.lock();
        let running = all.iter().filter(|one| one.is_running && one.probe != Probe::Agent);
        let describe = |one: &Series| {
            let host = one.host.as_ref().map(|host| format!(" at {host}")).unwrap_or_default();
            match one.failures.last() > one.successes.last() {
                true => format!("{}{host} ({})", one.probe, one.last_error),
                false => format!("{}{host}", one.probe),
            }
        };
        running.filter(|one| one.successes.last() < Some(&time)).map(describe).collect()
    }

    /// Pause of each probe in a window, outside these hosts.
    pub(crate) fn pauses(&self, window: &Range<u64>, hosts: &[String]) -> Vec<Pause> {
        let mut pauses = BTreeMap::new();
        for series in
            self.series.lock().iter().filter(|one| !one.is_on(hosts) && one.probe != Probe::Agent)
        {
            let Some(gap) = series.longest(window) else { continue };
            let probe = series.probe.clone();
            let pause = pauses.entry(probe.clone()).or_insert(Pause {
                probe,
                ms: 0,
                from_ms: 0,
                errors: 0,
            });
            pause.errors += series.errors(window);
            (pause.ms, pause.from_ms) =
                (pause.ms, pause.from_ms).max((gap.end - gap.start, gap.start));
        }
        pauses.into_values().collect()
    }

    /// Whether a probe that had worked failed, or was silent for most of a fault.
    pub(crate) fn was_disturbed(
        &self,
        probe: &Probe,
        host: Option<&String>,
        fault: &Fault,
        window: &Range<u64>,
    ) -> bool {
        let all = self.series.lock();
        let mut witnesses =
            all.iter().filter(|one| one.probe == *probe && one.host.as_ref() == host);
        witnesses.any(|series| {
            let threshold = match (fault.kind, probe) {
                // The client repeats requests that find no agent, so that they are slow instead of failing.
                (FaultKind::Restart, Probe::Agent) => series.usual() * 4,
                _ => millis(fault.duration) * 3 / 4,
            };
            series.successes.first().is_some_and(|first| *first <= window.start)
                && (series.errors(window) > 0
                    || series.longest(window).is_some_and(|gap| gap.end - gap.start >= threshold))
        })
    }

    /// Lanes of the report, up to the time `end`.
    pub(crate) fn lanes(&self, steps: &[StepReport], end: u64) -> Vec<Lane> {
        let mut lanes = BTreeMap::new();
        for series in self.series.lock().iter().filter(|one| one.probe != Probe::Agent) {
            let empty = Lane {
                probe: series.probe.clone(),
                usual_ms: 0,
                gaps_ms: vec![0; LANE_LENGTH as usize],
            };
            let lane = lanes.entry(series.probe.clone()).or_insert(empty);
            lane.usual_ms = lane.usual_ms.max(series.usual());
            let own_faults =
                steps.iter().filter(|step| series.is_on(&step.hosts)).filter_map(|step| step.times);
            for gap in series.gaps(&(0..end)) {
                if own_faults
                    .clone()
                    .any(|times| gap.start < times.end_ms && times.start_ms < gap.end)
                {
                    continue;
                }
                let [first, last] =
                    [gap.start, gap.end - 1].map(|time| (time * LANE_LENGTH / end) as usize);
                for longest in &mut lane.gaps_ms[first..=last] {
                    *longest = (*longest).max(gap.end - gap.start);
                }
            }
        }
        // Events come in bursts, at the pace of the writes.
        let pace = lanes.get(&Probe::Writes).map_or(0, |lane| lane.usual_ms);
        lanes.entry(Probe::Watches).and_modify(|lane| lane.usual_ms = pace);
        lanes.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Error;

    fn series(timeline: &Timeline, probe: Probe, host: &str, good: &[u64], bad: &[u64]) -> Track {
        let track = timeline.track(probe, Some(host.into()));
        let at = |ms: &u64| timeline.started + Duration::from_millis(*ms);
        good.iter().for_each(|ms| track.record(at(ms), Ok(())));
        bad.iter().for_each(|ms| track.record(at(ms), Err(Error::Failed("refused".into()))));
        track
    }

    #[test]
    fn a_decision_that_is_seen_late_does_not_split_a_pause() {
        let timeline = Timeline::new();
        let _running =
            series(&timeline, Probe::Scheduling, "a", &[0, 100, 200, 1200, 4200, 4300], &[]);
        assert_eq!(timeline.pauses(&(0..4300), &[])[0].ms, 4000);
    }

    #[test]
    fn slow_decisions_in_a_row_are_not_one_pause() {
        let (timeline, times) = (Timeline::new(), [0, 100, 200, 300, 400, 900, 1400, 1900, 2000]);
        let _running = series(&timeline, Probe::Scheduling, "a", &times, &[]);
        assert_eq!(timeline.pauses(&(0..2000), &[])[0].ms, 500);
    }

    #[test]
    fn a_pause_is_the_longest_gap_outside_the_hosts_of_the_fault() {
        let timeline = Timeline::new();
        let _running = [
            series(&timeline, Probe::Writes, "hit", &[90, 1100], &[]),
            series(&timeline, Probe::Writes, "b", &[90, 600, 900, 1100], &[]),
            series(&timeline, Probe::Writes, "c", &[90, 400, 800, 1100], &[]),
            series(&timeline, Probe::Watches, "b", &[90, 200], &[300]),
            series(&timeline, Probe::Services, "b", &[110, 300, 500, 810, 1100], &[200, 400, 700]),
        ];
        drop(series(&timeline, Probe::Dns, "b", &[100, 150], &[]));
        let (hosts, window) = (vec!["hit".to_owned()], 100..1100);
        let pauses = timeline.pauses(&window, &hosts);
        let pauses: Vec<_> =
            pauses.iter().map(|one| format!("{} {} {}", one.probe, one.ms, one.errors)).collect();
        assert_eq!(pauses, ["writes 500 0", "watches 900 1", "services 700 3", "dns 50 0"]);
        assert_eq!(timeline.silent_since(1000), ["watches at b (refused)"]);
        let fault =
            Fault { kind: FaultKind::Cut, hosts, role: None, duration: Duration::from_secs(1) };
        let disturbed = |host: &str| {
            timeline.was_disturbed(&Probe::Writes, Some(&host.into()), &fault, &window)
        };
        assert!(disturbed("hit") && !disturbed("b"));
    }
}
