//! Certificates of masters and nodes, and the authorities shared by all masters. File names are kubeadm's.

use anyhow::{Context, Result};
use ipnet::IpNet;
use std::{
    net::{IpAddr, Ipv4Addr},
    path::Path,
};
use stdx::pki::{Authority, CertSpec, signing_key, write_public, write_secret};

use crate::kubeconfig::Kubeconfig;

/// Files that are identical on all masters: authorities and the ServiceAccount signing key.
pub(crate) const SHARED_FILES: [&str; 6] =
    ["ca.crt", "ca.key", "etcd/ca.crt", "etcd/ca.key", "sa.key", "sa.pub"];

/// Certificate authorities of the cluster (API servers, nodes, users) and of the store (members, etcd clients).
pub(crate) struct Authorities {
    cluster: Authority,
    store: Authority,
}

/// Names and addresses in the certificates of a master.
pub(crate) struct MasterNames {
    /// Host name.
    pub host: String,
    /// Addresses in addition to loopback and the cluster IP of Service `kubernetes`.
    pub addresses: Vec<IpAddr>,
    /// Additional DNS names.
    pub dns_names: Vec<String>,
    /// CIDR range of Service cluster IPs.
    pub services: IpNet,
    /// Cluster domain.
    pub domain: String,
}

impl Authorities {
    /// Loads the authorities of a directory. Missing ones, and a missing ServiceAccount key, are created.
    pub(crate) fn open(dir: &Path) -> Result<Self> {
        let cluster = authority(dir, "trireme-ca")?;
        let store = authority(&dir.join("etcd"), "trireme-etcd-ca")?;
        if !dir.join("sa.key").exists() {
            let (private, public) = signing_key()?;
            write_public(&dir.join("sa.pub"), public.as_bytes())?;
            write_secret(&dir.join("sa.key"), private.as_bytes())?;
        }
        Ok(Self { cluster, store })
    }

    /// Certificate of the cluster's authority, PEM.
    pub(crate) fn cluster_pem(&self) -> &str {
        self.cluster.cert_pem()
    }

    /// Issues the certificates of a master to its directory, which must contain the [shared files](SHARED_FILES).
    pub(crate) fn issue_master(&self, pki: &Path, names: &MasterNames) -> Result<()> {
        let service = format!("kubernetes.default.svc.{}", names.domain);
        let fixed = ["kubernetes", "kubernetes.default", "kubernetes.default.svc", &service];
        let dns_names = fixed.iter().map(ToString::to_string);
        let own_names = ["localhost".to_owned(), names.host.clone()];
        let own_names = own_names.into_iter().chain(names.dns_names.iter().cloned());
        let loopback = IpAddr::from(Ipv4Addr::LOCALHOST);
        let own_ips: Vec<IpAddr> = names.addresses.iter().copied().chain([loopback]).collect();
        // The hosts of an IPv6 range include the address of the network.
        let service_ip = names.services.hosts().find(|ip| *ip != names.services.network());
        let service_ip = service_ip.context("the range of Services is empty")?;
        let api = CertSpec {
            cn: "kube-apiserver".to_owned(),
            dns_names: dns_names.chain(own_names.clone()).collect(),
            ips: own_ips.iter().copied().chain([service_ip]).collect(),
            server: true,
            ..CertSpec::default()
        };
        issue(&self.cluster, pki, "apiserver", &api)?;
        let agents = client("kube-apiserver-kubelet-client", &["system:masters"]);
        issue(&self.cluster, pki, "apiserver-kubelet-client", &agents)?;
        let member = CertSpec {
            cn: names.host.clone(),
            dns_names: own_names.collect(),
            ips: own_ips,
            server: true,
            client: true,
            ..CertSpec::default()
        };
        issue(&self.store, &pki.join("etcd"), "server", &member)
    }

