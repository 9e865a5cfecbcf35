//! Turns observations into node conditions and shortages, as `synchronize` of upstream's eviction
//! manager does. Pure.

use super::signals::Observation;
use crate::node::conditions::Pressure;
use crate::resource_config::EvictionConfig;
use crate::threshold::Signal;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A threshold that has been crossed for its grace period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shortage {
    pub(super) signal: Signal,
    pub(super) is_soft: bool,
    pub(super) threshold: u64,
    pub(super) available: u64,
    /// Available amount that ends the shortage: the threshold plus the minimum reclaim.
    pub(super) goal: u64,
}

#[derive(Default)]
pub(super) struct Tracker {
    /// Times since which thresholds are crossed, by signal and whether they are soft.
    crossed_since: BTreeMap<(Signal, bool), Instant>,
    last_crossed: BTreeMap<Signal, Instant>,
    shortages: Vec<Shortage>,
    /// Available amounts of the signals that were short at [`Self::tolerate`].
    tolerated: BTreeMap<Signal, u64>,
}

impl Tracker {
    /// Records an observation; returns the node's conditions.
    pub(super) fn update(
        &mut self,
        config: &EvictionConfig,
        seen: &Observation,
        now: Instant,
    ) -> Pressure {
        let hard = config.hard(seen.has_image_fs).into_iter();
        let hard = hard.map(|(signal, threshold)| (signal, false, (threshold, Duration::ZERO)));
        let soft = config.soft.iter().map(|(signal, rule)| (*signal, true, *rule));
        let earlier = std::mem::take(&mut self.shortages);
        let crossed_since = std::mem::take(&mut self.crossed_since);
        for (signal, is_soft, (threshold, grace)) in hard.chain(soft) {
            let Some(level) = seen.levels.get(&signal) else { continue };
            let (key, available) = ((signal, is_soft), level.available);
            let threshold = threshold.of(level.capacity);
            let more = config.minimum_reclaim.get(&signal).map(|more| more.of(level.capacity));
            let goal = threshold.saturating_add(more.unwrap_or(0));
            let was_short = earlier.iter().any(|one| (one.signal, one.is_soft) == key);
            let required = if was_short { goal } else { threshold };
            if available >= required {
                continue;
            }
            let since = crossed_since.get(&key).copied().unwrap_or(now);
            self.crossed_since.insert(key, since);
            self.last_crossed.insert(signal, now);
            if now - since >= grace {
                self.shortages.push(Shortage { signal, is_soft, threshold, available, goal });
            }
        }
        self.shortages.sort_by_key(|one| (one.signal, one.is_soft));
        self.tolerated.retain(|signal, first| {
            self.shortages.iter().any(|one| one.signal == *signal && one.available >= *first / 2)
        });
        self.last_crossed.retain(|_, at| *at == now || now - *at < config.transition_period);
        Pressure {
            memory: self.last_crossed.contains_key(&Signal::Memory),
            disk: self.last_crossed.keys().any(|signal| signal.is_disk()),
            pids: self.last_crossed.contains_key(&Signal::Pids),
        }
    }

    /// Shortages to relieve, the most urgent first.
    pub(super) fn shortages(&self) -> Vec<Shortage> {
        let all = self.shortages.iter().copied();
        all.filter(|one| !self.tolerated.contains_key(&one.signal)).collect()
    }

    /// Ignores each current shortage until it ends, or half of what is available now is gone.
    pub(super) fn tolerate(&mut self) {
        self.tolerated = self.shortages.iter().map(|one| (one.signal, one.available)).collect();
    }

    pub(super) fn is_tolerating(&self) -> bool {
        !self.tolerated.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eviction::signals::Level;
    use crate::threshold::Amount;

    /// Observes a disk of 1000 bytes every 10 s. Per observation: `.` nothing, `p` pressure alone,
    /// `s` a soft shortage, `h` a hard one.
    fn run(tracker: &mut Tracker, config: &EvictionConfig, available: &[u64]) -> String {
        let mut now = Instant::now();
        let step = |available: &u64| {
            now += Duration::from_secs(10);
            let levels = [(Signal::NodeFs, Level { available: *available, capacity: 1000 })].into();
            let pressure =
                tracker.update(config, &Observation { levels, has_image_fs: false }, now);
            match tracker.shortages().first() {
                Some(shortage) if shortage.is_soft => 's',
                Some(_) => 'h',
                None if pressure.disk => 'p',
                None => '.',
            }
        };
        available.iter().map(step).collect()
    }

    #[test]
    fn a_shortage_lasts_until_the_minimum_is_reclaimed_and_its_condition_longer() {
        let config = EvictionConfig {
            minimum_reclaim: [(Signal::NodeFs, Amount::Quantity(50))].into(),
            transition_period: Duration::from_secs(25),
            ..EvictionConfig::default()
        };
        assert_eq!(run(&mut Tracker::default(), &config, &[100, 99, 149, 150, 120, 120]), ".hhpp.");
    }

    #[test]
    fn a_soft_threshold_must_be_crossed_for_its_whole_grace_period() {
        let soft = [(Signal::NodeFs, (Amount::Percent(50.0), Duration::from_secs(20)))].into();
        let config = EvictionConfig { soft, ..EvictionConfig::default() };
        let found = run(&mut Tracker::default(), &config, &[400, 400, 500, 400, 400, 400, 50]);
        assert_eq!(found, "pp.ppsh");
    }

    #[test]
    fn a_shortage_is_tolerated_until_it_ends_or_gets_much_worse() {
        let config = EvictionConfig::default();
        for (available, expected) in [([70, 39, 70], "phh"), ([70, 100, 70], "p.h")] {
            let mut tracker = Tracker::default();
            run(&mut tracker, &config, &[80]);
            tracker.tolerate();
            assert_eq!(run(&mut tracker, &config, &available), expected);
        }
    }
}
