//! Writes the initramfs as a cpio archive in the "newc" format (Linux,
//! Documentation/driver-api/early-userspace/buffer-format.rst).

use super::{
    Error,
    files::{Files, Node},
};

const DIRECTORY: u32 = 0o040_000;
const FILE: u32 = 0o100_000;
const LINK: u32 = 0o120_000;
const DEVICE: u32 = 0o020_000;
/// Name of the entry that marks the end of the archive.
const END: &str = "TRAILER!!!";

/// Serializes `files` into a reproducible archive.
pub(crate) fn write(files: &Files) -> Result<Vec<u8>, Error> {
    let mut out = Vec::new();
    for (number, (path, entry)) in (1..).zip(files.iter()) {
        let (kind, content, device) = match &entry.node {
            Node::Directory => (DIRECTORY, &[][..], (0, 0)),
            Node::File(content) => (FILE, content.as_slice(), (0, 0)),
            Node::Link(target) => (LINK, target.as_bytes(), (0, 0)),
            Node::Device(major, minor) => (DEVICE, &[][..], (*major, *minor)),
        };
        put(&mut out, number, kind | entry.mode, path, content, device)?;
    }
    put(&mut out, 0, 0, END, &[], (0, 0))?;
    Ok(out)
}

fn put(
    out: &mut Vec<u8>,
    number: u32,
    mode: u32,
    path: &str,
    content: &[u8],
    device: (u32, u32),
) -> Result<(), Error> {
    let length = u32::try_from(content.len());
    let length = length.map_err(|_| Error::archive(path)("the file is 4 GiB or larger"))?;
    let (owner, group, links, time) = (0, 0, 1, 0);
    let (on_major, on_minor, checksum) = (0, 0, 0);
    let fields = [
        number,
        mode,
        owner,
        group,
        links,
        time,
        length,
        on_major,
        on_minor,
        device.0,
        device.1,
        path.len() as u32 + 1,
        checksum,
    ];
    out.extend_from_slice(b"070701");
    for field in fields {
        out.extend_from_slice(format!("{field:08x}").as_bytes());
    }
    out.extend_from_slice(path.as_bytes());
    out.push(0);
    align(out);
    out.extend_from_slice(content);
    align(out);
    Ok(())
}

fn align(out: &mut Vec<u8>) {
    out.resize(out.len().next_multiple_of(4), 0);
}
