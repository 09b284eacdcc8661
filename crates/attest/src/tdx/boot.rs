//! Predicts RTMR1 and RTMR2 for a guest started by direct kernel boot.
//!
//! The firmware measures the kernel's Authenticode hash, then the command line and the initramfs.
//! The exact events depend on the versions of QEMU and the firmware, so each supported combination
//! has a [`HostProfile`].

use {
    super::Measurement,
    crate::Refusal,
    ring::digest::{Context, SHA384},
};

/// Maximum kernel size in bytes.
pub const MAX_KERNEL: usize = 256 << 20;

/// A combination of QEMU and firmware versions whose boot events are known.
///
/// QEMU before 10.2 is not supported. It patches the kernel's header before measurement, with
/// values that depend on the sizes of memory and of the initramfs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HostProfile {
    /// QEMU 10.2 or newer, with OVMF 2025.02.
    Qemu10Ovmf2025,
    /// QEMU 10.2 or newer, with OVMF 2026.08.
    Qemu10Ovmf2026,
}

/// A guest's measurements at the time the firmware hands control to the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boot {
    /// The measurement of the kernel.
    pub rtmr1: Measurement,
    /// The measurement of the command line and the initramfs.
    pub rtmr2: Measurement,
}

/// Predicts RTMR1 and RTMR2 for a guest booted with this kernel, command line and initramfs.
pub fn predict_boot(
    kernel: &[u8],
    command_line: &str,
    initial_files: &[u8],
    profile: HostProfile,
) -> Result<Boot, Refusal> {
    let separator = [0; 4];
    let from_kernel = [
        program_digest(kernel)?,
        Measurement::of(b"Calling EFI Application from Boot Option"),
        Measurement::of(&separator),
        Measurement::of(b"Exit Boot Services Invocation"),
        Measurement::of(b"Exit Boot Services Returned with Success"),
    ];
    let options = match profile {
        HostProfile::Qemu10Ovmf2025 => format!("{command_line} initrd=initrd\0"),
        HostProfile::Qemu10Ovmf2026 => format!("initrd=initrd {command_line}\0"),
    };
    let options: Vec<u8> = options.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let loaded = [Measurement::of(&options), Measurement::of(initial_files)];
    let replay = |events: &[Measurement]| {
        let zeros = Measurement::new([0; 48]);
        events
            .iter()
            .fold(zeros, |register, event| register.extended(*event))
    };
    Ok(Boot {
        rtmr1: replay(&from_kernel),
        rtmr2: replay(&loaded),
    })
}

fn u32_at(file: &[u8], at: usize) -> Option<usize> {
    let piece = file.get(at..)?.first_chunk()?;
    Some(u32::from_le_bytes(*piece) as usize)
}

fn u16_at(file: &[u8], at: usize) -> Option<usize> {
    let piece = file.get(at..)?.first_chunk()?;
    Some(u16::from_le_bytes(*piece).into())
}

/// Computes the Authenticode hash of a PE image, which excludes the checksum and signatures
/// (Windows Authenticode Portable Executable Signature Format, "Calculating the PE Image Hash").
fn program_digest(file: &[u8]) -> Result<Measurement, Refusal> {
    let pieces = (file.len() <= MAX_KERNEL)
        .then(|| measured_pieces(file))
        .flatten();
    let pieces =
        pieces.ok_or_else(|| Refusal::Malformed("the kernel is not an EFI executable".into()))?;
    let mut hash = Context::new(&SHA384);
    for piece in pieces {
        hash.update(piece);
    }
    Ok(Measurement::from_hash(hash.finish()))
}

fn measured_pieces(file: &[u8]) -> Option<Vec<&[u8]>> {
    let header = u32_at(file, 0x3c)?;
    (file.get(..2)? == b"MZ" && file.get(header..)?.starts_with(b"PE\0\0")).then_some(())?;
    let section_count = u16_at(file, header + 6)?;
    let options = header + 24;
    let sections = options + u16_at(file, header + 20)?;
    let directories = match u16_at(file, options)? {
        0x10b => options + 96,
        0x20b => options + 112,
        _ => return None,
    };
    let (checksum, signatures) = (options + 64, directories + 4 * 8);
    let headers_end = u32_at(file, options + 60)?;
    let signature_bytes = u32_at(file, signatures + 4)?;
    if signature_bytes > 0 {
        let start = u32_at(file, signatures)?;
        file.get(start..start.checked_add(signature_bytes)?)?;
    }
    let mut pieces = vec![
        file.get(..checksum)?,
        file.get(checksum + 4..signatures)?,
        file.get(signatures + 8..headers_end)?,
    ];
    let section = |index: usize| {
        let at = sections + 40 * index;
        Some((u32_at(file, at + 20)?, u32_at(file, at + 16)?))
    };
    let mut found = (0..section_count)
        .map(section)
        .collect::<Option<Vec<_>>>()?;
    found.retain(|(_, length)| *length > 0);
    found.sort_unstable();
    let mut measured = headers_end;
    for (start, length) in found {
        pieces.push(file.get(start..start.checked_add(length)?)?);
        measured = measured.checked_add(length)?;
    }
    // Include any data between the last section and the trailing signatures.
    let end = file.len().checked_sub(signature_bytes)?;
    if measured < end {
        pieces.push(file.get(measured..end)?);
    }
    Some(pieces)
}
