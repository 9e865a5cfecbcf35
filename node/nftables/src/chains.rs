//! Lists chains and rules of other tables, to find firewalls that drop packets.

use crate::batch::{Hook, NFT_MSG_GETCHAIN, NFT_MSG_GETRULE, dump_request};
use crate::error::Error;
use crate::family::Family;
use crate::message::{
    HEADER_BYTES, Message, NETFILTER_HEADER_BYTES, attribute, attributes, text, u32_attribute,
};
use crate::socket::Netfilter;

/// Prefix of the tables of Trireme's components, which are no firewalls to each other.
pub(crate) const SIBLING_PREFIX: &str = "trireme-";
/// Verdict, or policy of a chain, that drops packets.
const NF_DROP: u32 = 0;
const NFT_RETURN: u32 = (-5_i32).cast_unsigned();

/// A chain of any table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    pub family: Family,
    pub table: String,
    pub name: String,
    /// Whether the chain drops packets without a matching rule.
    pub drops_by_default: bool,
}

/// Summary of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Handle assigned by the kernel.
    pub handle: u64,
    /// Empty without a comment.
    pub comment: String,
    /// Whether it drops or rejects every packet.
    pub refuses_all: bool,
    /// Whether it returns the packets that it matches to the calling chain.
    pub returns: bool,
    /// Chain to which it passes every packet.
    pub continues_in: Option<String>,
}

impl Netfilter {
    /// Base chains of other programs that filter IP packets at a hook.
    pub fn filter_chains(&mut self, hook: Hook) -> Result<Vec<Chain>, Error> {
        let all = self.list(NFT_MSG_GETCHAIN, 0, &Message::new(), "list chains")?;
        let chains = all.iter().filter_map(|message| parse_chain(message, hook));
        Ok(chains.filter(|chain| !chain.table.starts_with(SIBLING_PREFIX)).collect())
    }

    /// Rules of a chain, in order.
    pub fn rules(&mut self, chain: &Chain) -> Result<Vec<Rule>, Error> {
        let mut filter = Message::new();
        filter.text(1, &chain.table).text(2, &chain.name);
        let all = self.list(NFT_MSG_GETRULE, chain.family as u8, &filter, "list rules")?;
        Ok(all.iter().filter_map(|message| parse_rule(message)).collect())
    }

    /// Requests a list of objects.
    fn list(
        &mut self,
        message_type: u16,
        family: u8,
        filter: &Message,
        action: &str,
    ) -> Result<Vec<Vec<u8>>, Error> {
        let sequence = self.next_sequence();
        let request = dump_request(message_type, family, sequence, filter);
        let mut list = Vec::new();
        self.dump(&request, sequence, action, |message| list.push(message.to_vec()))?;
        Ok(list)
    }
}

/// Parses a chain; `None` unless it filters IP packets at the hook.
fn parse_chain(message: &[u8], hook: Hook) -> Option<Chain> {
    let family = Family::from_number(*message.get(HEADER_BYTES)?)?;
    let all = message.get(HEADER_BYTES + NETFILTER_HEADER_BYTES..)?;
    let named = |which| attribute(all, which).map(text);
    if u32_attribute(attribute(all, 4)?, 1)? != hook as u32 || named(7)? != "filter" {
        return None;
    }
    let drops_by_default = u32_attribute(all, 5)? == NF_DROP;
    Some(Chain { family, table: named(1)?, name: named(3)?, drops_by_default })
}

fn parse_rule(message: &[u8]) -> Option<Rule> {
    let all = message.get(HEADER_BYTES + NETFILTER_HEADER_BYTES..)?;
    let handle = u64::from_be_bytes(attribute(all, 3)?.try_into().ok()?);
    let comment = attribute(all, 7).and_then(comment_in).unwrap_or_default();
    let last = attributes(attribute(all, 4)?).last().map(|one| verdict_of(one.1));
    let returns = last.and_then(|verdict| u32_attribute(verdict?, 1)) == Some(NFT_RETURN);
    let mut rule = Rule { returns, handle, comment, refuses_all: false, continues_in: None };
    for (_, expression) in attributes(attribute(all, 4)?) {
        let data = attribute(expression, 2).unwrap_or_default();
        // `match` and `target` are extensions of iptables.
        let extension = attribute(data, 1).map(text).unwrap_or_default();
        match (text(attribute(expression, 1)?).as_str(), extension.as_str()) {
            ("counter" | "log", _) | ("match", "comment") => continue,
            ("reject", _) | ("target", "REJECT") => rule.refuses_all = true,
            ("immediate", _) => {
                let verdict = verdict_of(expression).unwrap_or_default();
                rule.refuses_all = u32_attribute(verdict, 1) == Some(NF_DROP);
                rule.continues_in = attribute(verdict, 2).map(text);
            }
            _ => {}
        }
        break;
    }
    Some(rule)
}

/// Attributes of the verdict, if an expression is one.
fn verdict_of(expression: &[u8]) -> Option<&[u8]> {
    let is_immediate = text(attribute(expression, 1)?) == "immediate";
    attribute(attribute(attribute(expression, 2).filter(|_| is_immediate)?, 2)?, 2)
}

/// Comment in the user data of a rule, where it has type 0.
fn comment_in(mut entries: &[u8]) -> Option<String> {
    while let [kind, length, rest @ ..] = entries {
        let (value, rest) = rest.split_at_checked(usize::from(*length))?;
        if *kind == 0 {
            return Some(text(value));
        }
        entries = rest;
    }
    None
}
