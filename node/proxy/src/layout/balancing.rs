//! Chains that select an endpoint.

use super::{FIRST, Layout, Set};
use crate::plan::{Backend, Masquerade, Protocol};
use crate::table::{Affinity, Scope};
use nftables::{Batch, Expressions, Meta, Verdict, octets};

/// Options of a load-balancing chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct BalancingChain {
    pub(crate) scope: Scope,
    pub(crate) masquerade: Masquerade,
    /// Number of endpoints.
    pub(crate) count: u32,
}

impl BalancingChain {
    /// Name of the chain, which encodes all options.
    pub(crate) fn name(self) -> String {
        let masquerade = match self.masquerade {
            Masquerade::Never => "",
            Masquerade::External => "masqexternal-",
            Masquerade::Always => "masq-",
        };
        format!("balance-{}{masquerade}{}", self.scope.prefix(), self.count)
    }

    /// Creates the chain with its rules.
    pub(crate) fn create(self, batch: &mut Batch, layout: Layout<'_>) {
        let chain = self.name();
        batch.chain(&chain);
        if let Some(rule) = self.masquerade_rule(layout) {
            batch.rule(&chain, &rule);
        }
        let (rule, slot) = layout.load_frontend(Expressions::new(), self.scope);
        let rule =
            rule.random(slot, self.count).lookup(&Set::Endpoints(self.scope).name(), FIRST, FIRST);
        batch.rule(&chain, &rule.dnat(layout.family, FIRST, layout.second()));
    }

    /// Rules of a frontend with session affinity: the client's last endpoint, else a random one.
    /// They continue in this chain if no more clients can be remembered.
    pub(crate) fn affinity_rules(
        self,
        layout: Layout<'_>,
        protocol: Protocol,
        slots: &[Backend],
        affinity: &Affinity,
    ) -> Vec<Expressions> {
        let (set, second) = (Set::Affinity.name(), layout.second());
        let key = |rule: Expressions, id| rule.source(layout.family, FIRST).number(second, id);
        let select = |rule, backend: &Backend, id| {
            key(rule, id)
                .update_set(&set, FIRST, u64::from(affinity.seconds) * 1000)
                .constant(FIRST, &octets(backend.address))
                .constant(second, &backend.port.to_be_bytes())
                .dnat(layout.family, FIRST, second)
        };
        // `nft` reads a translation to a port only after a match of the protocol.
        let begin =
            || Expressions::new().meta(FIRST, Meta::Protocol).equal(FIRST, &[protocol as u8]);
        let endpoints = || slots.iter().zip(affinity.ids.iter().copied());
        let mut rules = Vec::from_iter(self.masquerade_rule(layout));
        for (backend, id) in endpoints() {
            rules.push(select(key(begin(), id).in_set(&set, FIRST), backend, id));
        }
        for ((backend, id), remaining) in endpoints().zip((1..=self.count).rev()) {
            rules.push(select(begin().random(FIRST, remaining).equal(FIRST, &[0; 4]), backend, id));
        }
        rules.push(Expressions::new().verdict(&Verdict::Goto(self.name())));
        rules
    }

    /// Rule that sets the mark that requests masquerading.
    fn masquerade_rule(self, layout: Layout<'_>) -> Option<Expressions> {
        let clients = match self.masquerade {
            Masquerade::Never => return None,
            Masquerade::External => Expressions::new()
                .source_in(FIRST, layout.pods, false)
                .source(layout.family, FIRST)
                .not_in_set(&Set::ForeignPods.name(), FIRST),
            Masquerade::Always => Expressions::new(),
        };
        let bit = layout.config.masquerade_mark;
        Some(clients.meta(FIRST, Meta::Mark).bits(FIRST, !bit, bit).set_mark(FIRST))
    }
}
