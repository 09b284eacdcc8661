//! [`Bypass`]: the hosts that are reached without a proxy.

use {
    super::authority, crate::transport::relay::port, hyper_util::client::proxy::matcher::Matcher,
    iroh::RelayUrl, std::net::IpAddr,
};

/// Always bypassed, because a proxy on another machine would take these to mean itself.
const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// The entries of `NO_PROXY`.
#[derive(Debug)]
pub(super) struct Bypass(Vec<String>);

impl Bypass {
    /// Parses a list. An entry that is not understood matches no host, since other programs read
    /// the same variable and may know more forms.
    pub(super) fn parse(list: &str) -> Self {
        let entries =
            list.split(|letter: char| matches!(letter, ',' | ';') || letter.is_whitespace());
        Self(entries.chain([LOOPBACK]).map(str::to_owned).collect())
    }

    pub(super) fn covers(&self, url: &RelayUrl) -> bool {
        // `Matcher` knows no ports, brackets or `*.`, so an entry with another port matches nothing.
        let port = format!(":{}", port(url));
        let hosts = self.0.iter().map(|entry| {
            let host = match entry.strip_suffix(&port) {
                Some(host) if entry.parse::<IpAddr>().is_err() => host,
                _ => entry,
            };
            host.trim_start_matches("*.").trim_matches(['[', ']'])
        });
        let hosts = hosts.collect::<Vec<_>>().join(",");
        let matcher = Matcher::builder().all("proxy").no(hosts).build_lossy();
        let target = format!("http://{}", authority(url)).parse();
        target.is_ok_and(|target| matcher.intercept(&target).is_none())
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
            ("fd00::1:443", "[fd00::1:443]", "[fd00::1]"),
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
