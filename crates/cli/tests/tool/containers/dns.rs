//! A name server for one name, whose addresses are the lines of a file.

use std::{
    fs,
    net::{IpAddr, UdpSocket},
    path::Path,
};

pub(super) const READY: &str = "serving names";
const NAME: &[u8] = b"\x07servers\x04shop\x04test\0";
const HEADER_BYTES: usize = 12;
const NO_SUCH_NAME: u8 = 3;

/// Answers as RFC 1035 describes. As in Kubernetes, a name without addresses does not exist.
pub(super) fn serve(address: IpAddr, zone: &Path) -> ! {
    let (socket, mut query) = (UdpSocket::bind((address, 53)).unwrap(), [0; 512]);
    eprintln!("{READY}");
    loop {
        let (_, client) = socket.recv_from(&mut query).unwrap();
        let name = query[HEADER_BYTES..]
            .split_inclusive(|byte| *byte == 0)
            .next()
            .unwrap();
        let mut reply = query[..HEADER_BYTES + name.len() + 4].to_vec();
        let kind = reply[reply.len() - 3];
        let addresses = fs::read_to_string(zone)
            .ok()
            .filter(|_| name == NAME)
            .unwrap_or_default();
        let status = if addresses.is_empty() {
            NO_SUCH_NAME
        } else {
            0
        };
        reply[2..HEADER_BYTES].copy_from_slice(&[0x85, 0x80 | status, 0, 1, 0, 0, 0, 0, 0, 0]);
        for address in addresses.lines() {
            let octets = match (address.parse().unwrap(), kind) {
                (IpAddr::V4(ip), 1) => ip.octets().to_vec(),
                (IpAddr::V6(ip), 28) => ip.octets().to_vec(),
                _ => continue,
            };
            reply[7] += 1;
            reply.extend([0xc0, 12, 0, kind, 0, 1, 0, 0, 0, 5, 0, octets.len() as u8]);
            reply.extend(octets);
        }
        socket.send_to(&reply, client).unwrap();
    }
}
