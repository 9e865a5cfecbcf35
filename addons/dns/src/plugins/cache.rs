//! `cache [TTL] [ZONES...] { … }`: caches responses of upstream resolvers. Names of the cluster and
//! of hosts files are always resolved from current data.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::message::{Request, Response};
use crate::{metrics, names};
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

const OPTIONS: &str = "denial, disable, keepttl, prefetch, serve_stale, servfail, success";
/// Number of partitions with separate locks.
const SHARDS: usize = 16;
/// Default number of responses, as in CoreDNS.
const DEFAULT_CAPACITY: usize = 9984;
/// Default time to live of SERVFAIL responses in seconds.
const FAILURE_TTL: u32 = 5;

/// Limits for positive or negative responses.
#[derive(Clone, Debug)]
struct Limits {
    capacity: usize,
    max_ttl: u32,
    min_ttl: u32,
    /// Zones that are not cached; an empty list stands for all zones.
    disabled: Option<Vec<Name>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    zones: Vec<Name>,
    success: Limits,
    denial: Limits,
    stale: Stale,
    prefetch: Option<Prefetch>,
    failure_ttl: u32,
    /// Whether TTLs stay as they were received.
    keeps_ttl: bool,
}

/// Use of expired responses.
#[derive(Clone, Debug, Default)]
struct Stale {
    /// Time after the expiry for which a response is served.
    limit: Duration,
    /// Time for which a client waits for a new response first.
    verify: Option<Duration>,
    ttl: u32,
    /// Delay after a failed refresh.
    recheck: Duration,
}

/// Refresh of popular responses before they expire.
#[derive(Clone, Debug)]
struct Prefetch {
    hits: u32,
    /// Time without a query after which hits are counted anew.
    gap: Duration,
    /// Remaining percentage of the TTL.
    percent: u32,
}

impl Stale {
    /// Parses `[DURATION] [immediate | verify [TIMEOUT]] [TTL [RECHECK]]`.
    fn read(option: &Directive) -> Result<Self, CorefileError> {
        let time = |at: usize| option.args.get(at).map(|text| option.duration(text)).transpose();
        let (verify, next) = match option.args.get(1).map(|mode| mode.to_lowercase()).as_deref() {
            None | Some("immediate") => (None, 2),
            Some("verify") => {
                (Some(time(2)?.filter(|time| !time.is_zero()).unwrap_or(Duration::MAX)), 3)
            }
            Some(other) => return Err(option.invalid("mode", other)),
        };
        option.max_args(next + 2)?;
        Ok(Self {
            limit: time(0)?.unwrap_or(Duration::from_secs(3600)),
            verify,
            ttl: time(next)?.map_or(0, seconds),
            recheck: time(next + 1)?.unwrap_or_default(),
        })
    }
}

impl Prefetch {
    /// Parses `AMOUNT [DURATION] [PERCENTAGE%]`; an amount of 0 turns it off.
    fn read(option: &Directive) -> Result<Option<Self>, CorefileError> {
        option.max_args(3)?;
        let hits = option.number(option.arg(0, "a number of queries")?)?;
        let mut prefetch = Self { hits, gap: Duration::from_secs(60), percent: 10 };
        for text in &option.args[1..] {
            match text.strip_suffix('%') {
                Some(percent) => prefetch.percent = option.number(percent)?,
                None => prefetch.gap = option.duration(text)?,
            }
        }
        if !(10..=90).contains(&prefetch.percent) {
            return Err(option.error("prefetch: the percentage must be in the range 10-90"));
        }
        Ok((hits > 0).then_some(prefetch))
    }
}

