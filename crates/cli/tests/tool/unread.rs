//! Tests that servers go on when nobody reads their standard output and standard error.

use {
    crate::{map::Shell, tool::Place},
    std::{
        fs::File,
        io::{self, PipeReader, PipeWriter, Write},
        os::fd::OwnedFd,
    },
    testkit::{ChildGuard, seconds},
};

fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = io::pipe().expect("a pipe");
    rustix::io::ioctl_fionbio(&writer, true).expect("a pipe");
    while writer.write(&[0; 4_096]).is_ok() {}
    rustix::io::ioctl_fionbio(&writer, false).expect("a pipe");
    (reader, writer)
}

fn servers_go_on(output: &OwnedFd) {
    let shell = Shell(Place::new());
    let lines = [
        "beacon -n shop",
        "dashboard --listen 127.0.0.1:0",
        #[cfg(feature = "relay")]
        "relay --listen 127.0.0.1:0",
        "queue keep -n shop jobs",
        "serve -n shop echo -- cat",
    ];
    let mut servers = lines.map(|line| {
        let output = || output.try_clone().expect("a descriptor");
        ChildGuard::spawn(shell.command(line).stdout(output()).stderr(output()))
    });
    shell.output("queue push -n shop jobs a");
    assert_eq!(shell.output("call -n shop echo hello"), ["hello"]);
    for (server, line) in servers.iter_mut().zip(lines) {
        assert_eq!(server.try_wait().expect("a child"), None, "{line}");
        server.signal("TERM");
    }
    for (server, line) in servers.iter_mut().zip(lines) {
        let status = server.wait_timeout(seconds(30));
        assert_eq!(status.and_then(|it| it.code()), Some(0), "{line}");
    }
}

#[test]
fn servers_go_on_with_a_closed_pipe() {
    let (_, writer) = io::pipe().expect("a pipe");
    servers_go_on(&writer.into());
}

#[test]
fn servers_go_on_with_a_full_pipe() {
    let (_unread, writer) = full_pipe();
    servers_go_on(&writer.into());
}

#[test]
fn servers_go_on_with_a_full_disk() {
    let full = File::options().write(true).open("/dev/full");
    servers_go_on(&full.expect("a device").into());
}
