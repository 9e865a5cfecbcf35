//! Accepts packets of pods in host firewalls that refuse forwarded packets.
//!
//! Docker, for example, sets the policy of iptables' FORWARD chain to DROP, and firewalld ends its
//! chain in a reject. A packet must be accepted by every table, so rules in the proxy's own table
//! can't help. The rules are added to the firewall's base chain, as late as possible: before the
//! first rule that no packet gets past, else at the end.

mod legacy;

use crate::Error;
use ipnet::IpNet;
use nftables::{Batch, Chain, Expressions, Family, Hook, Netfilter, Register, Rule, Verdict};
use stdx::{HasFamily, PerFamily};

/// Comment prefix that identifies the proxy's rules.
const COMMENT_PREFIX: &str = "trireme pods";
/// Register for intermediate values.
const SCRATCH: Register = Register(0);

/// Adds rules for packets from and to pods to every chain that refuses forwarded packets by
/// default. A chain that can't be changed does not keep the others closed.
pub(crate) fn open(netfilter: &mut Netfilter, ranges: PerFamily<IpNet>) -> Result<(), Error> {
    let chains = netfilter.filter_chains(Hook::Forward)?;
    let mut result = Ok(());
    for pods in ranges.iter() {
        result = result.and(legacy::open(pods, COMMENT_PREFIX));
        for chain in chains.iter().filter(|chain| chain.family.covers(pods.family())) {
            result = result.and(open_chain(netfilter, chain, pods));
        }
    }
    result
}

fn open_chain(netfilter: &mut Netfilter, chain: &Chain, pods: IpNet) -> Result<(), Error> {
    let comment = format!("{COMMENT_PREFIX} {pods}");
    let rules = netfilter.rules(chain)?;
    let end = first_refusal(netfilter, chain, &rules)?;
    let mut reached = rules.iter().take_while(|rule| Some(rule.handle) != end);
    if (end.is_none() && !chain.drops_by_default) || reached.any(|rule| rule.comment == comment) {
        return Ok(());
    }
    let mut batch = Batch::new(chain.family, &chain.table);
    for unreached in rules.iter().filter(|rule| rule.comment == comment) {
        batch.delete_rule(&chain.name, unreached.handle);
    }
    let packets = || match chain.family {
        Family::Inet => Expressions::new().family(SCRATCH, pods.family()),
        Family::Ip | Family::Ip6 => Expressions::new(),
    };
    for rule in
        [packets().source_in(SCRATCH, pods, true), packets().destination_in(SCRATCH, pods, true)]
    {
        batch.insert_rule(&chain.name, end, &rule.verdict(&Verdict::Accept), &comment);
    }
    netfilter.commit(batch)?;
    tracing::info!(table = chain.table, chain = chain.name, %pods, "opened the host's firewall for pods");
    Ok(())
}

/// Handle of the first rule that refuses all packets, itself or at the end of the chain to which it
/// passes them. The kernel allows no loops of chains.
fn first_refusal(
    netfilter: &mut Netfilter,
    chain: &Chain,
    rules: &[Rule],
) -> Result<Option<u64>, Error> {
    for rule in rules {
        let mut refuses = rule.refuses_all;
        if let Some(name) = &rule.continues_in {
            let next = Chain { name: name.clone(), ..chain.clone() };
            let rules = netfilter.rules(&next)?;
            // Packets that return do get past the jump.
            let end = rules.iter().position(|rule| rule.returns).unwrap_or(rules.len());
            refuses = first_refusal(netfilter, &next, &rules[..end])?.is_some();
        }
        if refuses {
            return Ok(Some(rule.handle));
        }
    }
    Ok(None)
}

/// Deletes the rules, except those in legacy iptables.
pub(crate) fn close(netfilter: &mut Netfilter) -> Result<(), Error> {
    for chain in netfilter.filter_chains(Hook::Forward)? {
        let mut batch = Batch::new(chain.family, &chain.table);
        for rule in netfilter.rules(&chain)? {
            if rule.comment.starts_with(COMMENT_PREFIX) {
                batch.delete_rule(&chain.name, rule.handle);
            }
        }
        netfilter.commit(batch)?;
    }
    Ok(())
}
