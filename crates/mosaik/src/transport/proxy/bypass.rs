//! [`Bypass`]: the hosts that are reached without a proxy.

use {super::host, crate::transport::relay::port, iroh::RelayUrl, std::net::IpAddr};

/// Always bypassed, because a proxy on another machine would take these to mean itself.
const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// The entries of `NO_PROXY`, each with the port to which it is limited.
#[derive(Debug)]
pub(super) struct Bypass(Vec<(Hosts, Option<u16>)>);

#[derive(Debug)]
enum Hosts {
    All,
    /// A name and all names under it.
    Domain(String),
    /// The addresses that share this many leading bits with an address.
    Prefix(IpAddr, u32),
}

impl Bypass {
    /// Parses a list. An entry that is not understood matches no host, since other programs read
    /// the same variable and may know more forms.
    pub(super) fn parse(list: &str) -> Self {
        let list = format!("{LOOPBACK},{list}").to_ascii_lowercase();
        let entries =
            list.split(|letter: char| matches!(letter, ',' | ';') || letter.is_whitespace());
        Self(entries.filter_map(entry).collect())
    }

    pub(super) fn covers(&self, url: &RelayUrl) -> bool {
        let host = host(url);
        let address = address(host);
        let mut entries = self.0.iter();
        entries.any(|(hosts, only)| {
            let is_listed = match (hosts, address) {
                (Hosts::All, _) => true,
                (Hosts::Domain(domain), None) => host
                    .strip_suffix(domain.as_str())
                    .is_some_and(|rest| rest.is_empty() || rest.ends_with('.')),
                (Hosts::Prefix(prefix, bits), Some(address)) => {
                    common_bits(*prefix, address).is_some_and(|common| common >= *bits)
                }
                _ => false,
            };
            is_listed && only.is_none_or(|only| only == port(url))
        })
    }
}

fn entry(text: &str) -> Option<(Hosts, Option<u16>)> {
    if let Some((prefix, bits)) = text.split_once('/') {
        return Some((Hosts::Prefix(address(prefix)?, bits.parse().ok()?), None));
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if address(text).is_none() => (host, Some(port.parse().ok()?)),
        _ => (text, None),
    };
    let hosts = match (
        address(host),
        host.trim_start_matches('*').trim_matches('.'),
    ) {
        (Some(address @ IpAddr::V4(_)), _) => Hosts::Prefix(address, 32),
        (Some(address @ IpAddr::V6(_)), _) => Hosts::Prefix(address, 128),
        _ if host == "*" => Hosts::All,
        (None, "") => return None,
        (None, domain) => Hosts::Domain(domain.to_owned()),
    };
    Some((hosts, port))
}

fn address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// Returns how many leading bits are equal, or `None` for addresses of different families.
fn common_bits(one: IpAddr, other: IpAddr) -> Option<u32> {
    match (one, other) {
        (IpAddr::V4(a), IpAddr::V4(b)) => Some((a.to_bits() ^ b.to_bits()).leading_zeros()),
        (IpAddr::V6(a), IpAddr::V6(b)) => Some((a.to_bits() ^ b.to_bits()).leading_zeros()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_match_names_addresses_and_ports() {
        for (list, covered, others) in [
            (
                "",
                "localhost a.localhost 127.9.0.1:8 [::1]",
                "a.test 10.0.0.1",
            ),
            ("*", "a.test 10.0.0.1 [fd00::1]", ""),
            (
                "corp.test",
                "corp.test a.b.CORP.test. corp.test:8",
                "acorp.test test",
            ),
            (" x, .Corp.Test. ,,", "corp.test a.corp.test", "acorp.test"),
            ("x *.corp.test;y", "a.corp.test x y", "corp.test.org"),
            (
                "corp.test:443",
                "corp.test a.corp.test:443",
                "corp.test:8443",
            ),
            ("10.1.2.3,0.1", "10.1.2.3", "110.1.2.3 10.1.2.30 10.0.0.1"),
            ("10.1.2.3:8", "10.1.2.3:8", "10.1.2.3"),
            (
                "172.16.0.0/12",
                "172.31.255.1",
                "172.32.0.1 [ac10::1] a.test",
            ),
            ("0.0.0.0/0", "10.0.0.1", "[fd00::1] a.test"),
            ("fd00::1,[fd00::2]:8", "[fd00::1] [fd00::2]:8", "[fd00::2]"),
            ("fc00::/7", "[fd12::1]", "[fe80::1]"),
            ("., 10.0.0.0/99 a.test:x / : <local>", "", "a.test 10.0.0.0"),
        ] {
            let bypass = Bypass::parse(list);
            for (hosts, expected) in [(covered, true), (others, false)] {
                for host in hosts.split_whitespace() {
                    let url = format!("https://{host}").parse().unwrap();
                    assert_eq!(bypass.covers(&url), expected, "{list:?} {host}");
                }
            }
        }
    }
}
