//! Network policies: their meaning, and their rules on a node.
//!
//! A Pod is *isolated* in a direction if a policy with that direction selects it. A connection must be allowed by the
//! egress policies of its source and by the ingress policies of its destination ([`decide`]). Each node checks the side
//! of its own Pods, after the translation of Service addresses.
//!
//! [`run`] keeps a *view* of policies, namespaces and the owners of addresses, and an nftables table that follows it.
//! The view has the node's own Pods from the agent ([`LocalPods`]), so their rules last exactly as long as their
//! addresses. Other Pods are watched only while the cluster has a policy.
//!
//! Watches of different kinds are not ordered, so a Pod may reach its node before a policy that was created earlier.
//! Therefore a Pod's first container waits ([`LocalPods::enforced`]) until
//!
//! 1. the view has the policies of the Pod's namespace that a list at the Pod's revision returns;
//! 2. the watch of all Pods shows it as the only owner of its address. Other nodes get that event at the same time,
//!    and stop taking the address for that of an earlier Pod;
//! 3. the kernel has the rules.
//!
//! Not handled: a node that reaches no master keeps its last view, including the former owner of a reused address.

mod connections;
mod endpoint;
mod error;
mod layout;
mod local_pods;
mod policy;
mod saved_view;
mod sync;
mod table;
#[cfg(test)]
mod tests;
mod view;
mod watches;

pub use endpoint::{Endpoint, Party, Protocol};
pub use error::Error;
pub use layout::{LOG_GROUP, PodNetwork, TABLE};
pub use local_pods::{LocalPods, Start};
pub use policy::{Connection, Decision, Direction, Policy, decide};
pub use sync::{Config, run};

use nftables::{Batch, Family, Netfilter};

/// Deletes the table from the network namespace of this thread. Succeeds if it does not exist.
pub fn cleanup() -> Result<(), Error> {
    let mut netfilter = Netfilter::open()?;
    if netfilter.has_table(Family::Inet, TABLE)? {
        let mut batch = Batch::new(Family::Inet, TABLE);
        batch.delete_table();
        netfilter.commit(batch)?;
    }
    Ok(())
}
