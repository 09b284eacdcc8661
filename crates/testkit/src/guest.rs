//! Minimal boot files of a confidential guest, for tests of measurements and images.

/// Returns a TDX firmware image with four sections: a measured one, one whose data fills
/// only half of its memory range, one without data, and one whose memory is added after
/// launch.
pub fn firmware() -> Vec<u8> {
    const META: usize = 0x3000;
    let mut image: Vec<u8> = (0..0x4000)
        .map(|i| ((i * 7 + i / 256) % 251) as u8)
        .collect();
    let sections: [(u32, u32, u64, u64, u32, u32); 4] = [
        (0, 0x2000, 0xffc0_0000, 0x2000, 0, 1),
        (0x2000, 0x800, 0xffc8_4000, 0x1000, 1, 0),
        (0, 0, 0x81_0000, 0x2000, 3, 0),
        (0, 0, 0x80_9000, 0x1000, 2, 2),
    ];
    let count = sections.len() as u32;
    let mut metadata = b"TDVF".to_vec();
    for number in [16 + 32 * count, 1, count] {
        metadata.extend(number.to_le_bytes());
    }
    for (offset, length, address, memory, kind, attributes) in sections {
        metadata.extend([offset, length].map(u32::to_le_bytes).concat());
        metadata.extend([address, memory].map(u64::to_le_bytes).concat());
        metadata.extend([kind, attributes].map(u32::to_le_bytes).concat());
    }
    image[META..META + metadata.len()].copy_from_slice(&metadata);
    let entry = |content: &[u8], length: usize, name: &str| {
        let name = hex::decode(name).unwrap();
        [content, &(length as u16).to_le_bytes(), &name].concat()
    };
    let from_end = (image.len() - META) as u32;
    let table = [
        entry(
            &from_end.to_le_bytes(),
            22,
            "35657ae44a989847865e4685a7bf8ec2",
        ),
        entry(&[1, 2, 3, 4], 22, "33221100554477668899aabbccddeeff"),
        entry(&[], 18 + 44, "de82b596b21ff745baeaa366c55a082d"),
    ]
    .concat();
    let end = image.len() - 0x20;
    image[end - table.len()..end].copy_from_slice(&table);
    image
}

/// Returns an EFI program with unordered sections, an empty section and a trailing signature.
pub fn kernel() -> Vec<u8> {
    let mut file: Vec<u8> = (0..0x900)
        .map(|i| ((i * 5 + i / 256) % 249) as u8)
        .collect();
    let mut put = |at: usize, bytes: &[u8]| file[at..at + bytes.len()].copy_from_slice(bytes);
    let options = 0x98;
    put(0, b"MZ");
    put(0x3c, &0x80_u32.to_le_bytes());
    put(0x80, b"PE\0\0");
    put(0x86, &3_u16.to_le_bytes());
    put(0x94, &0xf0_u16.to_le_bytes());
    put(options, &0x20b_u16.to_le_bytes());
    put(options + 60, &0x200_u32.to_le_bytes());
    put(
        options + 144,
        &[0x800_u32, 0x100].map(u32::to_le_bytes).concat(),
    );
    for (index, section) in [[0x200_u32, 0x400], [0, 0], [0x200, 0x200]]
        .into_iter()
        .enumerate()
    {
        let at = options + 0xf0 + 40 * index + 16;
        put(at, &section.map(u32::to_le_bytes).concat());
    }
    file
}
