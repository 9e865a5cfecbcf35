//! `--cloud-config` in the format of cloud-provider-aws (`pkg/providers/v1/config`).

use stdx::IpFamily;

use super::error::{Result, invalid};
use super::ini::{self, Section};
use super::transport::parse_url;

#[derive(Debug, Default)]
pub(super) struct Config {
    pub(super) region: Option<String>,
    pub(super) vpc: Option<String>,
    pub(super) cluster_id: Option<String>,
    pub(super) route_table: Option<String>,
    pub(super) role_arn: Option<String>,
    pub(super) disable_security_group_ingress: bool,
    /// Families of the nodes' addresses, in their order.
    pub(super) node_families: Vec<IpFamily>,
    pub(super) overrides: Vec<ServiceOverride>,
}

/// Endpoint of one service in one region.
#[derive(Debug, Default)]
pub(super) struct ServiceOverride {
    pub(super) service: String,
    pub(super) region: String,
    pub(super) url: String,
    pub(super) signing_region: Option<String>,
    pub(super) signing_name: Option<String>,
}

impl Config {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut config = Self::default();
        for mut section in ini::parse(text)? {
            section.entries.retain(|(_, value)| !value.is_empty());
            match section.name.to_lowercase().split_whitespace().next() {
                Some("global") => section
                    .entries
                    .into_iter()
                    .try_for_each(|(key, value)| config.set(&key, value))?,
                Some("serviceoverride") => config.overrides.push(ServiceOverride::parse(section)?),
                _ => return Err(invalid(format!("unknown section [{}]", section.name))),
            }
        }
        if config.node_families.is_empty() {
            config.node_families.push(IpFamily::V4);
        }
        Ok(config)
    }

    fn set(&mut self, key: &str, value: String) -> Result<()> {
        match (key.to_lowercase().as_str(), value.to_lowercase().as_str()) {
            ("region", _) => self.region = Some(value),
            ("zone", _) => {
                let region =
                    region_of(&value).ok_or_else(|| invalid(format!("{value:?} is not a zone")))?;
                self.region.get_or_insert(region.to_owned());
            }
            ("vpc", _) => self.vpc = Some(value),
            ("kubernetesclusterid", _) => self.cluster_id = Some(value),
            ("kubernetesclustertag", _) => _ = self.cluster_id.get_or_insert(value),
            ("routetableid", _) => self.route_table = Some(value),
            ("rolearn", _) => self.role_arn = Some(value),
            ("nodeipfamilies", "ipv4") => self.node_families.push(IpFamily::V4),
            ("nodeipfamilies", "ipv6") => self.node_families.push(IpFamily::V6),
            ("disablesecuritygroupingress", "true" | "yes" | "on" | "1") => {
                self.disable_security_group_ingress = true
            }
            // Defaults; upstream's mark of a manager outside the VPC; a setting of classic load balancers.
            ("disablesecuritygroupingress", "false" | "no" | "off" | "0")
            | ("clusterserviceloadbalancerhealthprobemode", "servicenodeport")
            | ("subnetid" | "elbsecuritygroup", _) => {}
            _ => return Err(invalid(format!("[Global] {key}: unsupported key or value"))),
        }
        Ok(())
    }
}

impl ServiceOverride {
    fn parse(Section { name, entries }: Section) -> Result<Self> {
        let mut parsed = Self::default();
        for (key, value) in entries {
            match key.to_lowercase().as_str() {
                "service" => parsed.service = value,
                "region" => parsed.region = value,
                "url" => parsed.url = value,
                "signingregion" => parsed.signing_region = Some(value),
                "signingname" => parsed.signing_name = Some(value),
                "signingmethod" if value == "v4" => {}
                _ => return Err(invalid(format!("[{name}] {key}: unsupported key or value"))),
            }
        }
        if parsed.service.is_empty() || parsed.region.is_empty() || parsed.url.is_empty() {
            return Err(invalid(format!("[{name}] needs Service, Region and URL")));
        }
        parse_url(&parsed.url)?;
        Ok(parsed)
    }
}

/// Region of a zone: `us-west-2` for `us-west-2a` and `us-west-2-lax-1a`.
pub(super) fn region_of(zone: &str) -> Option<&str> {
    let number = zone.find(|one: char| one.is_ascii_digit())?;
    let digits = zone[number..].bytes().take_while(u8::is_ascii_digit).count();
    Some(&zone[..number + digits])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_upstream_are_read() {
        let text = "; a comment\n[global]\nZone = us-west-2-lax-1a # local\nKubernetesClusterID=\"a\"\n\
            KubernetesClusterTag=b\nVPC=\nNodeIPFamilies=ipv6\nNodeIPFamilies=ipv4\nDisableSecurityGroupIngress";
        let config = Config::parse(text).unwrap();
        assert_eq!(config.region.unwrap(), "us-west-2");
        assert_eq!((config.cluster_id.as_deref(), config.vpc), (Some("a"), None));
        assert_eq!(config.node_families, [IpFamily::V6, IpFamily::V4]);
        assert!(config.disable_security_group_ingress);
    }

    #[test]
    fn errors_name_the_setting() {
        for (text, expected) in [
            ("\nRegion = a", "line 2"),
            ("[Globl]", "[Globl]"),
            ("[Global]\nNLBSecurityGroupMode = Managed", "NLBSecurityGroupMode"),
            ("[ServiceOverride \"1\"]\nService = ec2", "needs Service, Region and URL"),
            ("[ServiceOverride \"1\"]\nService=ec2\nRegion=a\nURL=localhost", "localhost"),
        ] {
            let error = Config::parse(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
