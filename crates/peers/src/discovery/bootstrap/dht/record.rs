//! [`Record`]: the id and addresses that a node publishes in the DHT.

use {
    super::keys::{Keys, SlotId},
    crate::{peer::signature::Statement, util::NetworkId},
    bytes::Bytes,
    core::{
        net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
        time::Duration,
    },
    iroh::{EndpointAddr, RelayUrl, SecretKey, Signature, TransportAddr},
    mosaik_primitives::{
        Digest,
        codec::{self, BoundedDecodeError, Versioned},
        time::UnixMillis,
    },
    serde::{Deserialize, Serialize},
};

const MAX_ADDRESSES: usize = 8;
const MAX_URL_BYTES: usize = 200;
/// Size of the nonce, which ensures that each record is encrypted with a different keystream.
const NONCE_BYTES: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) address: EndpointAddr,
    pub(super) issued: UnixMillis,
}

#[derive(Serialize, Deserialize)]
struct Signed {
    record: Bytes,
    signature: Signature,
}

impl Versioned for Signed {
    const VERSION: u16 = 1;
}

#[derive(Debug, thiserror::Error)]
pub(super) enum RecordError {
    #[error("not a record: {0}")]
    Malformed(#[from] BoundedDecodeError),
    #[error("not signed by its peer for this slot")]
    Signature,
    #[error("expired or dated in the future")]
    Date,
    #[error("no usable address")]
    NoAddress,
}

impl Record {
    /// Maximum record size: the DHT's limit of 1,000 bytes (BEP 44), minus a 4-byte length prefix.
    pub(super) const MAX_BYTES: usize = 996;
    /// Maximum age of a record, well above the republish interval. A record may also be dated
    /// this far in the future, so that nodes with skewed clocks can connect and report the
    /// skew.
    const LIFETIME: Duration = Duration::from_hours(2);

    /// Signs and encrypts the record for a slot.
    pub(super) fn seal(
        &self,
        keys: &Keys,
        slot: SlotId,
        network: &NetworkId,
        secret: &SecretKey,
    ) -> Vec<u8> {
        let record = codec::try_serialize(self).expect("a record in memory always encodes");
        let digest = signed_digest(keys, slot, &record);
        let signature = Statement::Record.sign(secret, network, &digest);
        let signed = Signed { record, signature }.to_versioned();
        let signed = signed.expect("a record in memory always encodes");
        let random = Digest::random();
        let mut bytes = random.as_bytes()[..NONCE_BYTES].to_vec();
        bytes.extend_from_slice(&signed);
        crypt(keys, slot, &mut bytes);
        bytes
    }

