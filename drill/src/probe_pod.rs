//! The program in the drill's Pods. It resolves and calls their Service, and keeps the results for the drill to fetch.
//!
//! Each call names the calling Pod, its process and its age. So the Pods notice two processes of one Pod at a time,
//! whatever the API says, and without synchronized clocks.

use crate::error::{Error, Result};
use crate::probes::{NETWORK_TIMEOUT, http::get, repeat};
use crate::{report::Probe, timeline::millis};
use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};
use std::{collections::BTreeMap, sync::Arc};
use stdx::serve::{Security, full, listen};

/// Name of the Service and the StatefulSet.
pub(crate) const NAME: &str = "probe";
pub(crate) const PORT: u16 = 8080;
const INTERVAL: Duration = Duration::from_millis(100);
/// Time after which a Pod that a killed drill has left stops probing.
const LIFETIME: Duration = Duration::from_secs(6 * 3600);
const MAX_CALLERS: usize = 1000;
const MAX_PATH_LENGTH: usize = 128;

/// Results of a Pod. Times are milliseconds since the start of its process.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Log {
    /// Random number of the process.
    pub process: u32,
    pub now: u64,
    /// Probe, time and error.
    pub samples: Vec<(Probe, u64, Option<String>)>,
    /// Callers by the number of their process.
    pub callers: BTreeMap<u32, Caller>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Caller {
    pub pod: String,
    /// Start of the process, from the call with the shortest delay. Negative if it is older than the called one.
    pub started: i64,
    /// Highest age in a call.
    pub age: u32,
}

impl Log {
    /// Serves `/log/FIRST_SAMPLE` and `/call/POD/PROCESS/AGE`.
    fn respond(&mut self, path: &str, now: u64) -> Option<String> {
        match path.split('/').collect::<Vec<_>>()[..] {
            ["", "log", first] => {
                let samples = self.samples.iter().skip(first.parse().ok()?).cloned().collect();
                serde_json::to_string(&Self {
                    process: self.process,
                    now,
                    samples,
                    callers: self.callers.clone(),
                })
                .ok()
            }
            ["", "call", pod, process, age]
                if self.callers.len() < MAX_CALLERS && path.len() < MAX_PATH_LENGTH =>
            {
                let age: u32 = age.parse().ok()?;
                let started = now.cast_signed() - i64::from(age);
                let caller = self.callers.entry(process.parse().ok()?).or_insert(Caller {
                    pod: pod.to_owned(),
                    started,
                    age,
                });
                (caller.started, caller.age) = (caller.started.min(started), caller.age.max(age));
                None
            }
            _ => None,
        }
    }
}

/// Runs until it is dropped. `service` is the cluster IP of the Service.
pub fn run(pod: String, service: IpAddr) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let any = if service.is_ipv6() { IpAddr::from([0u16; 8]) } else { IpAddr::from([0; 4]) };
        let listener = tokio::net::TcpListener::bind((any, PORT))
            .await
            .map_err(|error| Error::failed(&error))?;
        let (started, process) = (Instant::now(), rand::random::<u32>());
        let log = Arc::new(Mutex::new(Log { process, ..Log::default() }));
        let served = log.clone();
        let server = listen(
            "drill-probe",
            listener,
            Security::Plain,
            stdx::Shutdown::new(),
            move |_, request| {
                let body = served.lock().respond(request.uri().path(), millis(started.elapsed()));
                std::future::ready(http::Response::new(full(body.unwrap_or_default())))
            },
        );
        let record = |probe, at: Instant, result: Result<()>| {
            log.lock().samples.push((
                probe,
                millis(at - started),
                result.err().map(|error| error.to_string()),
            ));
        };
        let address = SocketAddr::new(service, PORT);
        let call = || async {
            let url =
                format!("http://{address}/call/{pod}/{process}/{}", millis(started.elapsed()));
            get(
                HttpConnector::new(),
                http::Uri::try_from(url).map_err(|error| Error::failed(&error))?,
            )
            .await
        };
        let resolve = || async {
            let mut found = tokio::net::lookup_host((NAME, PORT))
                .await
                .map_err(|error| Error::failed(&error))?;
            if found.any(|one| one == address) {
                Ok(true)
            } else {
                Err(Error::Failed("wrong address".into()))
            }
        };
        let probes = futures::future::join(
            repeat(
                INTERVAL,
                NETWORK_TIMEOUT,
                |at, result| record(Probe::Services, at, result),
                call,
            ),
            repeat(INTERVAL, NETWORK_TIMEOUT, |at, result| record(Probe::Dns, at, result), resolve),
        );
        let _ = tokio::join!(server, tokio::time::timeout(LIFETIME, probes));
        Ok(())
    })
}