    /// Issues the serving certificate of a node's agent.
    pub(crate) fn issue_node(
        &self,
        pki: &Path,
        name: &str,
        addresses: stdx::PerFamily<IpAddr>,
    ) -> Result<()> {
        write_public(&pki.join("ca.crt"), self.cluster_pem().as_bytes())?;
        let spec = CertSpec {
            cn: format!("system:node:{name}"),
            dns_names: vec![name.to_owned(), "localhost".to_owned()],
            ips: addresses.iter().chain([Ipv4Addr::LOCALHOST.into()]).collect(),
            server: true,
            ..CertSpec::default()
        };
        issue(&self.cluster, pki, "kubelet", &spec)
    }

    /// Issues a client certificate for the store: `client.crt` and `client.key`.
    pub(crate) fn issue_store_client(&self, dir: &Path) -> Result<()> {
        issue(&self.store, dir, "client", &client("admin", &[]))
    }

    /// Issues the client certificate of a component such as `kube-scheduler`.
    pub(crate) fn issue_component(&self, pki: &Path, name: &str, groups: &[&str]) -> Result<()> {
        issue(&self.cluster, pki, name, &client(&format!("system:{name}"), groups))
    }

    /// Writes a kubeconfig of the administrator.
    pub(crate) fn write_admin_kubeconfig(
        &self,
        path: &Path,
        servers: &[(String, String)],
    ) -> Result<()> {
        self.write_kubeconfig(path, "admin", &["system:masters"], servers)
    }

    /// Writes a kubeconfig with a new client certificate. The first server is the current context.
    pub(crate) fn write_kubeconfig(
        &self,
        path: &Path,
        user: &str,
        groups: &[&str],
        servers: &[(String, String)],
    ) -> Result<()> {
        let issued = self.cluster.issue(&client(user, groups))?;
        let ca = self.cluster_pem();
        Kubeconfig { user, cert: &issued.cert_pem, key: &issued.key_pem, ca, servers }.write(path)
    }
}

/// Copies the files that all masters share.
pub(crate) fn share(from: &Path, to: &Path) -> Result<()> {
    for name in SHARED_FILES {
        let text = std::fs::read(from.join(name)).with_context(|| format!("reading {name}"))?;
        write_shared(to, name, &text)?;
    }
    Ok(())
}

/// Writes a shared file: certificates with mode 0644, keys with 0600.
pub(crate) fn write_shared(pki: &Path, name: &str, text: &[u8]) -> Result<()> {
    let path = pki.join(name);
    let write = if name.ends_with(".crt") { write_public } else { write_secret };
    write(&path, text).with_context(|| format!("writing {}", path.display()))
}

/// Loads the authority `ca` of a directory, or creates it.
fn authority(dir: &Path, cn: &str) -> Result<Authority> {
    let (cert, key) = (dir.join("ca.crt"), dir.join("ca.key"));
    // Half an authority, as from an incomplete copy, must not be overwritten.
    if cert.exists() || key.exists() {
        let read = |path: &Path| {
            stdx::file::read_text(path).with_context(|| format!("reading {}", path.display()))
        };
        let authority = Authority::from_pem(&read(&cert)?, &read(&key)?);
        return authority.with_context(|| format!("certificate authority in {}", dir.display()));
    }
    let created = Authority::create(cn)?;
    write_secret(&key, created.key_pem().as_bytes())?;
    write_public(&cert, created.cert_pem().as_bytes())?;
    Ok(created)
}

/// Issues and writes a certificate and its key.
fn issue(authority: &Authority, dir: &Path, name: &str, spec: &CertSpec) -> Result<()> {
    let file = |ending: &str| dir.join(format!("{name}.{ending}"));
    Ok(authority.issue(spec)?.write(&file("crt"), &file("key"))?)
}

fn client(cn: &str, groups: &[&str]) -> CertSpec {
    CertSpec {
        cn: cn.to_owned(),
        organizations: groups.iter().map(|group| (*group).to_owned()).collect(),
        client: true,
        ..CertSpec::default()
    }
}
