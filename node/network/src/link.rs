//! Netlink client for interfaces, addresses, neighbours and routes.

use crate::{Error, route::ROUTE_PROTOCOL};
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use ipnet::IpNet;
use netlink_packet_route::{
    RouteNetlinkMessage,
    address::{AddressAttribute, AddressHeaderFlags, AddressMessage, AddressScope},
    link::{LinkAttribute, LinkMessage},
    route::{RouteMessage, RouteProtocol},
};
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::{Handle, LinkMessageBuilder, LinkUnspec, MulticastGroup, RouteMessageBuilder};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};
use tokio::task::JoinHandle;

/// A netlink connection to the network namespace of the thread that opened it.
pub(crate) struct Netlink {
    pub(crate) handle: Handle,
    task: JoinHandle<()>,
}

impl Netlink {
    pub(crate) fn open() -> Result<Self, Error> {
        let opened = rtnetlink::new_connection().map_err(Error::io("open", "rtnetlink"))?;
        let (connection, handle, _) = opened;
        Ok(Self { handle, task: tokio::spawn(connection) })
    }

    /// Finds a link by name.
    pub(crate) async fn find(&self, name: &str) -> Result<Option<LinkMessage>, Error> {
        let mut found = self.handle.link().get().match_name(name.to_owned()).execute();
        match found.try_next().await {
            Ok(link) => Ok(link),
            Err(error) if is_errno(&error, nix::libc::ENODEV) => Ok(None),
            Err(error) => Err(Error::netlink(format!("find interface {name}"))(error)),
        }
    }

    /// Index of an existing link.
    pub(crate) async fn index(&self, name: &str) -> Result<u32, Error> {
        let link = self.find(name).await?;
        link.map(|link| link.header.index).ok_or_else(|| Error::NoLink(name.to_owned()))
    }

    /// Names and indexes of all links.
    pub(crate) async fn links(&self) -> Result<Vec<(String, u32)>, Error> {
        let all = self.handle.link().get().execute().try_collect::<Vec<_>>().await;
        let all = all.map_err(Error::netlink("list interfaces"))?;
        let named = |link: &LinkMessage| {
            link.attributes.iter().find_map(|one| match one {
                LinkAttribute::IfName(name) => Some((name.clone(), link.header.index)),
                _ => None,
            })
        };
        Ok(all.iter().filter_map(named).collect())
    }

    pub(crate) async fn set_up(&self, index: u32) -> Result<(), Error> {
        let message = LinkMessageBuilder::<LinkUnspec>::new().index(index).up().build();
        let set = self.handle.link().set(message).execute().await;
        set.map_err(Error::netlink("bring interface up"))
    }

    /// Removes a link (with a veth, both ends). Succeeds if it does not exist.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), Error> {
        let Some(link) = self.find(name).await? else { return Ok(()) };
        match self.handle.link().del(link.header.index).execute().await {
            Err(error) if !is_errno(&error, nix::libc::ENODEV) => {
                Err(Error::netlink(format!("remove interface {name}"))(error))
            }
            _ => Ok(()),
        }
    }

    /// Adds a single address, which is usable at once. An existing one is not replaced: the kernel would
    /// announce that, and so cause the next sync.
    pub(crate) async fn add_address(&self, index: u32, ip: IpAddr) -> Result<(), Error> {
        let mut request = self.handle.address().add(index, ip, IpNet::from(ip).prefix_len());
        request.message_mut().header.flags.set(AddressHeaderFlags::Nodad, ip.is_ipv6());
        match request.execute().await {
            Err(error) if !is_errno(&error, nix::libc::EEXIST) => {
                Err(Error::netlink(format!("set address {ip}"))(error))
            }
            _ => Ok(()),
        }
    }

    /// Removes all global addresses of an interface but one.
    pub(crate) async fn remove_other_addresses(
        &self,
        index: u32,
        kept: IpAddr,
    ) -> Result<(), Error> {
        let request = self.handle.address().get().set_link_index_filter(index);
        let all = request.execute().try_collect::<Vec<_>>().await;
        for address in all.map_err(Error::netlink("list addresses"))? {
            if address.header.scope == AddressScope::Universe
                && !address.attributes.contains(&AddressAttribute::Address(kept))
            {
                let removed = self.handle.address().del(address).execute().await;
                removed.map_err(Error::netlink(format!("remove an address beside {kept}")))?;
            }
        }
        Ok(())
    }

    /// Adds a permanent neighbour entry.
    pub(crate) async fn set_neighbour(
        &self,
        index: u32,
        ip: IpAddr,
        mac: [u8; 6],
    ) -> Result<(), Error> {
        let request = self.handle.neighbours().add(index, ip).link_local_address(&mac);
        let added = request.replace().execute().await;
        added.map_err(Error::netlink(format!("set neighbour {ip}")))
    }

    /// Adds or replaces a route.
    pub(crate) async fn set_route(&self, what: &str, route: RouteMessage) -> Result<(), Error> {
        let added = self.handle.route().add(route).replace().execute().await;
        added.map_err(Error::netlink(format!("set route {what}")))
    }

    /// Deletes a route. Succeeds if it does not exist.
    pub(crate) async fn delete_route(&self, what: &str, route: RouteMessage) -> Result<(), Error> {
        match self.handle.route().del(route).execute().await {
            Err(error) if !is_errno(&error, nix::libc::ESRCH) => {
                Err(Error::netlink(format!("delete route {what}"))(error))
            }
            _ => Ok(()),
        }
    }

    /// Subnets to which this host is directly connected.
    pub(crate) async fn subnets(&self) -> Result<Vec<IpNet>, Error> {
        let all = self.handle.address().get().execute().try_collect::<Vec<_>>().await;
        let subnet = |one: &AddressMessage| {
            let ip = one.attributes.iter().find_map(|attribute| match attribute {
                AddressAttribute::Address(ip) => Some(*ip),
                _ => None,
            })?;
            IpNet::new(ip, one.header.prefix_len).ok()
        };
        Ok(all.map_err(Error::netlink("list addresses"))?.iter().filter_map(subnet).collect())
    }

    /// Routes of this crate.
    pub(crate) async fn own_routes(&self) -> Result<Vec<RouteMessage>, Error> {
        self.routes(ROUTE_PROTOCOL).await
    }

    pub(crate) async fn routes(&self, protocol: RouteProtocol) -> Result<Vec<RouteMessage>, Error> {
        let mut routes = self.all_routes().await?;
        routes.retain(|one| one.header.protocol == protocol);
        Ok(routes)
    }

    pub(crate) async fn all_routes(&self) -> Result<Vec<RouteMessage>, Error> {
        let mut found = Vec::new();
        for request in [
            RouteMessageBuilder::<Ipv4Addr>::new().build(),
            RouteMessageBuilder::<Ipv6Addr>::new().build(),
        ] {
            // A kernel without IPv6 responds with the routes of all families.
            let wanted = request.header.address_family;
            let all = self.handle.route().get(request).execute().try_collect::<Vec<_>>().await;
            let all = all.map_err(Error::netlink("list routes"))?.into_iter();
            found.extend(all.filter(|one| one.header.address_family == wanted));
        }
        Ok(found)
    }
}

