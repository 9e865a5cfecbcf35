//! IP addresses and CIDR blocks.
//!
//! Like upstream, the checks refuse leading zeros and IPv4-mapped IPv6 addresses: parsers disagree on their meaning.

use std::net::IpAddr;

use crate::status::{Errors, Path};

/// An error about an IP address or CIDR block.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AddressError {
    #[error("must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)")]
    NotAnIp,
    #[error("must not have leading 0s")]
    LeadingZeros,
    #[error("must not be an IPv4-mapped IPv6 address")]
    Ipv4Mapped,
    #[error("must be in canonical form (\"{0}\")")]
    NotCanonical(IpAddr),
    #[error("must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)")]
    NotACidr,
    #[error("must not have leading 0s in IP or prefix length")]
    LeadingZerosInCidr,
    #[error("must not have an IPv4-mapped IPv6 address")]
    Ipv4MappedInCidr,
    #[error("must not have bits set beyond the prefix length")]
    HostBits,
    #[error("must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)")]
    NotAnInterfaceAddress,
    #[error("must be in canonical form (\"{0}\")")]
    NotCanonicalInterfaceAddress(String),
}

/// Whether a part of the IPv4 address has a leading zero.
fn has_leading_zero(text: &str) -> bool {
    let v4 = text.rsplit(':').next().unwrap_or_default();
    v4.contains('.') && v4.split('.').any(|part| part.len() > 1 && part.starts_with('0'))
}

/// Parses an address, ignoring leading zeros.
fn parse_lenient(text: &str) -> Option<IpAddr> {
    if let Ok(ip) = text.parse() {
        return Some(ip);
    }
    if !has_leading_zero(text) {
        return None;
    }
    let parts = text.split('.').map(|part| {
        let bare = part.trim_start_matches('0');
        if bare.is_empty() { "0" } else { bare }
    });
    parts.collect::<Vec<_>>().join(".").parse().ok()
}

pub(crate) fn check_ip(text: &str) -> Result<(), AddressError> {
    let ip = parse_lenient(text).ok_or(AddressError::NotAnIp)?;
    if has_leading_zero(text) {
        return Err(AddressError::LeadingZeros);
    }
    match ip {
        IpAddr::V6(v6) if v6.to_ipv4_mapped().is_some() => Err(AddressError::Ipv4Mapped),
        _ => Ok(()),
    }
}

/// Checks that an address is in canonical form, such as `2001:db8::1`.
pub(crate) fn check_canonical_ip(text: &str) -> Result<(), AddressError> {
    check_ip(text)?;
    match text.parse::<IpAddr>() {
        Ok(ip) if ip.to_string() != text => Err(AddressError::NotCanonical(ip)),
        _ => Ok(()),
    }
}

pub(crate) fn check_cidr(text: &str) -> Result<(), AddressError> {
    let (address, bits) = text.split_once('/').ok_or(AddressError::NotACidr)?;
    let ip = parse_lenient(address).ok_or(AddressError::NotACidr)?;
    let (number, width) = match ip {
        IpAddr::V4(v4) => (u128::from(u32::from(v4)), 32),
        IpAddr::V6(v6) => (u128::from(v6), 128),
    };
    let has_digits = !bits.is_empty() && bits.bytes().all(|b| b.is_ascii_digit());
    let length = bits.parse::<u32>().ok().filter(|length| has_digits && *length <= width);
    let length = length.ok_or(AddressError::NotACidr)?;
    if has_leading_zero(address) || bits.len() > 1 && bits.starts_with('0') {
        return Err(AddressError::LeadingZerosInCidr);
    }
    if ip != ip.to_canonical() {
        return Err(AddressError::Ipv4MappedInCidr);
    }
    let host_mask = 1u128.checked_shl(width - length).map_or(u128::MAX, |bit| bit - 1);
    if width != length && number & host_mask != 0 {
        return Err(AddressError::HostBits);
    }
    Ok(())
}

