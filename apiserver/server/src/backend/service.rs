//! Services as clients inside the cluster see them: a ready endpoint of a port.

use api::status::Status;
use serde_json::Value;
use std::net::{IpAddr, SocketAddr};

use super::agents::Agents;
use super::{Error, Io, host_and_port, pipe, tcp};
use crate::document;
use crate::fields;
use crate::storage::{Range, Shared, keys};

/// Label by which EndpointSlices name their Service.
const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// A ready endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Endpoint {
    /// A Pod of the Service's namespace.
    Pod { name: String, port: u16 },
    /// An address that belongs to no Pod.
    Address { ip: String, port: u16 },
}

/// Connects to a ready endpoint of a Service, by the number of the Service's port.
pub(crate) async fn connect(
    agents: &Agents,
    namespace: &str,
    name: &str,
    port: u16,
) -> Result<Box<dyn Io>, Error> {
    let unreadable = |status: Status| Error::Request(status.message);
    let service = find(&agents.storage, namespace, name).await.map_err(unreadable)?;
    let service = service.ok_or_else(|| Error::NoService(name.to_owned()))?;
    if fields::text(&service, "/spec/type") == "ExternalName" {
        return tcp(fields::text(&service, "/spec/externalName"), port).await;
    }
    let wanted = fields::list(&service, "/spec/ports").iter();
    let mut wanted = wanted.filter(|one| fields::integer(one, "/port") == Some(port.into()));
    let Some(wanted) = wanted.next() else {
        return Err(Error::NoPort { service: name.to_owned(), port });
    };
    let endpoints =
        endpoints(&agents.storage, namespace, name, fields::text(wanted, "/name")).await;
    let endpoints = endpoints.map_err(unreadable)?;
    let mut last = Error::NoEndpoints(name.to_owned());
    for endpoint in endpoints {
        match open(agents, namespace, &endpoint).await {
            Ok((io, _)) => return Ok(io),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Connects to an endpoint; returns its address as a `Host` header too.
pub(crate) async fn open(
    agents: &Agents,
    namespace: &str,
    endpoint: &Endpoint,
) -> Result<(Box<dyn Io>, String), Error> {
    match endpoint {
        Endpoint::Address { ip, port } => {
            let parsed: IpAddr = ip.parse().map_err(|_| Error::NotAllowed)?;
            if !is_global_unicast(parsed) {
                return Err(Error::NotAllowed);
            }
            Ok((tcp(ip, *port).await?, SocketAddr::new(parsed, *port).to_string()))
        }
        Endpoint::Pod { name, port } => {
            let key = keys::object(&keys::folder("", "pods"), namespace, name);
            let item = agents.storage.get_expected(&key).await;
            let item = item.map_err(|error| Error::Request(error.to_string()))?;
            let pod = item.and_then(|item| document::decode(&item.value, item.revision).ok());
            let pod = pod.ok_or_else(|| Error::Request(format!("pod {name:?} not found")))?;
            let piped = pipe::open(agents, &pod, *port).await;
            let io = piped.map_err(|status| match status.code {
                400 => Error::NotAllowed,
                _ => Error::Request(status.message),
            })?;
            Ok((io, host_and_port(fields::text(&pod, "/status/podIP"), *port)))
        }
    }
}

/// Whether users may be connected to an address that they wrote into an EndpointSlice: not to this master itself, nor to
/// what only its link can reach, such as a cloud's metadata server.
fn is_global_unicast(ip: IpAddr) -> bool {
    let link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast(),
        IpAddr::V6(ip) => match ip.to_ipv4_mapped() {
            Some(ip) => return is_global_unicast(ip.into()),
            None => ip.is_unicast_link_local(),
        },
    };
    !(link_local || ip.is_loopback() || ip.is_unspecified() || ip.is_multicast())
}

/// A Service by its name.
pub(crate) async fn find(
    storage: &Shared,
    namespace: &str,
    name: &str,
) -> Result<Option<Value>, Status> {
    let key = keys::object(&keys::folder("", "services"), namespace, name);
    let Some(item) = storage.get_expected(&key).await? else { return Ok(None) };
    let service = document::decode(&item.value, item.revision);
    service.map(Some).map_err(|error| Status::internal(&error.to_string()))
}

/// Ready endpoints of a Service's port, by the port's name; in random order.
pub(crate) async fn endpoints(
    storage: &Shared,
    namespace: &str,
    service: &str,
    port: &str,
) -> Result<Vec<Endpoint>, Status> {
    let folder = keys::folder("discovery.k8s.io", "endpointslices");
    let start = keys::prefix(&folder, Some(namespace));
    let range = Range { end: keys::prefix_end(&start), start, ..Range::default() };
    let mut found = Vec::new();
    for item in storage.range(range).await?.items {
        let Ok(slice) = document::decode(&item.value, item.revision) else { continue };
        let labels = slice.pointer("/metadata/labels");
        let of = labels.and_then(|labels| labels.get(SERVICE_NAME)).and_then(Value::as_str);
        if of == Some(service) {
            ready(&slice, port, &mut found);
        }
    }
    use rand::seq::SliceRandom;
    found.shuffle(&mut rand::rng());
    Ok(found)
}

/// Ready endpoints of one slice.
fn ready(slice: &Value, port: &str, found: &mut Vec<Endpoint>) {
    let ports = fields::list(slice, "/ports");
    let port = ports.iter().find(|one| fields::text(one, "/name") == port);
    let port = port.and_then(|port| fields::integer(port, "/port"));
    let Some(port) = port.and_then(|port| u16::try_from(port).ok()) else { return };
    for endpoint in fields::list(slice, "/endpoints") {
        // A missing condition counts as ready.
        if endpoint.pointer("/conditions/ready") == Some(&Value::Bool(false)) {
            continue;
        }
        if fields::text(endpoint, "/targetRef/kind") == "Pod" {
            let name = fields::text(endpoint, "/targetRef/name").to_owned();
            found.push(Endpoint::Pod { name, port });
        } else if let Some(ip) = fields::texts(endpoint, "/addresses").first() {
            found.push(Endpoint::Address { ip: (*ip).to_owned(), port });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn addresses_of_this_host_and_its_link_are_not_allowed() {
        for ip in ["127.0.0.1", "169.254.169.254", "::1", "fe80::1", "::ffff:127.0.0.1", "0.0.0.0"]
        {
            assert!(!is_global_unicast(ip.parse().expect(ip)), "{ip}");
        }
        assert!(is_global_unicast("192.0.2.1".parse().expect("an address")));
    }

    #[test]
    fn endpoints_without_a_pod_are_reached_at_their_address() {
        let slice = json!({"ports": [{"name": "a", "port": 1}], "endpoints": [
            {"addresses": ["10.0.0.1"], "targetRef": {"kind": "Pod", "name": "p"}},
            {"addresses": ["192.0.2.1"], "conditions": {"ready": true}},
            {"addresses": ["192.0.2.2"], "conditions": {"ready": false}}]});
        let mut found = Vec::new();
        ready(&slice, "a", &mut found);
        let pod = Endpoint::Pod { name: "p".into(), port: 1 };
        assert_eq!(found, [pod, Endpoint::Address { ip: "192.0.2.1".into(), port: 1 }]);
        ready(&slice, "b", &mut found);
        assert_eq!(found.len(), 2);
    }
}
