//! The scripts that start an image.

use super::{Error, guest::quoted};

/// The kernel's command line, which is measured into RTMR2.
pub(crate) const COMMAND_LINE: &str = "console=ttyS0 ip=dhcp";

/// The launch script's default virtual machine settings. They do not affect MRTD, RTMR1 or RTMR2.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) cpus: usize,
    pub(crate) memory: String,
    pub(crate) ssh_port: Option<u16>,
    pub(crate) has_disk: bool,
}

impl Default for Machine {
    fn default() -> Self {
        Self {
            cpus: 4,
            memory: "4G".to_owned(),
            ssh_port: None,
            has_disk: false,
        }
    }
}

/// Generates the launch script, which expects the image files in its own directory.
pub(crate) fn script(name: &str, machine: &Machine) -> Result<String, Error> {
    let memory = machine.memory.trim();
    let (digits, unit) = memory.split_at(memory.trim_end_matches(char::is_alphabetic).len());
    let is_size = digits.parse::<u64>().is_ok_and(|size| size > 0)
        && ["", "M", "G", "T"].contains(&unit.to_ascii_uppercase().as_str());
    if !is_size {
        return Err(Error::Setting {
            name: "with_default_memory_size",
            value: machine.memory.clone(),
            expected: "a size as QEMU reads it: 512M, 4G",
        });
    }
    let port = machine.ssh_port.map(|port| port.to_string());
    Ok(include_str!("launch.sh")
        .replace("@NAME@", &quoted(name))
        .replace("@CPUS@", &machine.cpus.max(1).to_string())
        .replace("@MEMORY@", memory)
        .replace("@SSH@", &port.unwrap_or_default())
        .replace("@HAS_DISK@", &machine.has_disk.to_string())
        .replace("@COMMAND_LINE@", COMMAND_LINE))
}

/// Generates a self-extracting launch script that contains `files`.
pub(crate) fn bundle(name: &str, files: &[(String, Vec<u8>)]) -> Vec<u8> {
    let script = include_str!("bundle.sh").replace("@NAME@", &quoted(name));
    // The archive is appended to the script, so its offset depends on the script's length. Pad
    // the number to the width of `@OFFSET@`, so that substituting it keeps that length.
    let offset = format!("{:<8}", script.len() + 1);
    let script = script.replace("@OFFSET@", &offset);
    let mut archive = tar::Builder::new(script.into_bytes());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        let written = archive.append_data(&mut header, name, &content[..]);
        written.expect("writing to a Vec cannot fail");
    }
    archive.into_inner().expect("writing to a Vec cannot fail")
}