fn seconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_secs()).unwrap_or(u32::MAX)
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let ttl: Option<u32> = directive.args.first().and_then(|first| first.parse().ok());
    let limits = |max_ttl: u32, min_ttl| Limits {
        capacity: DEFAULT_CAPACITY,
        max_ttl: ttl.unwrap_or(max_ttl),
        min_ttl,
        disabled: None,
    };
    let mut settings = Settings {
        zones: names::zones(directive, usize::from(ttl.is_some()))?,
        success: limits(3600, 5),
        denial: limits(1800, 5),
        stale: Stale::default(),
        prefetch: None,
        failure_ttl: FAILURE_TTL,
        keeps_ttl: false,
    };
    for option in &directive.body {
        match option.name.as_str() {
            "success" => settings.success.read(option, 0)?,
            "denial" => settings.denial.read(option, 0)?,
            "disable" => {
                let zones = names::zones(option, 1)?;
                let limits = match option.arg(0, "success or denial")? {
                    "success" => &mut settings.success,
                    "denial" => &mut settings.denial,
                    other => {
                        return Err(option
                            .error(format!("disable requires success or denial, not {other:?}")));
                    }
                };
                limits.disabled = Some(zones);
            }
            "serve_stale" => settings.stale = Stale::read(option)?,
            "prefetch" => settings.prefetch = Prefetch::read(option)?,
            "servfail" => {
                settings.failure_ttl = seconds(option.duration(option.arg(0, "a duration")?)?)
            }
            "keepttl" => settings.keeps_ttl = true,
            _ => return Err(option.unknown("cache", OPTIONS)),
        }
    }
    block.cache = Some(settings);
    Ok(())
}

impl Limits {
    /// Parses `CAPACITY [TTL [MINTTL]]`.
    fn read(&mut self, option: &Directive, at: usize) -> Result<(), CorefileError> {
        option.max_args(3)?;
        self.capacity = option.number(option.arg(at, "a capacity")?)?;
        if let Some(ttl) = option.args.get(at + 1) {
            self.max_ttl = option.number(ttl)?;
        }
        if let Some(ttl) = option.args.get(at + 2) {
            self.min_ttl = option.number(ttl)?;
        }
        Ok(())
    }

    /// Time to live of a response in seconds; `None` if it must not be cached.
    fn ttl(&self, name: &Name, ttl: u32) -> Option<u32> {
        let is_disabled = self.disabled.as_ref().is_some_and(|zones| names::is_in(name, zones));
        let ttl = ttl.max(self.min_ttl).min(self.max_ttl);
        (!is_disabled && self.capacity > 0 && ttl > 0).then_some(ttl)
    }
}

/// Name, type, whether DNSSEC records are requested, and whether their validation is disabled.
type Key = (Name, RecordType, bool, bool);

struct Entry {
    response: Response,
    stored: Instant,
    ttl: u32,
    hits: u32,
    last_hit: Instant,
    /// Earliest time of a refresh; `None` while one runs.
    next_refresh: Option<Instant>,
}

pub(crate) struct Cache {
    settings: Settings,
    shards: Vec<Mutex<HashMap<Key, Entry>>>,
}

/// Result of a cache lookup.
pub(crate) enum Hit {
    Serve(Response),
    /// The caller serves the response, and inserts a new one later.
    Refresh(Response),
    /// An expired response, for use if upstream resolvers have no new one within this time.
    Verify(Response, Duration),
    Miss,
}

