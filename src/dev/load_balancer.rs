//! TCP load balancer on loopback in front of all masters, so that a kubeconfig with a single server survives the
//! death of masters. TLS is end to end between client and master.
//!
//! Connections to a master that lost its network stay open, so masters in use are probed: at most 175 ms after the
//! failure their clients are disconnected and reconnect to another master. A master that refuses connections keeps the
//! open ones: it is finishing their requests before it stops, or its kernel has closed them already.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use stdx::Shutdown;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

/// Timeout for connecting to a master. The kernel completes connections even if the master is busy.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);
/// Interval between probes of a master with open connections.
const PROBE_INTERVAL: Duration = Duration::from_millis(75);
/// Probes of masters in use per probe of an idle one.
const PROBES_PER_IDLE_PROBE: u32 = 8;

/// Outcome of a connection attempt, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Accepting,
    Refusing,
    Unreachable,
}

/// A master behind the load balancer.
struct Backend {
    addr: SocketAddr,
    /// Outcome of the last connection attempt; open connections subscribe to it.
    health: watch::Sender<Health>,
}

impl Backend {
    fn new(addr: SocketAddr) -> Self {
        Self { addr, health: watch::Sender::new(Health::Accepting) }
    }

    /// Connects and records the outcome; if the master is unreachable, that closes the open connections.
    async fn connect(&self) -> Option<TcpStream> {
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(self.addr)).await;
        let health = match connected.as_ref().map(|result| result.as_ref().map_err(|e| e.kind())) {
            Ok(Ok(_)) => Health::Accepting,
            // A listener that closes resets the connections that it has not accepted yet.
            Ok(Err(ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset)) => Health::Refusing,
            Ok(Err(_)) | Err(_) => Health::Unreachable,
        };
        self.health.send_if_modified(|was| std::mem::replace(was, health) != health);
        connected.ok()?.ok()
    }

    /// Probes in a loop.
    async fn probe(&self) {
        let mut interval = tokio::time::interval(PROBE_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for count in (0..PROBES_PER_IDLE_PROBE).cycle() {
            interval.tick().await;
            if count == 0 || self.health.receiver_count() > 0 {
                self.connect().await;
            }
        }
    }
}

/// Serves until shutdown.
pub(super) async fn serve(listener: TcpListener, masters: Vec<SocketAddr>, shutdown: Shutdown) {
    let backends: Arc<[Backend]> = masters.into_iter().map(Backend::new).collect();
    let preferred = Arc::new(AtomicUsize::new(0));
    let (probed, ending) = (backends.clone(), shutdown.clone());
    stdx::task::spawn("load-balancer-probes", async move {
        ending.guard(futures::future::join_all(probed.iter().map(Backend::probe))).await;
    });
    while let Some(accepted) = shutdown.guard(listener.accept()).await {
        let Ok((client, _)) = accepted else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let (backends, preferred, shutdown) =
            (backends.clone(), preferred.clone(), shutdown.clone());
        stdx::task::spawn("load-balancer-connection", async move {
            shutdown.guard(forward(client, &backends, &preferred)).await;
        });
    }
}

/// Forwards a connection to the master that was used last, or else to the next one that is reachable. Masters whose
/// last probe failed are tried last.
async fn forward(mut client: TcpStream, backends: &[Backend], preferred: &AtomicUsize) {
    let first = preferred.load(Ordering::Relaxed);
    let mut order: Vec<usize> =
        (0..backends.len()).map(|step| (first + step) % backends.len()).collect();
    order.sort_by_key(|at| *backends[*at].health.borrow());
    for at in order {
        let Some(mut master) = backends[at].connect().await else { continue };
        preferred.store(at, Ordering::Relaxed);
        let (_, _) = (client.set_nodelay(true), master.set_nodelay(true));
        let mut health = backends[at].health.subscribe();
        tokio::select! {
            // An I/O error closes the connection, like a regular end.
            _ = copy_bidirectional(&mut client, &mut master) => {}
            _ = health.wait_for(|health| *health == Health::Unreachable) => {}
        }
        return;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    async fn echo(name: u8) -> (SocketAddr, tokio::task::JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let addr = listener.local_addr().expect("an address");
        let task = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.write_all(&[name]).await;
            }
        });
        (addr, task)
    }

    #[tokio::test]
    async fn a_dead_master_is_skipped() {
        let ((a, dying), (b, _living)) = (echo(b'a').await, echo(b'b').await);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let front = listener.local_addr().expect("an address");
        let shutdown = Shutdown::new();
        let serving = tokio::spawn(serve(listener, vec![a, b], shutdown.clone()));
        let ask = || async {
            let mut stream = TcpStream::connect(front).await.expect("the load balancer accepts");
            stream.read_u8().await.ok()
        };
        assert_eq!(ask().await, Some(b'a'));
        dying.abort();
        assert!(dying.await.expect_err("aborted").is_cancelled());
        // A connection may still reach the closed listener, of which a forked process has a copy.
        assert_eq!(stdx::wait::until_some("a master responds", ask).await, b'b');
        shutdown.trigger();
        serving.await.expect("ends");
    }

    #[tokio::test]
    async fn a_master_that_stops_listening_keeps_its_connections() -> std::io::Result<()> {
        let master = TcpListener::bind("127.0.0.1:0").await?;
        let backends = Arc::new([Backend::new(master.local_addr()?)]);
        let front = TcpListener::bind("127.0.0.1:0").await?;
        let mut client = TcpStream::connect(front.local_addr()?).await?;
        let (accepted, shared) = (front.accept().await?.0, backends.clone());
        tokio::spawn(async move { forward(accepted, &*shared, &AtomicUsize::new(0)).await });
        let (mut open, _) = master.accept().await?;
        client.write_u8(b'?').await?;
        assert_eq!(open.read_u8().await?, b'?');

        drop(master);
        let refused = || async { backends[0].connect().await.is_none().then_some(()) };
        stdx::wait::until_some("the master refuses connections", refused).await;
        tokio::task::yield_now().await;
        open.write_u8(b'!').await?;
        assert_eq!(client.read_u8().await?, b'!');
        Ok(())
    }
}
