//! Prevents a store and a copy of it from running on one machine at the same time.
//!
//! Both would have the same node identity and receive each other's messages. The directory lock
//! does not cover copies, but copies share the original's store id. On Linux, a process therefore
//! binds an abstract Unix socket named after that id, which the kernel releases when the process
//! exits. Duplicates go undetected on other systems, and across machines or network namespaces.

use {super::frame::StoreId, std::io};

/// An exclusive claim on a store id, released on drop.
#[derive(Debug)]
pub(super) struct Claim {
    #[cfg(target_os = "linux")]
    _name: Option<std::os::unix::net::UnixDatagram>,
}

impl Claim {
    /// Claims the store id. Returns `None` if it is already claimed.
    #[cfg(target_os = "linux")]
    pub(super) fn stake(id: &StoreId) -> io::Result<Option<Self>> {
        use std::os::{
            linux::net::SocketAddrExt,
            unix::net::{SocketAddr, UnixDatagram},
        };
        let mut name = b"mosaik-store-".to_vec();
        name.extend(
            id.iter()
                .flat_map(|byte| format!("{byte:02x}").into_bytes()),
        );
        let name = SocketAddr::from_abstract_name(name)?;
        match UnixDatagram::bind_addr(&name) {
            Ok(name) => Ok(Some(Self { _name: Some(name) })),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(None),
            // A sandbox may forbid abstract sockets. Skip the check rather than fail to start.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::PermissionDenied | io::ErrorKind::Unsupported
                ) =>
            {
                Ok(Some(Self { _name: None }))
            }
            Err(error) => Err(error),
        }
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) fn stake(_id: &StoreId) -> io::Result<Option<Self>> {
        Ok(Some(Self {}))
    }
}