/// An item for each change of a link or address, and each deletion of a route of this crate.
pub type LinkChanges = BoxStream<'static, ()>;

/// Subscribes to [`LinkChanges`] in the network namespace of this thread.
pub(crate) fn changes() -> Result<LinkChanges, Error> {
    let groups = [
        MulticastGroup::Link,
        MulticastGroup::Ipv4Ifaddr,
        MulticastGroup::Ipv4Route,
        MulticastGroup::Ipv6Ifaddr,
        MulticastGroup::Ipv6Route,
    ];
    let opened = rtnetlink::new_multicast_connection(&groups);
    let (connection, handle, messages) = opened.map_err(Error::io("open", "rtnetlink"))?;
    let netlink = Netlink { handle, task: tokio::spawn(connection) };
    let messages =
        messages.filter(|(message, _)| std::future::ready(is_relevant(&message.payload)));
    // The connection stays open as long as the stream.
    let changes = futures::stream::unfold((messages, netlink), |(mut messages, netlink)| async {
        messages.next().await.map(|_| ((), (messages, netlink)))
    });
    Ok(changes.boxed())
}

/// Whether routes may be missing after a notification. Lost notifications count too.
fn is_relevant(payload: &NetlinkPayload<RouteNetlinkMessage>) -> bool {
    let NetlinkPayload::InnerMessage(message) = payload else { return true };
    match message {
        RouteNetlinkMessage::NewRoute(_) => false,
        RouteNetlinkMessage::NewAddress(address) => address.header.scope != AddressScope::Link,
        RouteNetlinkMessage::DelRoute(route) => route.header.protocol == ROUTE_PROTOCOL,
        _ => true,
    }
}

impl Drop for Netlink {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Whether the kernel returned this error number.
pub(crate) fn is_errno(error: &rtnetlink::Error, errno: i32) -> bool {
    match error {
        rtnetlink::Error::NetlinkError(message) => {
            message.code.is_some_and(|code| code.get().abs() == errno)
        }
        _ => false,
    }
}

/// Runs netlink requests on a new Tokio runtime, for threads without one.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(Error::io("start", "runtime"))?;
    runtime.block_on(work)
}

/// Writes a sysctl below `net` in the network namespace of this thread.
pub(crate) fn set_sysctl(name: &str, value: &str) -> Result<(), Error> {
    let path = format!("/proc/sys/net/{name}");
    std::fs::write(&path, value).map_err(Error::io("set", &path))
}

/// Like [`set`], but ignores a sysctl that the kernel does not have.
pub(crate) fn set_sysctl_if_supported(name: &str, value: &str) -> Result<(), Error> {
    match set_sysctl(name, value) {
        Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Enables IPv6 on an interface, even if the host's default for new ones is off.
pub(crate) fn enable_ipv6(interface: &str) -> Result<(), Error> {
    set_sysctl(&format!("ipv6/conf/{interface}/disable_ipv6"), "0")
}

/// FNV-1a hash, for names and hardware addresses that are stable across releases.
pub(crate) fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
