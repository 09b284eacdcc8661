//! Pins the names of the serializable public types.
//!
//! Default ids of streams and functions hash `type_name`, which includes private modules. Moving or
//! renaming one of these types would keep a program from meeting its earlier builds.

#[track_caller]
fn pin<T>(released: &str) {
    assert_eq!(std::any::type_name::<T>(), released);
}

#[test]
fn serializable_types_keep_their_names() {
    pin::<mosaik_protocol::catalog::Gossip>("mosaik_protocol::catalog::message::Gossip");
    pin::<mosaik_protocol::catalog::Message>("mosaik_protocol::catalog::message::Message");
    pin::<mosaik_protocol::catalog::Carried>("mosaik_protocol::catalog::message::Carried");
    pin::<mosaik_protocol::catalog::Dated>("mosaik_protocol::catalog::message::Dated");
    pin::<mosaik_protocol::catalog::Item>("mosaik_protocol::catalog::message::Item");
    pin::<mosaik_protocol::catalog::Request>("mosaik_protocol::catalog::message::Request");
    pin::<mosaik_protocol::catalog::Range>("mosaik_protocol::catalog::message::Range");
    pin::<mosaik_protocol::catalog::RangeContent>(
        "mosaik_protocol::catalog::message::RangeContent",
    );
    pin::<mosaik_protocol::catalog::AgeWindow>("mosaik_protocol::catalog::message::AgeWindow");
    pin::<mosaik_protocol::catalog::CompactAnnouncement>(
        "mosaik_protocol::catalog::message::CompactAnnouncement",
    );
    pin::<mosaik_protocol::catalog::NodeKey>("mosaik_protocol::catalog::types::NodeKey");
    pin::<mosaik_protocol::catalog::Signature>("mosaik_protocol::catalog::types::Signature");
    pin::<mosaik_protocol::catalog::Version>("mosaik_protocol::catalog::types::Version");
    pin::<mosaik_protocol::catalog::Topic>("mosaik_protocol::catalog::types::Topic");
    pin::<mosaik_protocol::catalog::Announcement>("mosaik_protocol::catalog::types::Announcement");
    pin::<mosaik_protocol::catalog::Farewell>("mosaik_protocol::catalog::types::Farewell");
    pin::<mosaik_protocol::catalog::Suspicion>("mosaik_protocol::catalog::types::Suspicion");
    pin::<mosaik_protocol::subscription::Criteria>(
        "mosaik_protocol::subscription::criteria::Criteria",
    );
    pin::<mosaik_protocol::subscription::Literal>(
        "mosaik_protocol::subscription::literal::Literal",
    );
}

// `mosaik-primitives` has no integration tests of its own.
#[test]
fn primitive_types_keep_their_names() {
    pin::<mosaik_primitives::datum::Encoded<u8>>("mosaik_primitives::datum::Encoded<u8>");
    pin::<mosaik_primitives::Digest>("mosaik_primitives::digest::Digest");
    pin::<mosaik_primitives::dynamic::Value>("mosaik_primitives::dynamic::Value");
    pin::<mosaik_primitives::shape::Shape>("mosaik_primitives::shape::Shape");
    pin::<mosaik_primitives::shape::Node>("mosaik_primitives::shape::node::Node");
    pin::<mosaik_primitives::shape::Number>("mosaik_primitives::shape::node::Number");
    pin::<mosaik_primitives::shape::Record>("mosaik_primitives::shape::node::Record");
    pin::<mosaik_primitives::shape::Field>("mosaik_primitives::shape::node::Field");
    pin::<mosaik_primitives::shape::Variant>("mosaik_primitives::shape::node::Variant");
    pin::<mosaik_primitives::time::Instant>("mosaik_primitives::time::Instant");
    pin::<mosaik_primitives::time::UnixMillis>("mosaik_primitives::time::UnixMillis");
}
