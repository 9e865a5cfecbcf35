//! Image references: the pull policy that follows from the tag.

/// Bytes of a repository without its host.
const MAX_PATH: usize = 255;

/// The default pull policy: images that can change without a new reference are always pulled.
pub(crate) fn pull_policy(image: &str) -> &'static str {
    if tag(image) == "latest" { "Always" } else { "IfNotPresent" }
}

/// The tag of a reference: `latest` without tag and digest, empty with only a digest or for an invalid reference.
fn tag(image: &str) -> &str {
    let (name, digest) = image.split_once('@').map_or((image, None), |(n, d)| (n, Some(d)));
    let slash = name.rfind('/').map_or(0, |at| at + 1);
    let colon = name[slash..].find(':').map(|at| slash + at);
    let (path, tag) = colon.map_or((name, None), |at| (&name[..at], Some(&name[at + 1..])));
    if !is_path(path) || digest.is_some_and(|d| !is_digest(d)) || tag.is_some_and(|t| !is_tag(t)) {
        return "";
    }
    match (tag, digest) {
        (Some(tag), _) => tag,
        (None, Some(_)) => "",
        (None, None) => "latest",
    }
}

/// Whether a text is a repository: an optional host and lower-case components.
fn is_path(path: &str) -> bool {
    let parts: Vec<&str> = path.split('/').collect();
    let is_host = |part: &str| {
        part.contains(['.', ':'])
            || part == "localhost"
            || part.bytes().any(|b| b.is_ascii_uppercase())
    };
    let skip = usize::from(parts.len() > 1 && is_host(parts[0]));
    let component = |part: &&str| {
        let ends =
            |byte: Option<&u8>| byte.is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
        let bytes = part.as_bytes();
        ends(bytes.first())
            && ends(bytes.last())
            && bytes.iter().all(|b| {
                b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'.' | b'_' | b'-')
            })
    };
    // Images of Docker Hub without a user are below `library/`.
    let implied = if parts.len() == 1 { "library/".len() } else { 0 };
    let is_id = path.len() == 64 && path.bytes().all(|b| b.is_ascii_hexdigit());
    (skip == 0 || is_authority(parts[0]))
        && implied + parts[skip..].join("/").len() <= MAX_PATH
        && !is_id
        && parts[skip..].iter().all(component)
}

/// Whether a text is a host name or an IPv6 address in brackets, with an optional port.
fn is_authority(text: &str) -> bool {
    let is_port = |port: &str| !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit());
    let host =
        text.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(text, |(host, _)| host);
    if let Some(address) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return !address.is_empty() && address.bytes().all(|b| b.is_ascii_hexdigit() || b == b':');
    }
    host.split('.').all(|label| {
        !label.is_empty()
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    })
}

fn is_tag(tag: &str) -> bool {
    let is_word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    let bytes = tag.as_bytes();
    bytes.len() <= 128
        && bytes.first().is_some_and(|b| is_word(*b))
        && bytes.iter().all(|b| is_word(*b) || matches!(b, b'.' | b'-'))
}

fn is_digest(digest: &str) -> bool {
    let Some((algorithm, hex)) = digest.split_once(':') else { return false };
    let starts = algorithm.bytes().next().is_some_and(|b| b.is_ascii_alphabetic());
    starts && hex.len() >= 32 && hex.bytes().all(|b| b.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pull_policy_depends_on_the_tag() {
        for (image, want) in [
            ("img", "Always"),
            ("img:latest", "Always"),
            ("img:v1", "IfNotPresent"),
            ("reg.example:5000/img", "Always"),
            ("reg.example:5000/img:v1", "IfNotPresent"),
            ("IMG:x", "IfNotPresent"),
            ("", "IfNotPresent"),
            ("IMG", "IfNotPresent"),
        ] {
            assert_eq!(pull_policy(image), want, "{image}");
        }
        let digest = "0123456789".repeat(7);
        assert_eq!(pull_policy(&format!("img@sha256:{}", &digest[..64])), "IfNotPresent");
    }
}
