//! `forward ZONE SERVERS... { … }`: forwards queries to upstream resolvers. A server may be a file
//! in the format of `/etc/resolv.conf`.

mod servers;
mod transport;

use super::Settings as Block;
use super::loops::PendingQueries;
use crate::corefile::{CorefileError, Directive};
use crate::message::{Request, Response};
use crate::{metrics, names};
use hickory_proto::op::{Edns, Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use stdx::FailureLog;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use transport::{MAX_IDLE_CONNECTIONS, Reuse, Transport};

const OPTIONS: &str = "except, expire, failfast_all_unhealthy_upstreams, failover, force_tcp, \
    health_check, max_concurrent, max_connect_attempts, max_fails, max_idle_conns, next, \
    next_on_nodata, policy, prefer_udp, read_timeout, tls, tls_servername";
const NAME: &str = "forward";
/// Default timeout of one server's response.
const SERVER_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a query, for all servers together.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// Keeps `health_check 0s` from spinning on a closed port.
const MIN_HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Keeps `max_connect_attempts` from spinning on a closed port.
const MAX_ATTEMPTS: usize = 100;

/// Order in which servers are used.
#[derive(Clone, Copy, Debug, Default)]
enum Policy {
    #[default]
    Random,
    RoundRobin,
    Sequential,
}

/// Transport protocol to the servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Protocol {
    /// Protocol of the client.
    #[default]
    Same,
    Tcp,
    Udp,
}

pub(crate) struct Settings {
    zones: Vec<Name>,
    except: Vec<Name>,
    servers: Vec<Transport>,
    reuse: Reuse,
    timeout: Duration,
    max_attempts: Option<usize>,
    /// Whether queries fail at once while all servers are down.
    fails_fast: bool,
    /// Codes after which the next server is queried.
    failover: Vec<ResponseCode>,
    /// Codes after which the next directive is used.
    next: Vec<ResponseCode>,
    next_on_nodata: bool,
    health_check_name: Name,
    health_check_recurses: bool,
    max_concurrent: usize,
    max_fails: u32,
    health_check_interval: Duration,
    policy: Policy,
    protocol: Protocol,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let zone = names::split_port(directive.arg(0, "a zone")?).0;
    let mut settings = Settings {
        zones: names::expand(zone).map_err(|cause| directive.error(cause))?,
        except: Vec::new(),
        servers: Vec::new(),
        reuse: Reuse { idle_timeout: Duration::from_secs(10), max_idle: MAX_IDLE_CONNECTIONS },
        timeout: SERVER_TIMEOUT,
        max_attempts: None,
        fails_fast: false,
        failover: Vec::new(),
        next: Vec::new(),
        next_on_nodata: false,
        health_check_name: Name::root(),
        health_check_recurses: true,
        max_concurrent: Semaphore::MAX_PERMITS,
        max_fails: 2,
        health_check_interval: Duration::from_millis(500),
        policy: Policy::Random,
        protocol: Protocol::Same,
    };
    for option in &directive.body {
        settings.read(option)?;
    }
    settings.servers = servers::read(directive, &block.directory, settings.reuse)?;
    block.forward.push(settings);
    Ok(())
}

