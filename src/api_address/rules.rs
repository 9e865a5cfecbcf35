//! The nftables rules that lead the ports of the virtual address to this master.
//!
//! Packets that arrive on the address's interface are always translated: only the holder gets any. Those of this
//! machine and its Pods are translated while the address is in set `held`, and otherwise travel to the holder. The
//! element expires, so that they do so too after this process was killed or frozen.

use nftables::{
    Batch, DataType, Element, Error, Expressions, Hook, Meta, Netfilter, Register, SetSpec,
    Verdict, octets,
};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use stdx::{HasFamily, IpFamily};

use crate::machine::ports::{API_PORT, CLIENT_PORT};

const TABLE: &str = "trireme-api-address";
const HELD: &str = "held";
const PORTS: &str = "ports";
/// Interval at which [`Rules::hold`] must be repeated.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const HELD_MILLIS: u64 = 2500;
/// Before the service proxy's translation.
const NAT_PRIORITY: i32 = -101;
/// After all translation of destinations.
const FILTER_PRIORITY: i32 = -90;
const TCP: u8 = 6;
const FIRST: Register = Register(0);
const SECOND: Register = Register(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rules {
    pub address: IpAddr,
    /// Index of the interface that announces the address.
    pub interface: u32,
    /// The API server, on the address at which the store listens too.
    pub api: SocketAddr,
}

impl Rules {
    pub(super) fn exist(&self, netfilter: &mut Netfilter) -> Result<bool, Error> {
        netfilter.has_table(self.address.family().into(), TABLE)
    }

    /// Replaces the table by that of a standby. Open connections keep their translation.
    pub(super) fn install(&self, netfilter: &mut Netfilter) -> Result<(), Error> {
        let family = self.address.family();
        let destination = || Expressions::new().destination(family, FIRST);
        let tcp = |rule: Expressions| rule.meta(FIRST, Meta::Protocol).equal(FIRST, &[TCP]);
        let held = destination().in_set(HELD, FIRST);
        let arrived = destination().equal(FIRST, &octets(self.address));
        let arrived =
            arrived.meta(FIRST, Meta::InputIndex).equal(FIRST, &self.interface.to_ne_bytes());
        let mut batch = Batch::new(family.into(), TABLE);
        batch.replace_table();
        batch.set(&self.set());
        batch.chain(PORTS);
        for (from, to) in [(API_PORT, self.api.port()), (CLIENT_PORT, CLIENT_PORT)] {
            let rule = tcp(Expressions::new()).port(FIRST).equal(FIRST, &from.to_be_bytes());
            let rule =
                rule.constant(FIRST, &octets(self.api.ip())).constant(SECOND, &to.to_be_bytes());
            batch.rule(PORTS, &rule.dnat(family, FIRST, SECOND));
        }
        let translate = Verdict::Jump(PORTS.into());
        for (chain, hook) in [("prerouting", Hook::Prerouting), ("output", Hook::Output)] {
            batch.base_chain(chain, "nat", hook, NAT_PRIORITY);
            batch.rule(chain, &held.clone().verdict(&translate));
        }
        batch.rule("prerouting", &arrived.clone().verdict(&translate));
        // A node would forward the other packets, and send redirects.
        batch.base_chain("other-ports", "filter", Hook::Prerouting, FILTER_PRIORITY);
        batch.rule("other-ports", &arrived.verdict(&Verdict::Drop));
        // Connections from here to the previous holder are never translated.
        for (chain, hook) in [("stale-output", Hook::Output), ("stale-forward", Hook::Forward)] {
            batch.base_chain(chain, "filter", hook, FILTER_PRIORITY);
            batch.rule(chain, &tcp(held.clone()).reset());
        }
        netfilter.commit(batch)
    }

    pub(super) fn hold(&self, netfilter: &mut Netfilter, is_held: bool) -> Result<(), Error> {
        let mut batch = Batch::new(self.address.family().into(), TABLE);
        batch.flush_set(HELD);
        if is_held {
            batch.add(&self.set(), &[Element::new(octets(self.address))]);
        }
        netfilter.commit(batch)
    }

    fn set(&self) -> SetSpec {
        SetSpec::new(HELD, &[DataType::Address(self.address.family())]).expiring(HELD_MILLIS)
    }
}

/// Deletes the table, if there is one.
pub(crate) fn remove() -> Result<(), Error> {
    let mut netfilter = Netfilter::open()?;
    for family in IpFamily::BOTH {
        if netfilter.has_table(family.into(), TABLE)? {
            let mut batch = Batch::new(family.into(), TABLE);
            batch.delete_table();
            netfilter.commit(batch)?;
        }
    }
    Ok(())
}
