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

mod accounting;
mod batch;
mod chains;
mod conntrack;
mod error;
mod expr;
mod family;
mod message;
mod monitor;
mod packet_log;
mod set;
mod socket;
mod subscription;

pub use accounting::{Accounting, Entry, EntryEvent, TcpPhase, Tuple};
pub use batch::{Batch, Hook};
pub use chains::{Chain, Rule};
pub use conntrack::{Flow, Flows};
pub use error::Error;
pub use expr::{Expressions, Meta, Register};
pub use family::Family;
pub use message::{Verdict, attribute};
pub use monitor::{ForeignChange, Monitor};
pub use packet_log::{LoggedPacket, PacketLog};
pub use set::{Data, DataType, Element, SetSpec, Value, concat, octets};
pub use socket::Netfilter;
pub use subscription::Delivery;

#[cfg(test)]
mod tests;
