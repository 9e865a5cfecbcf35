//! `forward ZONE SERVERS... { … }`: forwards queries to upstream resolvers. A server may be a file
//! in the format of `/etc/resolv.conf`.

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
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use stdx::FailureLog;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::Instant;

const OPTIONS: &str =
    "except, force_tcp, health_check, max_concurrent, max_fails, policy, prefer_udp";
const NAME: &str = "forward";
/// Maximum number of servers of one directive.
const MAX_SERVERS: usize = 15;
/// Timeout of one server's response.
const SERVER_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a query, for all servers together.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// Keeps `health_check 0s` from spinning on a closed port.
const MIN_HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum size of a response over UDP.
const MAX_UDP_BYTES: usize = 4096;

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

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    zone: Name,
    except: Vec<Name>,
    servers: Vec<SocketAddr>,
    max_concurrent: usize,
    max_fails: u32,
    health_check_interval: Duration,
    policy: Policy,
    protocol: Protocol,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let zone = names::zone(directive.arg(0, "a zone")?).map_err(|cause| directive.error(cause))?;
    directive.arg(1, "a server or a file such as /etc/resolv.conf")?;
    let mut servers = Vec::new();
    for text in &directive.args[1..] {
        servers.extend(self::servers(directive, text)?);
    }
    if servers.len() > MAX_SERVERS {
        return Err(directive.error(format!("forward: more than {MAX_SERVERS} servers")));
    }
    let mut settings = Settings {
        zone,
        except: Vec::new(),
        servers,
        max_concurrent: Semaphore::MAX_PERMITS,
        max_fails: 2,
        health_check_interval: Duration::from_millis(500),
        policy: Policy::Random,
        protocol: Protocol::Same,
    };
    for option in &directive.body {
        settings.read(option)?;
    }
    block.forward.push(settings);
    Ok(())
}

impl Settings {
    fn read(&mut self, option: &Directive) -> Result<(), CorefileError> {
        match option.name.as_str() {
            "except" => self.except.extend(names::zones(option, 0)?),
            "force_tcp" => self.protocol = Protocol::Tcp,
            "prefer_udp" if self.protocol != Protocol::Tcp => self.protocol = Protocol::Udp,
            "prefer_udp" => {}
            "health_check" => {
                self.health_check_interval = option.duration(option.arg(0, "a duration")?)?
            }
            "max_concurrent" => {
                let count = option.number::<usize>(option.arg(0, "a number")?)?;
                self.max_concurrent = if count == 0 { Semaphore::MAX_PERMITS } else { count };
            }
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

/// Parses a server argument: an address or a file.
fn servers(directive: &Directive, text: &str) -> Result<Vec<SocketAddr>, CorefileError> {
    let plain = text.strip_prefix("dns://").unwrap_or(text);
    if plain.contains("://") {
        return Err(directive.error(format!("forward: {text}: only plain DNS is supported")));
    }
    if let Ok(address) = plain.parse::<SocketAddr>() {
        return Ok(vec![address]);
    }
    if let Ok(address) = plain.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, 53)]);
    }
    let file = std::fs::read_to_string(plain);
    let file = file.map_err(|error| {
        directive
            .error(format!("forward: {text:?} is neither an address nor a readable file: {error}"))
    })?;
    let listed = file.lines().filter_map(|line| line.trim().strip_prefix("nameserver"));
    let listed = listed.filter_map(|rest| rest.split('%').next()?.trim().parse::<IpAddr>().ok());
    // A loopback address is a resolver on the node, but in a pod it refers to the pod itself.
    let (loopback, found): (Vec<IpAddr>, Vec<IpAddr>) = listed.partition(IpAddr::is_loopback);
    if found.is_empty() {
        tracing::warn!(
            file = plain,
            ?loopback,
            "no usable upstream resolver; only local names can be resolved"
        );
    }
    Ok(found.into_iter().map(|address| SocketAddr::new(address, 53)).collect())
}

