//! Listeners of a load balancer.

use super::ownership::Resource;
use super::spec::Port;
use crate::aws::cluster::Cluster;
use crate::aws::error::Result;
use crate::aws::query::Query;
use crate::aws::xml::Element;

const TARGET_GROUP: &str = "DefaultActions/member/TargetGroupArn";

/// Forwards each port to its group, and deletes other listeners that forward to one of the Service's groups.
pub(super) async fn ensure(
    cluster: &Cluster,
    balancer: &Resource,
    wanted: &[(&Port, Resource)],
    unused: &[Resource],
) -> Result<()> {
    let session = &cluster.session;
    let query = |action| Query::elb(action).set("LoadBalancerArn", &balancer.arn);
    let current = session.list(query("DescribeListeners"), "Listeners").await?;
    for listener in &current {
        let is_wanted = wanted.iter().any(|(port, _)| has_port(listener, port));
        let is_ours = wanted
            .iter()
            .map(|(_, group)| group)
            .chain(unused)
            .any(|group| listener.is(TARGET_GROUP, &group.arn));
        if is_ours && !is_wanted {
            let query =
                Query::elb("DeleteListener").set("ListenerArn", listener.require("ListenerArn")?);
            session.call_allowing("ListenerNotFound", query).await?;
        }
    }
    for (port, group) in wanted {
        let query = match current.iter().find(|listener| has_port(listener, port)) {
            Some(listener) if is_current(listener, port, group) => continue,
            Some(listener) => {
                Query::elb("ModifyListener").set("ListenerArn", listener.require("ListenerArn")?)
            }
            None => query("CreateListener"),
        };
        let query = query
            .set("Port", port.port)
            .set("Protocol", port.protocol)
            .set("DefaultActions.member.1.Type", "forward")
            .set("DefaultActions.member.1.TargetGroupArn", &group.arn)
            .each("Certificates.member.#.CertificateArn", &port.certificate)
            .each("SslPolicy", &port.tls_policy);
        session.call(query).await?;
    }
    Ok(())
}

fn has_port(listener: &Element, port: &Port) -> bool {
    listener.is("Port", &port.port.to_string())
}

fn is_current(listener: &Element, port: &Port, group: &Resource) -> bool {
    listener.is("Protocol", port.protocol)
        && listener.is(TARGET_GROUP, &group.arn)
        && port.certificate.iter().all(|arn| listener.is("Certificates/member/CertificateArn", arn))
        && port.tls_policy.iter().all(|policy| listener.is("SslPolicy", policy))
}
