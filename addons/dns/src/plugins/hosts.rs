//! `hosts [FILE [ZONES...]] { … }`: serves names of a hosts file and of the Corefile.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::kubernetes::lookup::data;
use crate::message::Response;
use crate::names::{self, Fallthrough};
use hickory_proto::op::{Query, ResponseCode};
use hickory_proto::rr::rdata::PTR;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// Options of the directive, besides lines of a hosts file.
const OPTIONS: &str =
    "fallthrough, no_reverse, reload, ttl and lines such as `10.0.0.1 example.org`";
const NAME: &str = "hosts";

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    file: PathBuf,
    zones: Vec<Name>,
    inline: Vec<(IpAddr, Name)>,
    ttl: u32,
    serves_reverse: bool,
    reload: Duration,
    fallthrough: Fallthrough,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let mut settings = Settings {
        file: block.directory.join(directive.args.first().map_or("/etc/hosts", String::as_str)),
        zones: names::zones(directive, 1)?,
        inline: Vec::new(),
        ttl: 3600,
        serves_reverse: true,
        reload: Duration::from_secs(5),
        fallthrough: Fallthrough::default(),
    };
    for option in &directive.body {
        match option.name.as_str() {
            "fallthrough" => settings.fallthrough = Fallthrough::read(option)?,
            "no_reverse" => settings.serves_reverse = false,
            "reload" => settings.reload = option.duration(option.arg(0, "a duration")?)?,
            "ttl" => settings.ttl = option.number(option.arg(0, "seconds")?)?,
            address => {
                let Ok(address) = address.parse() else {
                    return Err(option.unknown(NAME, OPTIONS));
                };
                option.arg(0, "a name")?;
                let names = names::zones(option, 0)?;
                settings.inline.extend(names.into_iter().map(|name| (address, name)));
            }
        }
    }
    block.hosts = Some(settings);
    Ok(())
}

#[derive(Default)]
struct Table {
    addresses: HashMap<Name, Vec<IpAddr>>,
    names: HashMap<IpAddr, Vec<Name>>,
}

/// Cached content of the hosts file.
struct CachedTable {
    table: Arc<Table>,
    modified_at: Option<SystemTime>,
    checked_at: Option<Instant>,
}

pub(crate) struct Hosts {
    settings: Settings,
    cached: Mutex<CachedTable>,
}

impl Hosts {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            settings,
            cached: Mutex::new(CachedTable {
                table: Arc::default(),
                modified_at: None,
                checked_at: None,
            }),
        }
    }

    /// Resolves a query. `None` passes it to the next plugin.
    pub(crate) fn resolve(&self, query: &Query) -> Option<Response> {
        let name = &query.name;
        let address = names::address(name);
        let is_in_zones = names::is_in(name, &self.settings.zones);
        // As in CoreDNS, addresses are looked up whatever the zones are.
        if !is_in_zones && address.is_none() {
            return None;
        }
        let table = self.table();
        let record = |data| Record::from_rdata(name.clone(), self.settings.ttl, data);
        let (is_known, answers): (bool, Vec<Record>) = match address {
            Some(_) if !self.settings.serves_reverse => return None,
            Some(address) => {
                let names = table.names.get(&address);
                let matching =
                    names.into_iter().flatten().filter(|_| query.query_type == RecordType::PTR);
                (
                    names.is_some(),
                    matching.map(|name| record(RData::PTR(PTR(name.clone())))).collect(),
                )
            }
            None => {
                let addresses = table
                    .addresses
                    .get(name)
                    .or_else(|| table.addresses.get(&name.clone().into_wildcard()));
                let data = addresses.into_iter().flatten().map(|address| data(*address));
                (
                    addresses.is_some(),
                    data.filter(|data| data.record_type() == query.query_type)
                        .map(record)
                        .collect(),
                )
            }
        };
        if !is_known
            && (!is_in_zones
                || self.settings.zones.is_empty()
                || self.settings.fallthrough.includes(name))
        {
            return None;
        }
        let code = if is_known { ResponseCode::NoError } else { ResponseCode::NXDomain };
        Some(Response { answers, is_authoritative: true, ..Response::empty(NAME, code) })
    }

    /// Returns the names, after reloading the file if it was modified.
    fn table(&self) -> Arc<Table> {
        let mut cached = self.cached.lock();
        let reload = self.settings.reload;
        if cached
            .checked_at
            .is_some_and(|checked_at| reload.is_zero() || checked_at.elapsed() < reload)
        {
            return cached.table.clone();
        }
        let modified_at =
            std::fs::metadata(&self.settings.file).and_then(|meta| meta.modified()).ok();
        if cached.checked_at.is_none() || modified_at != cached.modified_at {
            let text = stdx::file::read_text(&self.settings.file).unwrap_or_default();
            let all = self.settings.inline.iter().cloned().chain(lines(&text));
            let mut table = Table::default();
            for (address, name) in all {
                if !name.is_wildcard() {
                    table.names.entry(address).or_default().push(name.clone());
                }
                table.addresses.entry(name).or_default().push(address);
            }
            cached.table = Arc::new(table);
            cached.modified_at = modified_at;
        }
        cached.checked_at = Some(Instant::now());
        cached.table.clone()
    }
}

/// Parses a hosts file.
fn lines(text: &str) -> impl Iterator<Item = (IpAddr, Name)> {
    text.lines().flat_map(|line| {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        let address = words.next().and_then(|word| word.parse().ok());
        let names = words.filter_map(|word| names::zone(word).ok());
        names.filter_map(move |name| address.map(|address| (address, name)))
    })
}
