//! Entry points for fuzzing the decoders of stored data. Built only with `--cfg fuzzing`.
//!
//! Each function accepts any bytes, must not panic, and returns whether the bytes were valid.

use {
    super::{
        frame::{FrameBuilder, StoreId, decode_batches, find_all},
        record::{
            Garbage, NODE_KEY, ORIGIN_KEY, Space, decode_chunk, decode_entry, decode_garbage,
            decode_group, decode_node, decode_origin, encode_garbage, encode_group, encode_node,
            encode_origin, garbage_key, group_key, reseal,
        },
    },
    crate::tables,
    bytes::Bytes,
    mosaik_protocol::store::GroupId,
};

const STORE: StoreId = [7; 16];

/// Decodes the bytes as a journal file, and as the content of one of its frames.
pub fn journal(bytes: &[u8]) -> bool {
    let found = find_all(&STORE, bytes);
    let whole = found.iter().all(|frame| frame.end > frame.offset);
    assert!(whole, "the scan must advance past each frame");
    let Ok(batches) = decode_batches(bytes) else {
        return !found.is_empty();
    };
    let mut frame = FrameBuilder::new();
    for batch in &batches {
        frame.push(batch);
    }
    let file = frame.finish(&STORE, 1).collect::<Vec<_>>().concat();
    let [found] = find_all(&STORE, &file)[..] else {
        panic!("one frame was written")
    };
    assert_eq!(decode_batches(found.body).as_ref(), Ok(&batches));
    true
}

/// Decodes the bytes as the name of a table's file, and as the list of such files after its mark.
fn list(bytes: &[u8]) -> bool {
    if let Ok(name) = str::from_utf8(bytes)
        && let Some((id, checksum)) = tables::parse_name(name)
    {
        assert_eq!(tables::file_name(id, checksum), name);
    }
    let empty = tables::encode_list(&[]).expect("the list is short");
    let mark = &empty[..empty.len() - size_of::<u32>()];
    let mut chunks = [mark].into_iter().chain(bytes.chunks(7));
    let next = || Ok(chunks.next().map(Bytes::copy_from_slice));
    let Ok((ids, _)) = tables::read_list(next, drop) else {
        return false;
    };
    let again = tables::encode_list(&ids).expect("the list was read");
    assert!(bytes.starts_with(&again[mark.len()..]));
    true
}

/// Decodes the bytes as a record, whose type is selected by the first byte. For most types a valid
/// checksum is added, so that arbitrary input reaches the decoder.
pub fn record(bytes: &[u8]) -> bool {
    let Some((kind, body)) = bytes.split_first() else {
        return false;
    };
    let (group, space) = (GroupId::from_bytes([1; 32]), Space(3));
    let mut out = Vec::new();
    match kind % 7 {
        0 => {
            let value = reseal(NODE_KEY, body);
            let Ok((format, node)) = decode_node(&value) else {
                return false;
            };
            if let Some(node) = node {
                assert_eq!(
                    decode_node(encode_node(node, &mut out)),
                    Ok((format, Some(node)))
                );
            }
        }
        1 => {
            let value = reseal(&group_key(&group), body);
            let Ok(record) = decode_group(&group, &value) else {
                return false;
            };
            let again = decode_group(&group, encode_group(&group, &record, &mut out));
            assert_eq!(again, Ok(record));
        }
        2 => {
            let key = garbage_key(space);
            let Ok(garbage) = decode_garbage(&key, &reseal(&key, body)) else {
                return false;
            };
            let Garbage { space: of, .. } = garbage;
            assert_eq!(of, space, "the space must match the key");
            let again = decode_garbage(&key, encode_garbage(garbage, &mut out));
            assert_eq!(again, Ok(garbage));
        }
        4 => {
            let Ok(origin) = decode_origin(&reseal(ORIGIN_KEY, body)) else {
                return false;
            };
            assert_eq!(decode_origin(encode_origin(origin, &mut out)), Ok(origin));
        }
        6 => return list(body),
        // Unlike the cases above, these add no valid checksum, so they fuzz the checksum check.
        3 => return decode_entry((3, 1), body).is_ok() | decode_chunk((3, 1), body).is_ok(),
        _ => return decode_node(body).is_ok() | decode_group(&group, body).is_ok(),
    }
    true
}
