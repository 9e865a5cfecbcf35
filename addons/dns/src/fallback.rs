//! Configurations for a replica that starts with an invalid Corefile.
//!
//! Running replicas keep their last valid Corefile, which is better than any fallback. So a replica
//! with a fallback is unready, and stalls a rollout, for as long as another one is ready.

use crate::names;

/// Corefiles to try in turn: `invalid` without its optional imports, and a default for its domain.
pub(crate) fn corefiles(invalid: &str) -> [String; 2] {
    let is_optional = |line: &str| line.trim_start().starts_with("import") && line.contains('*');
    let own: Vec<&str> = invalid.lines().filter(|line| !is_optional(line)).collect();
    let domain = own.iter().find_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|first| *first == "kubernetes")?;
        names::zone(words.next()?.trim_end_matches('{')).ok().filter(|zone| !zone.is_root())
    });
    let domain = domain.map_or_else(|| "cluster.local".to_owned(), |domain| domain.to_ascii());
    let default = format!(
        ". {{
            errors
            health
            ready
            prometheus :9153
            kubernetes {domain} in-addr.arpa ip6.arpa {{
                pods insecure
                fallthrough in-addr.arpa ip6.arpa
            }}
            forward . /etc/resolv.conf {{ max_concurrent 1000 }}
            cache 30
            loop
        }}"
    );
    [own.join("\n"), default]
}
