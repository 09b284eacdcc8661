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
        netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload},
        netlink_packet_sock_diag::{
            SockDiagMessage,
            constants::{AF_INET, AF_INET6, IPPROTO_TCP, TCP_LISTEN},
            inet::{ExtensionFlags, InetRequest, SocketId, StateFlags},
        },
        netlink_sys::{Socket, protocols::NETLINK_SOCK_DIAG},
        std::{io, net::SocketAddr},
    };

    const ANY_INTERFACE: u32 = 0;
    const NO_COOKIE: [u8; 8] = [0xff; 8];

    /// Looks up the TCP socket whose own address is `source`.
    pub(super) fn find(source: SocketAddr, destination: SocketAddr) -> io::Result<Option<Found>> {
        let answer = ask(InetRequest {
            family: if source.is_ipv4() { AF_INET } else { AF_INET6 },
            protocol: IPPROTO_TCP,
            extensions: ExtensionFlags::empty(),
            states: StateFlags::all(),
            socket_id: SocketId {
                source_port: source.port(),
                destination_port: destination.port(),
                source_address: source.ip(),
                destination_address: destination.ip(),
                interface_id: ANY_INTERFACE,
                cookie: NO_COOKIE,
            },
        })?;
        match answer {
            NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(socket)) => {
                Ok(Some(Found {
                    user: socket.header.uid,
                    is_connected: socket.header.state != TCP_LISTEN && socket.header.inode != 0,
                }))
            }
            NetlinkPayload::Error(error) => match error.to_io() {
                error if error.kind() == io::ErrorKind::NotFound => Ok(None),
                error => Err(error),
            },
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    fn ask(request: InetRequest) -> io::Result<NetlinkPayload<SockDiagMessage>> {
        let mut message = NetlinkMessage::from(SockDiagMessage::InetRequest(request));
        message.header.flags = NLM_F_REQUEST;
        message.finalize();
        let mut bytes = vec![0; message.buffer_len()];
        message.serialize(&mut bytes);
        let kernel = Socket::new(NETLINK_SOCK_DIAG)?;
        kernel.set_non_blocking(true)?;
        // The kernel has queued its answer when this call returns.
        kernel.send(&bytes, 0)?;
        let answer = NetlinkMessage::deserialize(&kernel.recv_from_full()?.0);
        Ok(answer.map_err(io::Error::other)?.payload)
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
