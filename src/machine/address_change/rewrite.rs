//! Replaces an address in the files of this machine.

use anyhow::{Context, Result};
use std::{collections::BTreeSet, fs::File, net::IpAddr};
use stdx::PerFamily;

use crate::certs::renewal;
use crate::machine::files::{self, CONFIG_DIR};

/// Commands, and their flags with the machine's addresses.
const FLAGS: [(&str, &str); 2] = [("server", "advertise-address"), ("node", "node-ip")];
const KUBECONFIGS: [&str; 4] = ["admin", "kubelet", "proxy", "bootstrap-kubelet"];

/// Addresses in the config file of a command, or of all; the master's first.
pub(crate) fn configured(only: Option<&str>) -> Vec<IpAddr> {
    let selected = FLAGS.iter().filter(|(command, _)| only.is_none_or(|only| only == *command));
    let lists = selected.filter_map(|&(command, flag)| {
        files::read_flags(command).ok()?[flag].as_str()?.parse::<PerFamily<IpAddr>>().ok()
    });
    let mut seen = BTreeSet::new();
    lists
        .flat_map(|list| list.iter())
        .filter(|ip| !ip.is_unspecified() && seen.insert(*ip))
        .collect()
}

/// File that exists until the store knows this master's new address.
pub(super) fn marker() -> std::path::PathBuf {
    files::state().join("address-changed")
}

/// Locks the files against the other services of this machine, until the result is dropped.
pub(crate) fn lock() -> Result<File> {
    let locked = File::open(CONFIG_DIR).and_then(|dir| dir.lock().map(|()| dir));
    locked.with_context(|| format!("locking {CONFIG_DIR}"))
}

/// Replaces an address; the caller has the [`lock`]. The config files come last, so that an interrupted change is
/// found again.
pub(crate) fn replace(old: IpAddr, new: IpAddr) -> Result<()> {
    renewal::change_names(&files::pki(), &[new.to_string()].into(), &[old.to_string()].into())?;
    // On a node, they list only masters, one of which may now have the old address.
    let is_master = files::config("server.yaml").exists();
    if is_master {
        files::write(&marker(), b"")?;
    }
    let kubeconfigs = KUBECONFIGS.into_iter().filter(|_| is_master).map(files::kubeconfig);
    for path in kubeconfigs
        .chain(["node.yaml", "server.yaml"].map(files::config))
        .filter(|path| path.exists())
    {
        let text =
            stdx::file::read_text(&path).with_context(|| format!("reading {}", path.display()))?;
        let edited = with_address(&text, old, new);
        if edited != text {
            files::write(&path, edited.as_bytes())?;
        }
    }
    Ok(())
}

/// Replaces each mention of an address, but not a machine's name or a part of a path.
fn with_address(text: &str, old: IpAddr, new: IpAddr) -> String {
    let is_separator = |one: char| {
        !(one.is_alphanumeric() || "._-".contains(one) || (one == ':' && old.is_ipv6()))
    };
    let mut edited = String::new();
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        let is_name = edited.ends_with("name: ") || piece.ends_with('=');
        let is_path = edited.ends_with('/') && !edited.ends_with("://");
        match word.parse() == Ok(old) && !is_name && !is_path {
            true => edited.extend([&new.to_string(), &piece[word.len()..]]),
            false => edited.push_str(piece),
        }
    }
    edited
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_addresses_are_replaced() {
        for (template, old, new) in [
            (
                "# a\nname: 10.0.0.1\nb: 10.0.0.1=https://@:1,c=https://10.0.0.11:1\nd: /e/10.0.0.1\nf: @",
                "10.0.0.1",
                "10.0.0.2",
            ),
            ("a: 10.0.0.1,@\nb: https://[@]:1\nc: fd00::1:1\n", "fd00::1", "fd00::2"),
        ] {
            let edited = with_address(
                &template.replace('@', old),
                old.parse().unwrap(),
                new.parse().unwrap(),
            );
            assert_eq!(edited, template.replace('@', new));
        }
    }
}
