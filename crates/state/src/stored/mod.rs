//! Sentinel values, which carry later features in stored formats that had no room for them.
//!
//! They are in logs, snapshots and ids, so their bytes must not change.

mod cluster;
mod topics;

pub use topics::{is_delayed_items, is_no_group};
pub(crate) use {
    cluster::{RAISED, UPGRADED},
    topics::{DELAYED_ITEMS, NO_GROUP, NO_ORIGIN, TIMED_IDS, is_loss},
};

/// Starts the record of a queue's schedule. No key is long enough to start a job's record like this.
pub(crate) const SCHEDULE_MARK: [u8; 5] = [0xff, 0xff, 0xff, 0xff, 0x0f];

#[test]
fn sentinels_are_pinned() {
    use {
        crate::{
            cluster::grants::{Amount, Change},
            topics::{Operation, Rules},
        },
        mosaik_primitives::Digest,
    };

    assert_eq!(UPGRADED, [0xff_u8; 10]);
    assert_eq!(RAISED, [0xfe_u8; 10]);
    assert_eq!(TIMED_IDS, [0xff_u8; 10]);
    assert!(is_no_group(" ") && crate::topics::check_name(" ").is_err());
    assert_eq!(NO_ORIGIN, [1, 0xff]);
    assert_eq!(SCHEDULE_MARK, [0xff, 0xff, 0xff, 0xff, 0x0f]);
    assert!(is_delayed_items("") && !is_delayed_items("group"));
    assert_eq!(
        Change::confirmation(),
        Change::Limit("0".repeat(64), Amount::UNLIMITED)
    );
    let marked = Rules::for_workers(&Digest::from_bytes([b'x'; 32]));
    assert_eq!(marked.as_bytes(), b"xxxxxxxxxxxxxxxxxxxxxxxx\0worker\0");
    let loss = Operation::loss(vec![(1, 2)]);
    assert!(loss.is_accept_loss());
    assert!(
        matches!(loss, Operation::Buried(group, files) if group.is_empty() && files == [(1, 2)])
    );
}
