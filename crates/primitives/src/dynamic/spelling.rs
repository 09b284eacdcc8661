//! The text forms of ids and addresses.
//!
//! These types are strings in JSON, but byte arrays and enums in mosaik's encoding. A shape
//! describes only the latter, so they are recognized by their structure.

use {
    super::Value,
    core::net::{IpAddr, SocketAddr},
};

/// Decodes hex digits, two for each byte.
pub(super) fn hex(text: &str) -> Option<Vec<u8>> {
    let digit = |digit: &u8| char::from(*digit).to_digit(16);
    let byte = |pair: &[u8]| Some(((digit(pair.first()?)? << 4) | digit(pair.get(1)?)?) as u8);
    text.as_bytes().chunks(2).map(byte).collect()
}

/// Parses the forms of a UUID in RFC 9562, and those in braces or without hyphens.
pub(super) fn uuid(text: &str) -> Option<Vec<u8>> {
    let text = text.trim().to_ascii_lowercase();
    let braced = text.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
    let text = braced.or(text.strip_prefix("urn:uuid:")).unwrap_or(&text);
    let lengths = || text.split('-').map(str::len);
    (lengths().eq([8, 4, 4, 4, 12]) || lengths().eq([32])).then(|| hex(&text.replace('-', "")))?
}

/// Parses an IP or socket address, and returns the name and content of its variant.
pub(super) fn address(text: &str) -> Option<(&'static str, Value)> {
    let (ip, port) = match text.parse::<SocketAddr>() {
        Ok(socket) => (socket.ip(), Some(socket.port())),
        Err(_) => (text.parse().ok()?, None),
    };
    let (name, octets) = match ip {
        IpAddr::V4(ip) => ("V4", Value::Bytes(ip.octets().into())),
        IpAddr::V6(ip) => ("V6", Value::Bytes(ip.octets().into())),
    };
    Some(match port {
        Some(port) => (name, Value::Seq(vec![octets, Value::Unsigned(port.into())])),
        None => (name, octets),
    })
}

/// Returns the text of a variant that has the structure of an `IpAddr` or a `SocketAddr`.
pub(super) fn of_address(variant: &str, content: &Value) -> Option<String> {
    let ip = |value: &Value| match variant {
        "V4" => octets::<4>(value).map(IpAddr::from),
        "V6" => octets::<16>(value).map(IpAddr::from),
        _ => None,
    };
    if let Value::Seq(parts) = content
        && let [host, Value::Unsigned(port)] = &parts[..]
    {
        return Some(SocketAddr::new(ip(host)?, (*port).try_into().ok()?).to_string());
    }
    Some(ip(content)?.to_string())
}

fn octets<const N: usize>(value: &Value) -> Option<[u8; N]> {
    let octet = |value: &Value| match value {
        Value::Unsigned(number) => u8::try_from(*number).ok(),
        _ => None,
    };
    match value {
        Value::Bytes(bytes) => bytes[..].try_into().ok(),
        Value::Seq(all) => {
            let bytes: Option<Vec<u8>> = all.iter().map(octet).collect();
            bytes?.try_into().ok()
        }
        _ => None,
    }
}
