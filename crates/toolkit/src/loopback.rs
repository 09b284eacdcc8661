//! Tells which user has connected to a TCP port on loopback, which every user of a machine can reach.
//!
//! Only Linux is supported, through `sock_diag(7)`. Root counts as another user.

use std::{io, net::SocketAddr};

/// Returns whether this process's user holds the other end of an accepted connection. The answer is `false` once the
/// client has closed its socket, so ask right after accepting. The call does not block.
pub fn is_own_user(local: SocketAddr, peer: SocketAddr) -> io::Result<bool> {
    let sockets = system::find(local, peer)?.zip(system::find(peer, local)?);
    Ok(sockets.is_some_and(|(own, other)| {
        own.is_connected && other.is_connected && own.user == other.user
    }))
}

/// Fails if [`is_own_user`] cannot work for the clients of this listening socket.
pub fn check_support(listener: SocketAddr) -> io::Result<()> {
    let found = system::find(listener, (listener.ip(), 0).into())?;
    found
        .map(drop)
        .ok_or_else(|| io::Error::other("the kernel does not list TCP sockets"))
}

struct Found {
    user: u32,
    /// `false` for a listener, which the kernel finds in place of a missing connection, and for a socket that its
    /// process has closed, which the kernel may attribute to root.
    is_connected: bool,
}

#[cfg(target_os = "linux")]
mod system {
    use {
        super::Found,
        socket2::{Socket, Type},
        std::{
            io::{self, Read},
            net::{IpAddr, SocketAddr},
        },
    };

    const AF_INET: u8 = 2;
    const AF_INET6: u8 = 10;
    const AF_NETLINK: i32 = 16;
    const NETLINK_SOCK_DIAG: i32 = 4;
    const NLMSG_ERROR: u16 = 2;
    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const NLM_F_REQUEST: u16 = 1;
    const IPPROTO_TCP: u8 = 6;
    const TCP_LISTEN: u8 = 10;
    /// `nlmsghdr` and `inet_diag_req_v2`.
    const REQUEST_BYTES: u32 = 72;
    const HEADER_BYTES: usize = 16;
    /// Offsets in `inet_diag_msg`.
    const STATE: usize = 1;
    const USER: usize = 64;
    const INODE: usize = 68;

    /// Looks up the TCP socket whose own address is `source`.
    pub(super) fn find(source: SocketAddr, destination: SocketAddr) -> io::Result<Option<Found>> {
        let protocol = Some(NETLINK_SOCK_DIAG.into());
        let mut kernel = Socket::new(AF_NETLINK.into(), Type::DGRAM.nonblocking(), protocol)?;
        // The kernel has queued its answer when this call returns.
        kernel.send(&request(source, destination))?;
        let mut answer = [0; 1_024];
        let length = kernel.read(&mut answer)?;
        let answer = &answer[..length];
        match u16::from_ne_bytes(field(answer, 4)?) {
            SOCK_DIAG_BY_FAMILY => {
                let [state] = field(answer, HEADER_BYTES + STATE)?;
                let inode = u32::from_ne_bytes(field(answer, HEADER_BYTES + INODE)?);
                Ok(Some(Found {
                    user: u32::from_ne_bytes(field(answer, HEADER_BYTES + USER)?),
                    is_connected: state != TCP_LISTEN && inode != 0,
                }))
            }
            NLMSG_ERROR => {
                let code = i32::from_ne_bytes(field(answer, HEADER_BYTES)?);
                match io::Error::from_raw_os_error(-code) {
                    error if error.kind() == io::ErrorKind::NotFound => Ok(None),
                    error => Err(error),
                }
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    fn field<const BYTES: usize>(message: &[u8], at: usize) -> io::Result<[u8; BYTES]> {
        let bytes = message.get(at..).and_then(<[u8]>::first_chunk);
        Ok(*bytes.ok_or(io::ErrorKind::UnexpectedEof)?)
    }

    fn request(source: SocketAddr, destination: SocketAddr) -> Vec<u8> {
        let octets = |address: SocketAddr| match address.ip() {
            IpAddr::V4(ip) => [&ip.octets()[..], &[0; 12]].concat(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        let family = if source.is_ipv4() { AF_INET } else { AF_INET6 };
        let (sequence_and_sender, all_states, any_interface, no_cookie) =
            ([0; 8], [0xff; 4], [0; 4], [0xff; 8]);
        [
            &REQUEST_BYTES.to_ne_bytes()[..],
            &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
            &NLM_F_REQUEST.to_ne_bytes(),
            &sequence_and_sender,
            &[family, IPPROTO_TCP, 0, 0],
            &all_states,
            &source.port().to_be_bytes(),
            &destination.port().to_be_bytes(),
            &octets(source),
            &octets(destination),
            &any_interface,
            &no_cookie,
        ]
        .concat()
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use {
        super::Found,
        std::{io, net::SocketAddr},
    };

    pub(super) fn find(_: SocketAddr, _: SocketAddr) -> io::Result<Option<Found>> {
        let why = "only Linux tells who owns a socket";
        Err(io::Error::new(io::ErrorKind::Unsupported, why))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use {
        super::*,
        std::net::{Shutdown, TcpListener, TcpStream},
    };

    #[test]
    fn only_a_socket_that_this_user_still_holds_counts() {
        // The second client is an IPv6 socket, as Java's are.
        for (server, client) in [
            ("127.0.0.1", "127.0.0.1"),
            ("127.0.0.1", "[::ffff:127.0.0.1]"),
            ("[::1]", "[::1]"),
        ] {
            if client.starts_with('[') && TcpListener::bind("[::1]:0").is_err() {
                continue;
            }
            let listener = TcpListener::bind(format!("{server}:0")).unwrap();
            let local = listener.local_addr().unwrap();
            check_support(local).unwrap();
            let stream = TcpStream::connect(format!("{client}:{}", local.port())).unwrap();
            let (_accepted, peer) = listener.accept().unwrap();
            assert!(is_own_user(local, peer).unwrap(), "{client}");
            stream.shutdown(Shutdown::Write).unwrap();
            assert!(is_own_user(local, peer).unwrap(), "{client}");
            drop(stream);
            assert!(!is_own_user(local, peer).unwrap(), "{client}");
            assert!(!is_own_user(local, local).unwrap(), "{client}");
        }
    }
}