impl Settings {
    fn read(&mut self, option: &Directive) -> Result<(), CorefileError> {
        let duration = || option.duration(option.arg(0, "a duration")?);
        // 0 stands for no limit.
        let limit = |max: usize| {
            let count: usize = option.number(option.arg(0, "a number")?)?;
            Ok::<_, CorefileError>(if count == 0 { max } else { count.min(max) })
        };
        let codes = || -> Result<Vec<_>, CorefileError> {
            option.arg(0, "a response code")?;
            option.args.iter().map(|code| option.response_code(code)).collect()
        };
        match option.name.as_str() {
            "except" => self.except.extend(names::zones(option, 0)?),
            "force_tcp" => self.protocol = Protocol::Tcp,
            "prefer_udp" if self.protocol != Protocol::Tcp => self.protocol = Protocol::Udp,
            "prefer_udp" => {}
            // Read with the servers.
            "tls" | "tls_servername" => {}
            "expire" => self.reuse.idle_timeout = duration()?,
            "max_idle_conns" => self.reuse.max_idle = limit(MAX_IDLE_CONNECTIONS)?,
            "read_timeout" => self.timeout = duration()?,
            "failfast_all_unhealthy_upstreams" => self.fails_fast = true,
            "failover" => self.failover.extend(codes()?),
            "next" => self.next.extend(codes()?),
            "next_on_nodata" => self.next_on_nodata = true,
            "health_check" => {
                self.health_check_interval = duration()?;
                self.health_check_recurses = !option.args.iter().any(|word| word == "no_rec");
                if let Some(at) = option.args.iter().position(|word| word == "domain") {
                    self.health_check_name = names::zone(option.arg(at + 1, "a domain")?)
                        .map_err(|cause| option.error(cause))?;
                }
            }
            "max_concurrent" => self.max_concurrent = limit(Semaphore::MAX_PERMITS)?,
            "max_connect_attempts" => self.max_attempts = Some(limit(MAX_ATTEMPTS)?),
            "max_fails" => self.max_fails = option.number(option.arg(0, "a number")?)?,
            "policy" => {
                self.policy = match option.arg(0, "random, round_robin or sequential")? {
                    "random" => Policy::Random,
                    "round_robin" => Policy::RoundRobin,
                    "sequential" => Policy::Sequential,
                    other => {
                        let cause = format!(
                            "policy must be random, round_robin or sequential, not {other:?}"
                        );
                        return Err(option.error(cause));
                    }
                };
            }
            _ => return Err(option.unknown(NAME, OPTIONS)),
        }
        Ok(())
    }
}

/// An upstream resolver.
struct Server {
    transport: Transport,
    health: Mutex<Health>,
}

struct Health {
    /// Number of consecutive failures, of queries and health checks.
    fails: u32,
    /// Whether [`check_health`] runs.
    is_checked: bool,
    log: FailureLog,
}

impl Health {
    fn record(&mut self, result: &io::Result<Message>) {
        self.fails = if result.is_ok() { 0 } else { self.fails.saturating_add(1) };
        self.log.record(result);
    }
}

/// Queries a failed server until it responds, so that no client has to wait for it, or until the
/// Corefile is replaced. As in CoreDNS, any response counts.
async fn check_health(
    server: Weak<Server>,
    mut message: Message,
    interval: Duration,
    is_tcp: bool,
) {
    while let Some(server) = server.upgrade() {
        message.metadata.id = rand::random();
        let result = server.transport.exchange(&message, is_tcp, HEALTH_CHECK_TIMEOUT).await;
        {
            let mut health = server.health.lock();
            // A client's query may have succeeded meanwhile.
            if health.fails > 0 {
                health.record(&result);
            }
            if health.fails == 0 {
                health.is_checked = false;
                return;
            }
        }
        tokio::time::sleep(interval.max(MIN_HEALTH_CHECK_INTERVAL)).await;
    }
}

pub(crate) struct Forward {
    settings: Settings,
    servers: Vec<Arc<Server>>,
    next: AtomicUsize,
    permits: Semaphore,
}

impl Forward {
    pub(crate) fn new(mut settings: Settings) -> Self {
        let server = |transport: Transport| {
            let log = FailureLog::new(format!("upstream resolver {}", transport.address));
            Arc::new(Server {
                transport,
                health: Mutex::new(Health { fails: 0, is_checked: false, log }),
            })
        };
        Self {
            servers: settings.servers.drain(..).map(server).collect(),
            next: AtomicUsize::new(0),
            permits: Semaphore::new(settings.max_concurrent),
            settings,
        }
    }

    /// Whether the directive applies to a name.
    pub(crate) fn is_for(&self, name: &Name) -> bool {
        let except = &self.settings.except;
        names::is_in(name, &self.settings.zones)
            && (except.is_empty() || !names::is_in(name, except))
    }

    /// Whether the query goes to the next directive after this response.
    pub(crate) fn passes_on(&self, response: &Response) -> bool {
        let is_nodata = response.code == ResponseCode::NoError && response.answers.is_empty();
        self.settings.next.contains(&response.code) || self.settings.next_on_nodata && is_nodata
    }

