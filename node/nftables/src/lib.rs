//! nftables and connection tracking over netlink.
//!
//! All changes between two versions of a table form one [`Batch`], so a packet is handled by
//! either all or none of them. The `nft` program is not used, because it would cost a process per
//! change.
//!
//! The kernel accepts more than `nft` can print, and one such rule keeps an administrator from
//! listing or saving the whole firewall. So a rule must have an equivalent in the language of `nft`:
//!
//! * The key of a lookup consists of values loaded from the packet, in consecutive registers. A
//!   constant or the result of another lookup can't be a part of it.
//! * The result of a lookup is not compared.
//! * In an `inet` table, [`Expressions::family`] precedes the load of an address.

mod batch;
mod chains;
mod conntrack;
mod error;
mod expr;
mod family;
mod message;
mod monitor;
mod set;
mod socket;

pub use batch::{Batch, Hook};
pub use chains::{Chain, Rule};
pub use conntrack::{Flow, Flows};
pub use error::Error;
pub use expr::{Expressions, Meta, Register};
pub use family::Family;
pub use message::Verdict;
pub use monitor::{ForeignChange, Monitor};
pub use set::{Data, DataType, Element, SetSpec, Value, concat, octets};
pub use socket::Netfilter;

#[cfg(test)]
mod tests;
