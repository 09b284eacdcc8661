//! Compression and decompression. Formats are detected by their magic bytes.

use {
    super::Error,
    std::io::{Read, Write},
};

/// Decompresses gzip, xz or zstd data. Returns any other input unchanged.
pub(crate) fn unpack(name: &str, bytes: Vec<u8>) -> Result<Vec<u8>, Error> {
    let mut content = Vec::new();
    match bytes[..] {
        [0x1f, 0x8b, ..] => {
            let mut reader = flate2::read::MultiGzDecoder::new(&bytes[..]);
            reader
                .read_to_end(&mut content)
                .map_err(Error::archive(name))?;
        }
        [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => {
            let unpacked = lzma_rs::xz_decompress(&mut &bytes[..], &mut content);
            unpacked.map_err(|why| Error::archive(name)(format!("{why:?}")))?;
        }
        [0x28, 0xb5, 0x2f, 0xfd, ..] => {
            let mut left = &bytes[..];
            while !left.is_empty() {
                let reader = ruzstd::decoding::StreamingDecoder::new(&mut left);
                let mut reader = reader.map_err(Error::archive(name))?;
                reader
                    .read_to_end(&mut content)
                    .map_err(Error::archive(name))?;
            }
        }
        _ => return Ok(bytes),
    }
    Ok(content)
}

/// Compresses with gzip, which every kernel can read. The header has no file name or timestamp, so
/// the output is reproducible.
pub(crate) fn pack(bytes: &[u8]) -> Vec<u8> {
    let mut writer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    let written = writer.write_all(bytes).and_then(|()| writer.finish());
    written.expect("writing to a Vec cannot fail")
}