/// An upstream resolver.
struct Server {
    address: SocketAddr,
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
/// Corefile is replaced. As in CoreDNS, any response to `. NS` counts.
async fn check_health(server: Weak<Server>, interval: Duration, is_tcp: bool) {
    while let Some(server) = server.upgrade() {
        let mut message = Message::query();
        message.metadata.recursion_desired = true;
        message.add_query(Query::query(Name::root(), RecordType::NS));
        let result =
            tokio::time::timeout(HEALTH_CHECK_TIMEOUT, exchange(server.address, &message, is_tcp))
                .await;
        let result = result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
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
    pub(crate) fn new(settings: Settings) -> Self {
        let server = |&address: &SocketAddr| {
            let log = FailureLog::new(format!("upstream resolver {address}"));
            Arc::new(Server {
                address,
                health: Mutex::new(Health { fails: 0, is_checked: false, log }),
            })
        };
        Self {
            servers: settings.servers.iter().map(server).collect(),
            next: AtomicUsize::new(0),
            permits: Semaphore::new(settings.max_concurrent),
            settings,
        }
    }

    /// Whether the directive applies to a name.
    pub(crate) fn is_for(&self, name: &Name) -> bool {
        let except = &self.settings.except;
        self.settings.zone.zone_of(name) && (except.is_empty() || !names::is_in(name, except))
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
        let end = Instant::now() + QUERY_TIMEOUT;
        let mut failures = Vec::new();
        let servers = self.servers_by_policy();
        // A single server gets a second attempt, because packets may be lost.
        for server in servers.iter().cycle().take(servers.len().max(2)) {
            let left = end.saturating_duration_since(Instant::now()).min(SERVER_TIMEOUT);
            if left.is_zero() {
                break;
            }
            let is_tcp = match self.settings.protocol {
                Protocol::Same => request.is_tcp,
                Protocol::Tcp => true,
                Protocol::Udp => false,
            };
            let message = query(name, kind, request);
            let started = Instant::now();
            let result = {
                let _pending = pending.add(message.id, name);
                tokio::time::timeout(left, exchange(server.address, &message, is_tcp)).await
            };
            let result = result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            self.record(server, &result);
            match result {
                Ok(response) => {
                    metrics::forwarded(server.address, response.response_code, started.elapsed());
                    return Ok(read_response(response));
                }
                Err(error) => {
                    failures.push(format!("{}: {error}", server.address));
                }
            }
        }
        if failures.is_empty() {
            return Err("no upstream resolver".into());
        }
        Err(failures.join("; "))
    }

    /// Counts the result of a query; a failure starts health checks.
    fn record(&self, server: &Arc<Server>, result: &io::Result<Message>) {
        let Settings { max_fails, health_check_interval, protocol, .. } = self.settings;
        let mut health = server.health.lock();
        health.record(result);
        if result.is_err() && max_fails > 0 && !std::mem::replace(&mut health.is_checked, true) {
            let checking = check_health(
                Arc::downgrade(server),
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
        if all.is_empty() {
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

/// Sends a query and waits for the response.
async fn exchange(server: SocketAddr, query: &Message, is_tcp: bool) -> io::Result<Message> {
    let bytes = query.to_vec().map_err(io::Error::other)?;
    let is_response = |response: &Message| {
        // Some resolvers refuse a query without repeating it.
        let is_refusal =
            response.queries.is_empty() && response.response_code == ResponseCode::Refused;
        response.id == query.id && (response.queries == query.queries || is_refusal)
    };
    if is_tcp {
        let mut stream = TcpStream::connect(server).await?;
        let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes(), bytes.as_slice()].concat()).await?;
        let mut response = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut response).await?;
        let response = Message::from_vec(&response).map_err(io::Error::other)?;
        if !is_response(&response) {
            return Err(io::Error::other("response does not match the query"));
        }
        return Ok(response);
    }
    let any: IpAddr = if server.is_ipv4() { [0; 4].into() } else { [0; 16].into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(&bytes).await?;
    let mut buffer = vec![0; MAX_UDP_BYTES];
    loop {
        let length = socket.recv(&mut buffer).await?;
        // Other packets may be forged.
        if let Ok(response) = Message::from_vec(&buffer[..length])
            && is_response(&response)
        {
            return Ok(response);
        }
    }
}

fn read_response(message: Message) -> Response {
    Response {
        code: message.response_code,
        is_authoritative: message.authoritative,
        is_truncated: message.truncation,
        answers: message.answers,
        authorities: message.authorities,
        additionals: message.additionals,
        plugin: NAME,
    }
}