    /// Forwards a query to one server after the other until one responds. The error lists the
    /// failure of each server.
    pub(crate) async fn resolve(
        &self,
        name: &Name,
        kind: RecordType,
        request: &Request,
        pending: &PendingQueries,
    ) -> Result<Response, String> {
        let Ok(_permit) = self.permits.try_acquire() else {
            metrics::forward_rejected();
            return Ok(Response::empty(NAME, ResponseCode::Refused));
        };
        let end = Instant::now() + QUERY_TIMEOUT.max(self.settings.timeout);
        let mut unwanted = None;
        let mut failures = Vec::new();
        let servers = self.servers_by_policy();
        // A single server gets a second attempt, because packets may be lost.
        let attempts = self.settings.max_attempts.unwrap_or(servers.len().max(2));
        for (attempt, server) in servers.iter().cycle().take(attempts).enumerate() {
            let left = end.saturating_duration_since(Instant::now()).min(self.settings.timeout);
            if left.is_zero() || unwanted.is_some() && attempt >= servers.len() {
                break;
            }
            let is_tcp = match self.settings.protocol {
                Protocol::Same => request.is_tcp,
                Protocol::Tcp => true,
                Protocol::Udp => false,
            };
            let message = query(name, kind, request);
            let started = Instant::now();
            let (_pending, transport) = (pending.add(message.id, name), &server.transport);
            let mut result = transport.exchange(&message, is_tcp, left).await;
            if self.settings.protocol == Protocol::Udp
                && result.as_ref().is_ok_and(|response| response.truncation)
            {
                result = transport.exchange(&message, true, left).await.or(result);
            }
            self.record(server, &result);
            match result.map(read_response) {
                Ok(response) => {
                    metrics::forwarded(transport.address, response.code, started.elapsed());
                    if !self.settings.failover.contains(&response.code) {
                        return Ok(response);
                    }
                    unwanted = Some(response);
                }
                Err(error) => failures.push(format!("{}: {error}", transport.address)),
            }
        }
        if let Some(response) = unwanted {
            return Ok(response);
        }
        if failures.is_empty() {
            return Err("no healthy upstream resolver".into());
        }
        Err(failures.join("; "))
    }

    /// Counts the result of a query; a failure starts health checks.
    fn record(&self, server: &Arc<Server>, result: &io::Result<Message>) {
        let Settings { max_fails, health_check_interval, protocol, .. } = self.settings;
        let mut health = server.health.lock();
        health.record(result);
        if result.is_err() && max_fails > 0 && !std::mem::replace(&mut health.is_checked, true) {
            let mut message = Message::query();
            message.metadata.recursion_desired = self.settings.health_check_recurses;
            message
                .add_query(Query::query(self.settings.health_check_name.clone(), RecordType::NS));
            let checking = check_health(
                Arc::downgrade(server),
                message,
                health_check_interval,
                protocol == Protocol::Tcp,
            );
            stdx::task::spawn("dns-health-check", checking);
        }
    }

    /// Servers in the order of the policy. Failed ones are omitted, unless all have failed.
    fn servers_by_policy(&self) -> Vec<&Arc<Server>> {
        let max = self.settings.max_fails;
        let is_up = |server: &&Arc<Server>| max == 0 || server.health.lock().fails < max;
        let mut all: Vec<&Arc<Server>> = self.servers.iter().filter(is_up).collect();
        if all.is_empty() && !self.settings.fails_fast {
            all = self.servers.iter().collect();
        }
        match self.settings.policy {
            Policy::Random => all.shuffle(&mut rand::rng()),
            Policy::RoundRobin if !all.is_empty() => {
                let by = self.next.fetch_add(1, Ordering::Relaxed) % all.len();
                all.rotate_left(by);
            }
            _ => {}
        }
        all
    }
}

/// The query for upstream resolvers.
fn query(name: &Name, kind: RecordType, request: &Request) -> Message {
    let mut message = Message::query();
    message.metadata.id = rand::random();
    message.metadata.recursion_desired = true;
    message.metadata.checking_disabled = request.checking_disabled;
    let mut query = Query::query(name.clone(), kind);
    query.set_query_class(request.query.query_class);
    message.add_query(query);
    message.edns = request.edns.as_ref().map(|_| {
        let mut edns = Edns::new();
        edns.set_max_payload(request.max_bytes().min(4096)).set_dnssec_ok(request.dnssec_ok());
        edns
    });
    message
}

fn read_response(message: Message) -> Response {
    let empty = Response::empty(NAME, message.response_code);
    Response {
        is_authoritative: message.authoritative,
        is_truncated: message.truncation,
        answers: message.answers,
        authorities: message.authorities,
        additionals: message.additionals,
        ..empty
    }
}