    /// Decrypts and verifies a slot's content. Unless `private` is set, drops non-public addresses,
    /// with which an attacker could make this node probe its internal network.
    pub(super) fn open(
        bytes: &[u8],
        keys: &Keys,
        slot: SlotId,
        network: &NetworkId,
        now: UnixMillis,
        private: bool,
    ) -> Result<Self, RecordError> {
        if bytes.len() > Self::MAX_BYTES || bytes.len() < NONCE_BYTES {
            let (len, max) = (bytes.len(), Self::MAX_BYTES);
            return Err(BoundedDecodeError::TooLarge { len, max }.into());
        }
        let mut bytes = bytes.to_vec();
        crypt(keys, slot, &mut bytes);
        let signed = Signed::from_versioned(&bytes[NONCE_BYTES..], Self::MAX_BYTES)?;
        let record: Self = codec::decode_bounded(&signed.record, Self::MAX_BYTES)?;
        let digest = signed_digest(keys, slot, &signed.record);
        let peer = record.address.id;
        if !Statement::Record.verify(&signed.signature, network, &peer, &digest) {
            return Err(RecordError::Signature);
        }
        if u128::from(now.0.abs_diff(record.issued.0)) > Self::LIFETIME.as_millis() {
            return Err(RecordError::Date);
        }
        let address = external_address(&record.address, private).ok_or(RecordError::NoAddress)?;
        Ok(Self { address, ..record })
    }
}

/// Fuzzes the decoding of a sealed record and of its payload.
#[cfg(fuzzing)]
pub(in crate::discovery) fn fuzz(bytes: &[u8]) -> bool {
    let network = NetworkId::from("fuzz");
    let keys = Keys::new(&network, None);
    let now = UnixMillis(0);
    let slot = SlotId {
        epoch: super::keys::Epoch::at(now),
        number: 2_000,
    };
    let secret = SecretKey::from_bytes(&[1; 32]);
    let open = |bytes: &[u8]| Record::open(bytes, &keys, slot, &network, now, false);
    let is_taken = open(bytes).is_ok();
    let Ok(mut record) = codec::decode_bounded::<Record>(bytes, Record::MAX_BYTES) else {
        return is_taken;
    };
    record.address.id = secret.public();
    record.issued = now;
    let Some(address) = external_address(&record.address, false) else {
        return true;
    };
    let sealed = record.seal(&keys, slot, &network, &secret);
    if sealed.len() <= Record::MAX_BYTES {
        let opened = open(&sealed).expect("a sealed record opens");
        assert_eq!(opened.address, address, "the address changed");
    }
    true
}

/// Returns the digest to sign. It covers the slot, so a record cannot be replayed in another slot.
fn signed_digest(keys: &Keys, slot: SlotId, record: &[u8]) -> Digest {
    keys.slot(slot).signing.hashed().derive(record)
}

/// Encrypts or decrypts the bytes after the nonce with a keyed BLAKE3 keystream. Authenticity comes
/// from the record's signature.
fn crypt(keys: &Keys, slot: SlotId, bytes: &mut [u8]) {
    let (nonce, text) = bytes.split_at_mut(NONCE_BYTES);
    let mut hasher = blake3::Hasher::new_keyed(keys.slot(slot).cipher.as_bytes());
    hasher.update(nonce);
    let mut stream = vec![0; text.len()];
    hasher.finalize_xof().fill(&mut stream);
    for (byte, key) in text.iter_mut().zip(stream) {
        *byte ^= key;
    }
}

/// Keeps the addresses that a record may contain, which must be public unless `private` is set.
pub(super) fn external_address(address: &EndpointAddr, private: bool) -> Option<EndpointAddr> {
    let usable = |address: &&SocketAddr| private || is_public(address.ip());
    let addresses = address.ip_addrs().filter(usable).take(MAX_ADDRESSES);
    let relay =
        |url: &&RelayUrl| url.as_str().len() <= MAX_URL_BYTES && (private || is_public_relay(url));
    let relay = address.relay_urls().find(relay);
    let addresses = addresses.copied().map(TransportAddr::Ip);
    let relay = relay.cloned().map(TransportAddr::Relay);
    let external_address = EndpointAddr::from_parts(address.id, addresses.chain(relay));
    (!external_address.is_empty()).then_some(external_address)
}

/// Returns whether a relay URL looks public, without resolving its host name.
fn is_public_relay(url: &RelayUrl) -> bool {
    let Some(host) = url.host_str() else {
        return false;
    };
    let host = host.trim_matches(['[', ']']).trim_end_matches('.');
    match host.parse() {
        Ok(address) => is_public(address),
        Err(_) => {
            url.scheme() == "https"
                && host.contains('.')
                && !host.split('.').any(|part| part == "local")
        }
    }
}

/// Returns whether an address is globally routable, per IANA's special-purpose registries.
pub(super) fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => is_public_v6(address),
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    let [a, b, c, _] = address.octets();
    let is_special = address.is_private()
        || address.is_loopback()
        || address.is_link_local()
        || address.is_documentation()
        // In order: 0.0.0.0/8, carrier-grade NAT, IETF protocol assignments and benchmarking.
        || a == 0
        || (a == 100 && b & 0xc0 == 64)
        || (a == 192 && b == 0 && c == 0)
        || (a == 198 && b & 0xfe == 18)
        // Multicast, reserved and broadcast.
        || a >= 224;
    !is_special
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    let [first, second, ..] = address.segments();
    // Accept global unicast, except documentation addresses and IPv4 tunnels (Teredo and 6to4).
    first & 0xe000 == 0x2000
        && !(first == 0x2001 && (second == 0xdb8 || second == 0))
        && first != 0x2002
}

crate::util::pinned::shapes!("DHT records": Record, Signed);

#[cfg(test)]
mod tests {
    use {super::*, crate::discovery::bootstrap::dht::keys::Epoch};

    const NOW: UnixMillis = UnixMillis(1_800_000_000_000);

