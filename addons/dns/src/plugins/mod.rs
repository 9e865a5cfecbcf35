//! Plugins: a file and a row in [`PLUGINS`] each. The file parses the directive and implements the
//! plugin.

pub(crate) mod acl;
pub(crate) mod any;
pub(crate) mod autopath;
pub(crate) mod bind;
pub(crate) mod bufsize;
pub(crate) mod cache;
pub(crate) mod dns64;
pub(crate) mod errors;
pub(crate) mod file;
pub(crate) mod forward;
pub(crate) mod header;
pub(crate) mod health;
pub(crate) mod hosts;
pub(crate) mod k8s_external;
pub(crate) mod kubernetes;
pub(crate) mod loadbalance;
pub(crate) mod local;
pub(crate) mod log;
pub(crate) mod loops;
pub(crate) mod minimal;
pub(crate) mod prometheus;
pub(crate) mod ready;
pub(crate) mod reload;
pub(crate) mod rewrite;
pub(crate) mod root;
pub(crate) mod template;
pub(crate) mod whoami;

use crate::corefile::{Block, CorefileError, Directive};
use crate::names;
use crate::sockets::Endpoint;
use hickory_proto::rr::Name;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) struct Plugin {
    /// Name of the directive.
    pub(crate) name: &'static str,
    /// Whether a server block may have the directive more than once.
    repeats: bool,
    /// Parses the directive into the settings of its server block.
    pub(crate) read: fn(&Directive, &mut Settings) -> Result<(), CorefileError>,
}

pub(crate) const PLUGINS: &[Plugin] = &[
    Plugin { name: "acl", repeats: true, read: acl::read },
    Plugin { name: "any", repeats: true, read: any::read },
    Plugin { name: "autopath", repeats: false, read: autopath::read },
    Plugin { name: "bind", repeats: true, read: bind::read },
    Plugin { name: "bufsize", repeats: false, read: bufsize::read },
    Plugin { name: "cache", repeats: false, read: cache::read },
    Plugin { name: "cancel", repeats: true, read: without_effect },
    Plugin { name: "debug", repeats: true, read: without_effect },
    Plugin { name: "dns64", repeats: false, read: dns64::read },
    Plugin { name: "errors", repeats: false, read: errors::read },
    Plugin { name: "file", repeats: true, read: file::read },
    Plugin { name: "forward", repeats: true, read: forward::read },
    Plugin { name: "header", repeats: true, read: header::read },
    Plugin { name: "health", repeats: true, read: health::read },
    Plugin { name: "hosts", repeats: false, read: hosts::read },
    Plugin { name: "k8s_external", repeats: true, read: k8s_external::read },
    Plugin { name: "kubernetes", repeats: false, read: kubernetes::read },
    Plugin { name: "loadbalance", repeats: true, read: loadbalance::read },
    Plugin { name: "local", repeats: true, read: local::read },
    Plugin { name: "log", repeats: true, read: log::read },
    Plugin { name: "loop", repeats: false, read: loops::read },
    Plugin { name: "metadata", repeats: true, read: without_effect },
    Plugin { name: "minimal", repeats: true, read: minimal::read },
    Plugin { name: "multisocket", repeats: true, read: without_effect },
    Plugin { name: "prometheus", repeats: false, read: prometheus::read },
    Plugin { name: "ready", repeats: false, read: ready::read },
    Plugin { name: "reload", repeats: true, read: reload::read },
    Plugin { name: "rewrite", repeats: true, read: rewrite::read },
    Plugin { name: "root", repeats: false, read: root::read },
    Plugin { name: "template", repeats: true, read: template::read },
    Plugin { name: "whoami", repeats: true, read: whoami::read },
];

/// Accepts a directive that switches internals of CoreDNS.
fn without_effect(directive: &Directive, _: &mut Settings) -> Result<(), CorefileError> {
    directive.without_body()
}

/// Settings of a server block.
#[derive(Default)]
pub(crate) struct Settings {
    /// Directory of the Corefile, for relative paths.
    pub(crate) directory: PathBuf,
    pub(crate) zones: Vec<Name>,
    pub(crate) acl: Vec<acl::Rule>,
    pub(crate) any: bool,
    pub(crate) autopath: Option<autopath::Autopath>,
    pub(crate) bind: BTreeSet<Option<IpAddr>>,
    pub(crate) bufsize: Option<u16>,
    pub(crate) cache: Option<cache::Settings>,
    pub(crate) dns64: Option<dns64::Dns64>,
    pub(crate) errors: Option<errors::Errors>,
    pub(crate) file: Vec<file::File>,
    pub(crate) forward: Vec<forward::Settings>,
    pub(crate) header: header::Flags,
    pub(crate) health: Option<Endpoint>,
    /// Time for which the server continues after a shutdown signal.
    pub(crate) lameduck: Duration,
    pub(crate) hosts: Option<hosts::Settings>,
    pub(crate) k8s_external: Vec<k8s_external::External>,
    pub(crate) kubernetes: Option<kubernetes::Settings>,
    pub(crate) loadbalance: bool,
    pub(crate) local: bool,
    pub(crate) log: Vec<log::Settings>,
    pub(crate) minimal: bool,
    pub(crate) detect_loops: bool,
    pub(crate) prometheus: Option<Endpoint>,
    pub(crate) ready: Option<Endpoint>,
    pub(crate) reload: Option<reload::Settings>,
    pub(crate) rewrite: Vec<rewrite::Rule>,
    pub(crate) template: Vec<template::Template>,
    pub(crate) whoami: bool,
}

impl Settings {
    /// The zones in the arguments of a directive from `from` on, or else those of the block.
    fn zones_of(&self, directive: &Directive, from: usize) -> Result<Vec<Name>, CorefileError> {
        let zones = names::zones(directive, from)?;
        Ok(if zones.is_empty() { self.zones.clone() } else { zones })
    }

    /// Parses the directives of a block.
    pub(crate) fn read(&mut self, block: &Block) -> Result<(), CorefileError> {
        let mut directives: Vec<&Directive> = block.directives.iter().collect();
        // Other directives depend on these, wherever they are in the block.
        directives
            .sort_by_key(|directive| !matches!(directive.name.as_str(), "root" | "kubernetes"));
        let mut seen = BTreeSet::new();
        for directive in directives {
            let plugin = PLUGINS.iter().find(|plugin| plugin.name == directive.name);
            let plugin = plugin.ok_or_else(|| {
                let names: Vec<&str> = PLUGINS.iter().map(|plugin| plugin.name).collect();
                let cause = format!(
                    "unknown plugin {:?}; supported are {}",
                    directive.name,
                    names.join(", ")
                );
                directive.error(cause)
            })?;
            if !seen.insert(plugin.name) && !plugin.repeats {
                return Err(
                    directive.error(format!("{} is configured more than once", directive.name))
                );
            }
            (plugin.read)(directive, self)?;
        }
        Ok(())
    }
}