impl Cache {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { settings, shards: (0..SHARDS).map(|_| Mutex::default()).collect() }
    }

    /// Looks up a response.
    pub(crate) fn get(&self, query: &Query, request: &Request) -> Hit {
        let (key, now) = (key(query, request), Instant::now());
        let Settings { stale, prefetch, keeps_ttl, .. } = &self.settings;
        let mut shard = self.shard(&key).lock();
        let Some(entry) = shard.get_mut(&key).filter(|entry| self.is_usable(entry)) else {
            metrics::cache_request(None);
            return Hit::Miss;
        };
        metrics::cache_request(Some(is_denial(&entry.response)));
        let remaining = entry.ttl.saturating_sub(seconds(now - entry.stored));
        let mut response = entry.response.clone();
        if remaining == 0 || !keeps_ttl {
            let ttl = if remaining == 0 { stale.ttl } else { remaining };
            response.records_mut().for_each(|record| record.ttl = ttl);
        }
        let mut is_due = remaining == 0;
        if let Some(prefetch) = prefetch {
            entry.hits =
                if now - entry.last_hit < prefetch.gap { entry.hits.saturating_add(1) } else { 1 };
            entry.last_hit = now;
            is_due |= entry.hits >= prefetch.hits
                && remaining <= entry.ttl.saturating_mul(prefetch.percent).div_ceil(100);
        }
        let refreshes = entry.next_refresh.take_if(|at| is_due && *at <= now).is_some();
        match stale.verify.filter(|_| remaining == 0) {
            Some(timeout) if refreshes || stale.recheck.is_zero() => Hit::Verify(response, timeout),
            _ if refreshes => Hit::Refresh(response),
            _ => Hit::Serve(response),
        }
    }

    fn is_usable(&self, entry: &Entry) -> bool {
        let stale =
            if is_failure(&entry.response) { Duration::ZERO } else { self.settings.stale.limit };
        entry.stored.elapsed() < Duration::from_secs(entry.ttl.into()) + stale
    }

    fn limits(&self, response: &Response) -> &Limits {
        if is_denial(response) { &self.settings.denial } else { &self.settings.success }
    }

    /// Lowers TTLs to the maximum. CoreDNS does so for the responses of all plugins.
    pub(crate) fn limit_ttl(&self, name: &Name, response: &mut Response) {
        let applies = !self.settings.keeps_ttl && names::is_in(name, &self.settings.zones);
        if let Some(max) = self.limits(response).ttl(name, u32::MAX).filter(|_| applies) {
            response.records_mut().for_each(|record| record.ttl = record.ttl.min(max));
        }
    }

    /// Stores a response. A failure does not replace a response that can still be served.
    pub(crate) fn insert(&self, query: &Query, request: &Request, response: &Response) {
        let (name, key, now) = (&query.name, key(query, request), Instant::now());
        let mut shard = self.shard(&key).lock();
        if let Some(entry) =
            shard.get_mut(&key).filter(|entry| is_failure(response) && self.is_usable(entry))
        {
            entry.next_refresh = Some(now + self.settings.stale.recheck);
            return;
        }
        let hits = shard.remove(&key).map_or(1, |entry| entry.hits);
        if response.is_truncated || !names::is_in(name, &self.settings.zones) {
            return;
        }
        let limits = self.limits(response);
        let ttl = match response.code {
            ResponseCode::ServFail => limits.ttl(name, 1).map(|_| self.settings.failure_ttl),
            _ => ttl(response).and_then(|ttl| limits.ttl(name, ttl)),
        };
        let Some(ttl) = ttl.filter(|ttl| *ttl > 0) else { return };
        if shard.len() >= limits.capacity.div_ceil(SHARDS) {
            // Removes an expired entry, or else any: the order of the map is random.
            let is_expired = |entry: &Entry| entry.stored.elapsed().as_secs() >= entry.ttl.into();
            let over = shard
                .iter()
                .take(32)
                .find(|(_, entry)| is_expired(entry))
                .map(|(key, _)| key.clone());
            if let Some(victim) = over.or_else(|| shard.keys().next().cloned()) {
                shard.remove(&victim);
            }
        }
        shard.insert(
            key,
            Entry {
                response: response.clone(),
                stored: now,
                ttl,
                hits,
                last_hit: now,
                next_refresh: Some(now),
            },
        );
    }

    fn shard(&self, key: &Key) -> &Mutex<HashMap<Key, Entry>> {
        use std::hash::{DefaultHasher, Hash, Hasher};
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let at = usize::try_from(hasher.finish() % SHARDS as u64).unwrap_or_default();
        &self.shards[at]
    }
}

fn is_failure(response: &Response) -> bool {
    !matches!(response.code, ResponseCode::NoError | ResponseCode::NXDomain)
}

fn key(query: &Query, request: &Request) -> Key {
    (query.name.clone(), query.query_type, request.dnssec_ok(), request.checking_disabled)
}

/// Whether a response is negative.
fn is_denial(response: &Response) -> bool {
    response.answers.is_empty()
}

/// Time to live of a response in seconds; `None` if it must not be cached.
fn ttl(response: &Response) -> Option<u32> {
    match response.code {
        ResponseCode::NoError if !is_denial(response) => {
            response.answers.iter().map(|one| one.ttl).min()
        }
        ResponseCode::NoError | ResponseCode::NXDomain => {
            let negative = |record: &Record| match &record.data {
                RData::SOA(soa) => Some(record.ttl.min(soa.minimum)),
                _ => None,
            };
            // A negative response without an SOA record must not be cached (RFC 2308, section 5).
            response.authorities.iter().find_map(negative)
        }
        _ => None,
    }
}
