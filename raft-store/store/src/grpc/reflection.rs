//! gRPC reflection, from which tools such as grpcurl learn the services. Serves both versions of
//! the protocol, because older tools know only the first.

use tonic_reflection::server::Builder;

use super::Routes;
use crate::Error;

/// Listed services, besides reflection itself.
const SERVICES: &[&str] = &[
    "etcdserverpb.KV",
    "etcdserverpb.Watch",
    "etcdserverpb.Lease",
    "etcdserverpb.Cluster",
    "etcdserverpb.Maintenance",
    "etcdserverpb.Auth",
    "v3lockpb.Lock",
    "v3electionpb.Election",
    "grpc.health.v1.Health",
];

pub(super) fn add(services: &mut Routes) -> Result<(), Error> {
    let builder = || {
        let builder = Builder::configure();
        let builder = builder.register_encoded_file_descriptor_set(proto::DESCRIPTORS);
        SERVICES.iter().fold(builder, |builder, name| builder.with_service_name(*name))
    };
    let failed = |error: tonic_reflection::server::Error| {
        Error::Start(format!("preparing reflection: {error}"))
    };
    services.add(builder().build_v1alpha().map_err(failed)?);
    services.add(builder().build_v1().map_err(failed)?);
    Ok(())
}
