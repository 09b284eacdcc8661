//! Predicts MRTD from a firmware image.
//!
//! A table near the end of the image points to metadata listing the sections that the host loads
//! before the guest starts (TDX Virtual Firmware Design Guide, section 11).

use {
    super::Measurement,
    crate::Refusal,
    ring::digest::{Context, SHA384},
};

/// Maximum firmware size in bytes, well above the 2 to 4 MiB of real images.
pub const MAX_FIRMWARE: usize = 64 << 20;
/// Maximum total memory size of the firmware's sections, in bytes.
const MAX_MEMORY: u64 = 256 << 20;
const MAX_SECTIONS: usize = 64;

const PAGE: u64 = 4096;
const CHUNK: usize = 256;

/// GUID that ends the firmware's table of entries: 96b582de-1fb2-45f7-baea-a366c55a082d.
const TABLE: [u8; 16] = [
    0xde, 0x82, 0xb5, 0x96, 0xb2, 0x1f, 0xf7, 0x45, 0xba, 0xea, 0xa3, 0x66, 0xc5, 0x5a, 0x08, 0x2d,
];
/// GUID of the entry that points to the metadata: e47a6535-984a-4798-865e-4685a7bf8ec2.
const METADATA: [u8; 16] = [
    0x35, 0x65, 0x7a, 0xe4, 0x4a, 0x98, 0x98, 0x47, 0x86, 0x5e, 0x46, 0x85, 0xa7, 0xbf, 0x8e, 0xc2,
];
/// Bytes between the end of the firmware's table of GUID-tagged entries and the end of the image.
const TABLE_END: usize = 0x20;

/// Section attribute: the content is measured as well as the page addresses.
const EXTENDS: u32 = 1;
/// Section attribute: the pages are added after launch and are not measured.
const ADDED_LATER: u32 = 2;

/// The order in which the host adds and measures firmware pages, which affects MRTD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageOrder {
    /// Each page is added and measured before the next. Used by Linux 6.16 and newer.
    OnePass,
    /// All pages of a section are added, then measured. Used by the early QEMU 8 patches.
    TwoPasses,
}

struct Section<'a> {
    data: &'a [u8],
    address: u64,
    pages: u64,
    attributes: u32,
}

fn malformed(what: &str) -> Refusal {
    Refusal::Malformed(format!("firmware: {what}"))
}

fn number(bytes: &[u8], at: usize) -> Option<u32> {
    let piece = bytes.get(at..)?.first_chunk()?;
    Some(u32::from_le_bytes(*piece))
}

fn long_number(bytes: &[u8], at: usize) -> Option<u64> {
    let piece = bytes.get(at..)?.first_chunk()?;
    Some(u64::from_le_bytes(*piece))
}

/// Predicts the MRTD of a guest launched with `firmware`.
pub fn predict_mrtd(firmware: &[u8], order: PageOrder) -> Result<Measurement, Refusal> {
    if firmware.len() > MAX_FIRMWARE {
        return Err(malformed("the image is too large"));
    }
    let metadata = find_metadata(firmware)
        .ok_or_else(|| malformed("not built for TDX (no TDX metadata found)"))?;
    let mut hash = Context::new(&SHA384);
    for section in read_sections(firmware, metadata)? {
        section.measure(&mut hash, order);
    }
    Ok(Measurement::from_hash(hash.finish()))
}

/// Returns the offset of the TDX metadata in the image.
fn find_metadata(firmware: &[u8]) -> Option<usize> {
    let mut end = firmware.len().checked_sub(TABLE_END)?;
    // Entries are read backwards: GUID, then length, then content.
    let entry = |end: usize| {
        let name = firmware.get(end.checked_sub(16)?..end)?;
        let length = firmware.get(end.checked_sub(18)?..end - 16)?;
        let length = usize::from(u16::from_le_bytes([length[0], length[1]]));
        Some((name, length))
    };
    let (name, length) = entry(end)?;
    if name != TABLE {
        return None;
    }
    let start = end.checked_sub(length)?;
    end -= 18;
    while end > start {
        let (name, length) = entry(end)?;
        if name == METADATA {
            let from_end = number(firmware, end.checked_sub(22)?)?;
            return firmware.len().checked_sub(from_end as usize);
        }
        end = end.checked_sub(length.max(18))?;
    }
    None
}

fn read_sections(firmware: &[u8], metadata: usize) -> Result<Vec<Section<'_>>, Refusal> {
    let metadata = firmware.get(metadata..).unwrap_or_default();
    let count = number(metadata, 12).unwrap_or_default() as usize;
    if !metadata.starts_with(b"TDVF") || number(metadata, 8) != Some(1) || count > MAX_SECTIONS {
        return Err(malformed("unsupported metadata format"));
    }
    let sections = (0..count).map(|index| read_section(firmware, metadata, 16 + 32 * index));
    let sections: Option<Vec<_>> = sections.collect();
    let sections = sections.ok_or_else(|| malformed("invalid section in the metadata"))?;
    let pages = sections.iter().map(|section| section.pages);
    if pages.fold(0, u64::saturating_add) > MAX_MEMORY / PAGE {
        return Err(malformed("its sections cover too much memory"));
    }
    Ok(sections)
}

fn read_section<'a>(firmware: &'a [u8], metadata: &[u8], at: usize) -> Option<Section<'a>> {
    let offset = number(metadata, at)? as usize;
    let length = number(metadata, at + 4)? as usize;
    let address = long_number(metadata, at + 8)?;
    let memory = long_number(metadata, at + 16)?;
    let attributes = number(metadata, at + 28)?;
    let is_aligned = address % PAGE == 0 && memory % PAGE == 0;
    let fits = length as u64 <= memory && address.checked_add(memory).is_some();
    (is_aligned && fits).then_some(())?;
    Some(Section {
        data: firmware.get(offset..offset.checked_add(length)?)?,
        address,
        pages: memory / PAGE,
        attributes,
    })
}

impl Section<'_> {
    fn measure(&self, hash: &mut Context, order: PageOrder) {
        if self.attributes & ADDED_LATER != 0 {
            return;
        }
        let extends = self.attributes & EXTENDS != 0;
        for page in 0..self.pages {
            note(hash, b"MEM.PAGE.ADD", self.address + page * PAGE);
            if extends && order == PageOrder::OnePass {
                self.extend(hash, page);
            }
        }
        if extends && order == PageOrder::TwoPasses {
            (0..self.pages).for_each(|page| self.extend(hash, page));
        }
    }

    /// Measures the content of a page, padded with zeros beyond the section's data.
    fn extend(&self, hash: &mut Context, page: u64) {
        for offset in (page * PAGE..(page + 1) * PAGE).step_by(CHUNK) {
            note(hash, b"MR.EXTEND", self.address + offset);
            let mut chunk = [0; CHUNK];
            let there = self.data.get(offset as usize..).unwrap_or_default();
            let length = there.len().min(CHUNK);
            chunk[..length].copy_from_slice(&there[..length]);
            hash.update(&chunk);
        }
    }
}

/// Hashes an operation's name and address in the same way as the TDX module.
fn note(hash: &mut Context, operation: &[u8], address: u64) {
    let mut block = [0; 128];
    block[..operation.len()].copy_from_slice(operation);
    block[16..24].copy_from_slice(&address.to_le_bytes());
    hash.update(&block);
}
