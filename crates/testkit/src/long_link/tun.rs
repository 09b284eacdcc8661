//! Creates a tun device in a network namespace, for use by this process.

use {
    crate::{ChildGuard, Namespace},
    rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open},
    std::{
        fs::File,
        io::{self, BufRead, BufReader},
        net::Ipv4Addr,
        os::fd::AsRawFd,
        process::Stdio,
    },
};

pub(super) const MTU: usize = 1_500;

const NAME: &str = "long0";

/// The kernel drops packets beyond this many unread ones. It is the most that recent kernels
/// accept, and holds 49 MB.
const QUEUE_PACKETS: usize = 32_767;

/// Creates a device with `address` and the default route. It exists until the file is closed.
pub(super) fn create(namespace: &Namespace, address: Ipv4Addr) -> Result<File, String> {
    let device = open_in(namespace)
        .and_then(|device| attach(&device).map(|()| device))
        .map_err(|error| format!("failed to create a tun device: {error}"))?;
    let commands = format!(
        "link set lo up\n\
         addr add {address}/24 dev {NAME}\n\
         link set {NAME} mtu {MTU} txqueuelen {QUEUE_PACKETS} up\n\
         route add default dev {NAME}\n"
    );
    namespace.ip(&commands)?;
    Ok(device)
}

/// Opens `/dev/net/tun` through a child process.
///
/// A device belongs to the namespace in which its file was opened, and a process with several
/// threads cannot enter a user namespace.
fn open_in(namespace: &Namespace) -> io::Result<File> {
    let mut command = namespace.enter();
    command
        .args([
            "sh",
            "-c",
            "exec 2>&1; exec 3<>/dev/net/tun; echo open; read _",
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = ChildGuard(command.spawn()?);
    let mut line = String::new();
    BufReader::new(child.stdout.take().expect("it is piped")).read_line(&mut line)?;
    if line != "open\n" {
        return Err(io::Error::other(format!("{command:?}: {}", line.trim())));
    }
    let process = pidfd_open(Pid::from_child(&child), PidfdFlags::empty())?;
    let device = pidfd_getfd(process, 3, PidfdGetfdFlags::empty())?;
    rustix::io::ioctl_fionbio(&device, true)?;
    Ok(device.into())
}

/// Creates the device, which exchanges bare IP packets with `file`.
fn attach(file: &File) -> io::Result<()> {
    // A `struct ifreq`: the name, padded with zeros, and then the flags.
    let mut request = [0_u8; size_of::<libc::ifreq>()];
    let flags = (libc::IFF_TUN | libc::IFF_NO_PI) as u16;
    request[..NAME.len()].copy_from_slice(NAME.as_bytes());
    request[libc::IFNAMSIZ..][..2].copy_from_slice(&flags.to_ne_bytes());
    // SAFETY: `file` is open, and `TUNSETIFF` only copies one `ifreq` from and to its argument,
    // which has that size and outlives the call.
    #[allow(unsafe_code)]
    let status = unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) };
    if status < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}