/// Checks the address of a network interface with its prefix length, such as `10.9.8.7/24`.
pub(crate) fn check_interface_address(text: &str) -> Result<(), AddressError> {
    let invalid = AddressError::NotAnInterfaceAddress;
    let Some((address, bits)) = text.split_once('/') else { return Err(invalid) };
    let (Some(ip), Ok(mut length)) = (parse_lenient(address), bits.parse::<u32>()) else {
        return Err(invalid);
    };
    let (ip, width) = match ip {
        IpAddr::V4(_) => (ip, 32),
        IpAddr::V6(v6) => (v6.to_canonical(), 128),
    };
    if length > width {
        return Err(invalid);
    }
    if ip.is_ipv4() && width == 128 {
        length = length.saturating_sub(96);
    }
    let canonical = format!("{ip}/{length}");
    let is_canonical = text == canonical;
    if is_canonical { Ok(()) } else { Err(AddressError::NotCanonicalInterfaceAddress(canonical)) }
}

pub(crate) fn validate_ip(text: &str, path: &Path<'_>, errors: &mut Errors) {
    if let Err(error) = check_ip(text) {
        errors.invalid(path, text, &error.to_string());
    }
}

pub(crate) fn validate_cidr(text: &str, path: &Path<'_>, errors: &mut Errors) {
    if let Err(error) = check_cidr(text) {
        errors.invalid(path, text, &error.to_string());
    }
}

/// Checks that an address can be an endpoint: it is neither unspecified, loopback nor link-local.
pub(crate) fn validate_endpoint_ip(text: &str, path: &Path<'_>, errors: &mut Errors) {
    let Some(ip) = parse_lenient(text).map(|ip| ip.to_canonical()) else {
        errors.invalid(path, text, "must be a valid IP address");
        return;
    };
    let (v4, v6) = match ip {
        IpAddr::V4(v4) => (Some(v4), None),
        IpAddr::V6(v6) => (None, Some(v6)),
    };
    if ip.is_unspecified() {
        errors.invalid(path, text, &format!("may not be unspecified ({text})"));
    }
    if ip.is_loopback() {
        errors.invalid(path, text, "may not be in the loopback range (127.0.0.0/8, ::1/128)");
    }
    let is_link_local = v4.is_some_and(|v4| v4.is_link_local())
        || v6.is_some_and(|v6| v6.segments()[0] & 0xffc0 == 0xfe80);
    if is_link_local {
        let why = "may not be in the link-local range (169.254.0.0/16, fe80::/10)";
        errors.invalid(path, text, why);
    }
    let is_multicast = v4.is_some_and(|v4| v4.octets()[..3] == [224, 0, 0])
        || v6.is_some_and(|v6| v6.segments()[0] & 0xff0f == 0xff02);
    if is_multicast {
        let why = "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)";
        errors.invalid(path, text, why);
    }
}

/// Warns about an address that is not in canonical form.
pub(crate) fn ip_warning(path: &str, text: &str) -> Option<String> {
    let ip = parse_lenient(text)?.to_canonical();
    match check_canonical_ip(text).err()? {
        AddressError::NotCanonical(_) => Some(format!(
            "{path}: IPv6 address {text:?} should be in RFC 5952 canonical format (\"{ip}\")"
        )),
        _ => Some(format!("{path}: non-standard IP address {text:?} is invalid: use \"{ip}\"")),
    }
}

/// Warns about an IPv6 block that is not in canonical form.
pub(crate) fn cidr_warning(path: &str, text: &str) -> Option<String> {
    let canonical = text.parse::<ipnet::Ipv6Net>().ok()?.to_string();
    (canonical != text).then(|| {
        format!(
            "{path}: IPv6 CIDR value {text:?} should be in RFC 5952 canonical format \
             ({canonical:?})"
        )
    })
}

/// Whether a text is an address, even one in a form that is rejected.
pub(crate) fn is_ip(text: &str) -> bool {
    parse_lenient(text).is_some()
}

/// Whether a text is a range, even one in a form that is rejected.
pub(crate) fn is_cidr(text: &str) -> bool {
    check_cidr(text) != Err(AddressError::NotACidr)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cidr_blocks_are_checked_strictly() {
        for text in ["10.244.1.0/24", "2001:db8::/64", "10.0.0.1/32", "::/0"] {
            assert_eq!(check_cidr(text), Ok(()), "{text}");
        }
        assert_eq!(check_cidr("10.0.0.0"), Err(AddressError::NotACidr));
        assert_eq!(check_cidr("010.0.0.0/8"), Err(AddressError::LeadingZerosInCidr));
        assert_eq!(check_cidr("10.244.1.5/24"), Err(AddressError::HostBits));
    }
}