    fn secret(n: u8) -> SecretKey {
        SecretKey::from_bytes(&[n; 32])
    }

    fn address(addresses: &[&str]) -> EndpointAddr {
        let addresses = addresses.iter().map(|text| match text.parse() {
            Ok(address) => TransportAddr::Ip(address),
            Err(_) => TransportAddr::Relay(text.parse().unwrap()),
        });
        EndpointAddr::from_parts(secret(1).public(), addresses)
    }

    fn slot(number: u16) -> SlotId {
        let epoch = Epoch::at(NOW);
        SlotId { epoch, number }
    }

    #[test]
    fn record_is_valid_only_for_its_network_slot_and_time() {
        let network = NetworkId::from("net");
        let keys = Keys::new(&network, None);
        let address = address(&["8.8.8.8:7", "https://relay.example.org/"]);
        let record = Record {
            address,
            issued: NOW,
        };
        let bytes = record.seal(&keys, slot(2_000), &network, &secret(1));
        let open = |bytes: &[u8], keys: &Keys, number, hours: u64| {
            let now = UnixMillis(NOW.0 + hours * 3_600_000);
            Record::open(bytes, keys, slot(number), &network, now, false)
        };
        assert_eq!(open(&bytes, &keys, 2_000, 1).unwrap(), record);
        assert!(open(&bytes, &keys, 2_001, 1).is_err(), "copied elsewhere");
        assert!(matches!(
            open(&bytes, &keys, 2_000, 3),
            Err(RecordError::Date)
        ));
        let others = Keys::new(&network, Some(&Digest::from("secret")));
        assert!(open(&bytes, &others, 2_000, 1).is_err());
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(open(&damaged, &keys, 2_000, 1).is_err(), "byte {at}");
            assert!(open(&bytes[..at], &keys, 2_000, 1).is_err(), "{at} bytes");
        }
        let forged = record.seal(&keys, slot(2_000), &network, &secret(2));
        assert!(matches!(
            open(&forged, &keys, 2_000, 1),
            Err(RecordError::Signature)
        ));
        let peer = secret(1).public();
        let leaks = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
        assert!(!leaks(peer.as_bytes()) && !leaks(b"relay.example.org"));
    }

    #[test]
    fn the_largest_record_fits_a_slot() {
        let long = format!("https://{}.org/", "a".repeat(MAX_URL_BYTES - 13));
        let addresses: Vec<String> = (0..20)
            .map(|n| format!("[2a00:ffff:ffff:ffff:ffff:ffff:ffff:{n}]:65535"))
            .chain([long])
            .collect();
        let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
        let address = external_address(&address(&addresses), false).unwrap();
        assert_eq!(address.ip_addrs().count(), MAX_ADDRESSES);
        assert_eq!(address.relay_urls().count(), 1);
        let network = NetworkId::from("net");
        let keys = Keys::new(&network, None);
        let record = Record {
            address,
            issued: UnixMillis(u64::MAX),
        };
        let bytes = record.seal(&keys, slot(2_000), &network, &secret(1));
        assert!(bytes.len() <= Record::MAX_BYTES, "{} bytes", bytes.len());
    }

    #[test]
    fn private_addresses_are_filtered_unless_allowed() {
        for private in [
            "127.0.0.1:1",
            "10.1.2.3:1",
            "172.16.0.1:1",
            "192.168.1.1:1",
            "169.254.169.254:80",
            "100.64.0.1:1",
            "0.0.0.0:1",
            "224.0.0.251:5353",
            "255.255.255.255:1",
            "[::1]:1",
            "[fe80::1]:1",
            "[fd00::1]:1",
            "[::ffff:10.0.0.1]:1",
            "[2002:a00:1::1]:1",
            "http://relay.example.org/",
            "https://192.168.1.1/",
            "https://[fd00::1]/",
            "https://printer.local/",
            "https://localhost/",
        ] {
            let address = address(&[private]);
            assert_eq!(external_address(&address, false), None, "{private}");
            assert_eq!(external_address(&address, true), Some(address), "{private}");
        }
        for public in [
            "8.8.8.8:1",
            "[2a00:1450::1]:1",
            "https://relay.example.org/",
        ] {
            assert!(
                external_address(&address(&[public]), false).is_some(),
                "{public}"
            );
        }
    }
}
