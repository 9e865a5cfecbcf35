//! Hosts as network namespaces: each has an address on a shared bridge and can be disconnected individually.

use anyhow::{Context, Result};
use futures::TryStreamExt;
use netlink_packet_route::address::{AddressAttribute, AddressHeaderFlags};
use netlink_packet_route::link::{InfoData, InfoKind, InfoVeth, LinkAttribute};
use network::netns;
use rtnetlink::{Handle, LinkBridge, LinkMessageBuilder, LinkUnspec, LinkVeth, new_connection};
use std::fs::File;
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use stdx::PerFamily;

use super::layout::{Cluster, Dir, prefix_length};

/// Name of the interface inside a namespace.
const INTERFACE: &str = "eth0";
/// Candidate subnets of a new cluster: 10.199.N.0/24.
const SUBNETS: std::ops::Range<u8> = 1..250;

/// The bridge and network namespaces of a cluster.
pub(crate) struct Hosts {
    dir: Dir,
    netlink: Handle,
}

impl Hosts {
    /// Opens a netlink connection.
    pub(crate) fn open(dir: &Dir) -> Result<Self> {
        let (connection, netlink, _) = new_connection().context("opening rtnetlink")?;
        tokio::spawn(connection);
        Ok(Self { dir: dir.clone(), netlink })
    }

    /// Finds a subnet that no interface of this machine uses.
    pub(crate) async fn free_subnet(&self) -> Result<u8> {
        let all = self.netlink.address().get().execute().try_collect::<Vec<_>>().await?;
        let taken: Vec<u8> = all
            .iter()
            .flat_map(|address| &address.attributes)
            .filter_map(|attribute| match attribute {
                AddressAttribute::Address(IpAddr::V4(ip)) => {
                    let [a, b, c, _] = ip.octets();
                    (a == 10 && b == 199).then_some(c)
                }
                AddressAttribute::Address(IpAddr::V6(ip)) => match ip.segments() {
                    [0xfd00, 0x10, 0x199, subnet, ..] => u8::try_from(subnet).ok(),
                    _ => None,
                },
                _ => None,
            })
            .collect();
        let seed = u8::from_str_radix(&self.dir.id()[..2], 16).unwrap_or(1);
        SUBNETS
            .map(|at| (at.wrapping_add(seed)) % 249 + 1)
            .find(|subnet| !taken.contains(subnet))
            .context("all networks 10.199.1.0/24 to 10.199.249.0/24 are in use on this machine")
    }

    fn bridge(&self) -> String {
        format!("tri{}", self.dir.id())
    }

    /// Name of a host's veth interface on the bridge.
    fn veth(&self, host: &str) -> String {
        let (role, number) = host.split_once('-').unwrap_or((host, ""));
        format!("t{}{}{number}", self.dir.id(), &role[..1])
    }

    /// Creates the bridge and a namespace for each host that needs one.
    pub(crate) async fn build(&self, cluster: &Cluster) -> Result<()> {
        let bridge = self.bridge();
        let created = self.netlink.link().add(LinkBridge::new(&bridge).build()).execute().await;
        created.with_context(|| format!("creating bridge {bridge} (this needs root)"))?;
        let index = self.index(&bridge).await?;
        add_addresses(&self.netlink, index, cluster.addresses(1)).await?;
        self.up(index).await?;
        for host in &cluster.hosts {
            if host.ip != cluster.gateway() {
                self.connect(&host.name, cluster.addresses_of(host), index)
                    .await
                    .with_context(|| format!("creating the network namespace of {}", host.name))?;
            }
        }
        Ok(())
    }

    /// Creates a host's namespace and connects it to the bridge with a veth pair.
    async fn connect(&self, host: &str, ips: PerFamily<IpAddr>, bridge: u32) -> Result<()> {
        let path = self.dir.netns(host);
        netns::create(&path).await?;
        let file = File::open(&path)?;
        let inside = LinkMessageBuilder::<LinkUnspec>::new()
            .name(INTERFACE.to_owned())
            .setns_by_fd(file.as_raw_fd())
            .build();
        let outside = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
            .name(self.veth(host))
            .controller(bridge)
            .up()
            .set_info_data(InfoData::Veth(InfoVeth::Peer(inside)))
            .build();
        self.netlink.link().add(outside).execute().await?;
        let configured = netns::enter(&path, move || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?
                .block_on(configure(ips))
        });
        configured.await?
    }

    /// Disconnects or reconnects a host by setting its veth interface down or up.
    pub(crate) async fn set_connected(&self, host: &str, connected: bool) -> Result<()> {
        let index = self.index(&self.veth(host)).await?;
        let link = LinkMessageBuilder::<LinkUnspec>::new().index(index);
        let link = if connected { link.up() } else { link.down() };
        self.netlink.link().set(link.build()).execute().await?;
        Ok(())
    }

    /// Removes everything that [`build`](Self::build) created, including leftovers of a killed run.
    pub(crate) async fn remove(&self) -> Result<()> {
        let prefix = format!("t{}", self.dir.id());
        let all = self.netlink.link().get().execute().try_collect::<Vec<_>>().await?;
        for link in all {
            let name = link.attributes.iter().find_map(|attribute| match attribute {
                LinkAttribute::IfName(name) => Some(name.as_str()),
                _ => None,
            });
            let ours = name.is_some_and(|name| {
                name == self.bridge() || (name.starts_with(&prefix) && name.len() > prefix.len())
            });
            if ours {
                // A veth pair is removed with its namespace, possibly at this moment.
                let _ = self.netlink.link().del(link.header.index).execute().await;
            }
        }
        if let Ok(hosts) = std::fs::read_dir(self.dir.run_dir().join("hosts")) {
            for host in hosts.flatten() {
                netns::remove(&host.path()).await?;
            }
        }
        Ok(())
    }

    async fn index(&self, name: &str) -> Result<u32> {
        let mut found = self.netlink.link().get().match_name(name.to_owned()).execute();
        let link = found.try_next().await.with_context(|| format!("interface {name}"))?;
        Ok(link.with_context(|| format!("interface {name} not found"))?.header.index)
    }

    async fn up(&self, index: u32) -> Result<()> {
        let link = LinkMessageBuilder::<LinkUnspec>::new().index(index).up().build();
        self.netlink.link().set(link).execute().await?;
        Ok(())
    }
}

async fn add_addresses(netlink: &Handle, index: u32, ips: PerFamily<IpAddr>) -> Result<()> {
    for ip in ips.iter() {
        let mut request = netlink.address().add(index, ip, prefix_length(ip));
        // During duplicate address detection, no service could listen on the address.
        request.message_mut().header.flags.set(AddressHeaderFlags::Nodad, ip.is_ipv6());
        let hint = if ip.is_ipv6() { " (IPv6 must be enabled on this machine)" } else { "" };
        request.execute().await.with_context(|| format!("adding the address {ip}{hint}"))?;
    }
    Ok(())
}

/// Configures the interface inside the namespace; must run in that namespace.
async fn configure(ips: PerFamily<IpAddr>) -> Result<()> {
    let (connection, netlink, _) = new_connection()?;
    let task = tokio::spawn(connection);
    let mut found = netlink.link().get().match_name(INTERFACE.to_owned()).execute();
    let link = found.try_next().await?.context("interface eth0 not found in the namespace")?;
    let index = link.header.index;
    add_addresses(&netlink, index, ips).await?;
    let up = LinkMessageBuilder::<LinkUnspec>::new().index(index).up().build();
    netlink.link().set(up).execute().await?;
    task.abort();
    Ok(())
}
