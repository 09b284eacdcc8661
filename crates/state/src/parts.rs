//! Streams a saved state as parts, each after its length as a little-endian `u64`.

use {
    serde::{Serialize, de::DeserializeOwned},
    std::io::{self, Read, Write},
};

pub(crate) fn malformed(why: impl Into<Box<dyn core::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

pub fn write(out: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
    out.write_all(&(bytes.len() as u64).to_le_bytes())?;
    out.write_all(bytes)
}

pub fn write_value(out: &mut dyn Write, value: &impl Serialize) -> io::Result<()> {
    write(out, &postcard::to_allocvec(value).map_err(malformed)?)
}

pub fn read(from: &mut dyn Read) -> io::Result<Vec<u8>> {
    let (mut len, mut bytes) = ([0; 8], Vec::new());
    from.read_exact(&mut len)?;
    let len = u64::from_le_bytes(len);
    if from.take(len).read_to_end(&mut bytes)? as u64 != len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}

pub fn read_value<T: DeserializeOwned>(from: &mut dyn Read) -> io::Result<T> {
    postcard::from_bytes(&read(from)?).map_err(malformed)
}
