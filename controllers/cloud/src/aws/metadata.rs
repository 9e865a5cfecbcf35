//! Client of the instance metadata service, version 2 only.

use http::Request;

use super::environment::Environment;
use super::error::{Result, invalid};
use super::transport::{Transport, parse_url};

/// Reads a path below `meta-data/`. Reads are rare, so each gets a new token.
pub(super) async fn get(
    transport: &Transport,
    environment: &Environment,
    path: &str,
) -> Result<String> {
    if environment.has("ec2_metadata_disabled", "true") {
        return Err(invalid(
            "the instance metadata service is disabled by AWS_EC2_METADATA_DISABLED",
        ));
    }
    let base = match environment.setting("ec2_metadata_service_endpoint") {
        Some(url) => url.trim_end_matches('/'),
        None if environment.has("ec2_metadata_service_endpoint_mode", "IPv6") => {
            "http://[fd00:ec2::254]"
        }
        None => "http://169.254.169.254",
    };
    parse_url(base)?;
    let attempt = || async {
        let request = Request::put(format!("{base}/latest/api/token"))
            .header("content-length", "0")
            .header("x-aws-ec2-metadata-token-ttl-seconds", "300");
        let token = transport.fetch("token for instance metadata", request).await?;
        let request = Request::get(format!("{base}/latest/meta-data/{path}"));
        transport
            .fetch("instance metadata", request.header("x-aws-ec2-metadata-token", token.trim()))
            .await
    };
    Ok(transport.retry(attempt).await?.trim().to_owned())
}
