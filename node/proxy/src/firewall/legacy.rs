//! Accepts packets of pods in legacy iptables, which does not use nf_tables, with its own programs.

use crate::Error;
use ipnet::IpNet;
use std::io::{self, ErrorKind::NotFound};
use std::process::Command;

/// Adds the rules that are missing, if the filter table is in use.
pub(super) fn open(pods: IpNet, comment: &str) -> Result<(), Error> {
    let family = if pods.addr().is_ipv4() { "ip" } else { "ip6" };
    let tables = std::fs::read_to_string(format!("/proc/thread-self/net/{family}_tables_names"));
    if !tables.unwrap_or_default().lines().any(|table| table == "filter") {
        return Ok(());
    }
    let failed = |source| Error::Netlink {
        action: format!("accept pods in the FORWARD chain of {family}tables"),
        source,
    };
    let listing = run(family, &["-S", "FORWARD"]).map_err(failed)?;
    let reached = reached_rules(&listing);
    let (pods, position) = (pods.trunc().to_string(), (reached.len() + 1).to_string());
    for option in ["-s", "-d"] {
        let own = format!("{option} {pods} ");
        if !reached.iter().any(|rule| rule.starts_with(&own) && rule.contains(comment)) {
            let rule = ["-I", "FORWARD", &position, option, &pods, "-j", "ACCEPT"];
            run(family, &[&rule[..], &["-m", "comment", "--comment", comment]].concat())
                .map_err(failed)?;
        }
    }
    Ok(())
}

/// Rules in the output of `iptables -S` before the first that refuses all packets.
fn reached_rules(listing: &str) -> Vec<&str> {
    let refuses_all = |rule: &str| {
        let after_comment = rule.strip_prefix("-m comment --comment ").and_then(|rest| {
            if rest.starts_with('"') { rest.split_once("\" ") } else { rest.split_once(' ') }
        });
        let rule = after_comment.map_or(rule, |parts| parts.1);
        rule == "-j DROP" || rule.starts_with("-j REJECT ")
    };
    let rules = listing.lines().filter_map(|line| line.strip_prefix("-A FORWARD")).map(str::trim);
    rules.take_while(|rule| !refuses_all(rule)).collect()
}

fn run(family: &str, args: &[&str]) -> io::Result<String> {
    // The program without a suffix may use nf_tables instead.
    for program in [format!("{family}tables-legacy"), format!("{family}tables")] {
        let output = match Command::new(program).args(["-w", "-t", "filter"]).args(args).output() {
            Err(error) if error.kind() == NotFound => continue,
            output => output?,
        };
        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()));
        }
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(io::Error::new(NotFound, "iptables is not installed"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn rules_after_an_unconditional_refusal_are_not_reached() {
        for end in [
            "-j DROP",
            "-j REJECT --reject-with icmp-host-prohibited",
            "-m comment --comment \"the rest\" -j DROP",
        ] {
            let listing = format!(
                "-P FORWARD ACCEPT\n-A FORWARD -i a -j DROP\n-A FORWARD {end}\n-A FORWARD -j X\n"
            );
            assert_eq!(super::reached_rules(&listing), ["-i a -j DROP"]);
        }
    }
}
