//! Pins the names of the serializable public types.
//!
//! Default ids of streams and functions hash the names of types, which include private modules. A
//! changed name would keep a program from meeting its earlier builds, so a type that moves needs a row
//! in the table of `stable_type_name`.

#[track_caller]
fn pin<T>(released: &str) {
    assert_eq!(mosaik::primitives::stable_type_name::<T>(), released);
}

#[test]
fn serializable_types_keep_their_names() {
    pin::<mosaik::collections::Token>("mosaik::collections::token::Token");
    pin::<mosaik::credentials::Holder>("mosaik::credentials::certificate::Holder");
    pin::<mosaik::keepers::Grant>("mosaik_state::cluster::grants::Grant");
    pin::<mosaik::keepers::Right>("mosaik_state::cluster::grants::Right");
    pin::<mosaik::keepers::Grants>("mosaik::keepers::admin::grants::Grants");
    pin::<mosaik::keepers::Limit>("mosaik::keepers::admin::grants::Limit");
    pin::<mosaik::deployments::Successor>("mosaik::deployments::successor::Successor");
    pin::<mosaik::discovery::Config>("mosaik::discovery::config::Config");
    pin::<mosaik::functions::handler::ClaimedCall>("mosaik::functions::handler::keys::ClaimedCall");
    pin::<mosaik::functions::TraceContext>("mosaik::functions::trace::TraceContext");
    pin::<mosaik::groups::MergePolicy>("mosaik::groups::consensus::MergePolicy");
    pin::<mosaik::groups::PanicPolicy>("mosaik::groups::consensus::PanicPolicy");
    pin::<mosaik::groups::ConsensusConfig>("mosaik::groups::consensus::ConsensusConfig");
    pin::<mosaik::groups::Cursor>("mosaik::groups::cursor::Cursor");
    pin::<mosaik::groups::Index>("mosaik::groups::index::Index");
    pin::<mosaik::groups::Term>("mosaik::groups::index::Term");
    pin::<mosaik::groups::GroupKey>("mosaik::groups::key::GroupKey");
    pin::<mosaik::groups::QueryResultAt<mosaik::groups::NoOp>>(
        "mosaik::groups::query::QueryResultAt<mosaik::groups::machine::NoOp>",
    );
    pin::<mosaik::groups::LogReplaySyncMessage<u8>>(
        "mosaik::groups::sync::replay::message::LogReplaySyncMessage<u8>",
    );
    pin::<mosaik::keepers::Object>("mosaik::keepers::admin::object::Object");
    pin::<mosaik::keepers::ObjectState>("mosaik::keepers::admin::object::ObjectState");
    pin::<mosaik::keepers::Erasure>("mosaik::keepers::admin::object::Erasure");
    pin::<mosaik::keepers::Error>("mosaik::keepers::admin::object::Error");
    pin::<mosaik::network::control::BackUp>("mosaik::network::control::backup::BackUp");
    pin::<mosaik::network::control::Kept>("mosaik::network::control::kept::Kept");
    pin::<mosaik::network::control::NodeOverview>(
        "mosaik::network::control::overview::NodeOverview",
    );
    pin::<mosaik::network::control::GroupOverview>(
        "mosaik::network::control::overview::GroupOverview",
    );
    pin::<mosaik::network::control::StallOverview>(
        "mosaik::network::control::overview::StallOverview",
    );
    pin::<mosaik::network::control::MemberOverview>(
        "mosaik::network::control::overview::MemberOverview",
    );
    pin::<mosaik::network::control::OtherSettings>(
        "mosaik::network::control::settings::OtherSettings",
    );
    pin::<mosaik::network::control::KeepersOverview>(
        "mosaik::network::keepers::operator::KeepersOverview",
    );
    pin::<mosaik::network::control::KeeperNode>("mosaik::network::keepers::operator::KeeperNode");
    pin::<mosaik::network::control::KeptGroup>("mosaik::network::keepers::operator::KeptGroup");
    pin::<mosaik::discovery::PeerEntry>("mosaik::discovery::entry::PeerEntry");
    pin::<mosaik::discovery::SignedPeerEntry>("mosaik::discovery::signed::SignedPeerEntry");
    pin::<mosaik::tickets::Ticket>("mosaik::tickets::ticket::Ticket");
    pin::<mosaik::discovery::PeerEntryVersion>("mosaik::discovery::version::PeerEntryVersion");
    pin::<mosaik::tickets::Expiration>("mosaik::tickets::expiration::Expiration");
    pin::<mosaik::topics::DeadLetter>("mosaik::topics::client::item::DeadLetter");
    pin::<mosaik::topics::WhenFull>("mosaik::topics::config::WhenFull");
    pin::<mosaik::topics::Error>("mosaik::topics::error::Error");
    pin::<mosaik::inspect::Report>("mosaik::util::inspection::report::Report");
    pin::<mosaik::inspect::Subject>("mosaik::util::inspection::report::Subject");
    pin::<mosaik::inspect::Problem>("mosaik::util::inspection::report::Problem");
    pin::<mosaik::inspect::PeerReport>("mosaik::util::inspection::report::PeerReport");
    pin::<mosaik::inspect::ProducerReport>("mosaik::util::inspection::report::ProducerReport");
    pin::<mosaik::inspect::ConsumerReport>("mosaik::util::inspection::report::ConsumerReport");
    pin::<mosaik::inspect::FlowReport>("mosaik::util::inspection::report::FlowReport");
    pin::<mosaik::inspect::HandlerReport>("mosaik::util::inspection::report::HandlerReport");
    pin::<mosaik::inspect::CallerReport>("mosaik::util::inspection::report::CallerReport");
    pin::<mosaik::inspect::GroupReport>("mosaik::util::inspection::report::GroupReport");
    pin::<mosaik::inspect::TopicReport>("mosaik::util::inspection::report::TopicReport");
    pin::<mosaik::inspect::ConsumerGroupReport>(
        "mosaik::util::inspection::report::ConsumerGroupReport",
    );
    pin::<mosaik::inspect::QueueReport>("mosaik::util::inspection::report::QueueReport");
    pin::<mosaik::inspect::LocksReport>("mosaik::util::inspection::report::LocksReport");
    pin::<mosaik::inspect::MemberReport>("mosaik::util::inspection::report::MemberReport");
    pin::<mosaik::inspect::TicketReport>("mosaik::util::inspection::report::TicketReport");
    pin::<mosaik::inspect::RefusalReport>("mosaik::util::inspection::report::RefusalReport");
    pin::<mosaik::keepers::Plan>("mosaik::util::inspection::plan::Plan");
    pin::<mosaik::keepers::FeatureLevel>("mosaik::network::keepers::server::level::FeatureLevel");
    pin::<mosaik::gateway::QueueLease>("mosaik::collections::claims::detached::QueueLease");
    pin::<mosaik::gateway::LockLease>("mosaik::collections::types::lock::LockLease");
    pin::<mosaik::gateway::TopicLease>("mosaik::topics::client::detached::TopicLease");
    pin::<mosaik::inspect::WaitReport>("mosaik::util::inspection::report::WaitReport");
}

#[test]
fn reexported_types_keep_their_names() {
    pin::<mosaik::Digest>("mosaik_primitives::digest::Digest");
    pin::<mosaik::Criteria>("mosaik_protocol::subscription::criteria::Criteria");
    pin::<mosaik::streams::Literal>("mosaik_protocol::subscription::literal::Literal");
    pin::<mosaik::primitives::Encoded<u8>>("mosaik_primitives::datum::Encoded<u8>");
    pin::<mosaik::dynamic::Value>("mosaik_primitives::dynamic::Value");
    pin::<mosaik::dynamic::Shape>("mosaik_primitives::shape::Shape");
    pin::<mosaik::dynamic::Node>("mosaik_primitives::shape::node::Node");
    pin::<mosaik::dynamic::Number>("mosaik_primitives::shape::node::Number");
    pin::<mosaik::dynamic::Record>("mosaik_primitives::shape::node::Record");
    pin::<mosaik::dynamic::Field>("mosaik_primitives::shape::node::Field");
    pin::<mosaik::dynamic::Variant>("mosaik_primitives::shape::node::Variant");
}

#[cfg(feature = "tdx")]
#[test]
fn types_of_attestation_keep_their_names() {
    pin::<mosaik::tdx::TdxTicket>("mosaik::tee::tdx::ticket::TdxTicket");
    pin::<mosaik::tdx::Event>("mosaik_attest::tdx::event_log::Event");
    pin::<mosaik::tdx::Measurements>("mosaik_attest::tdx::measurement::Measurements");
    pin::<mosaik::tdx::Measurement>("mosaik_attest::tdx::measurement::Measurement");
}

#[cfg(feature = "zones")]
#[test]
fn types_of_zones_keep_their_names() {
    pin::<mosaik::zones::Image>("mosaik::zones::manifest::Image");
    pin::<mosaik::zones::Route>("mosaik::zones::manifest::Route");
    pin::<mosaik::zones::Grace>("mosaik::zones::manifest::Grace");
    pin::<mosaik::zones::Rules>("mosaik::zones::manifest::Rules");
    pin::<mosaik::zones::OrderError>("mosaik::zones::orders::OrderError");
    pin::<mosaik::zones::OwnerKey>("mosaik::zones::owner_key::OwnerKey");
}

#[test]
fn default_ids_use_the_pinned_names() {
    use mosaik::{
        CallContext, Datum, Digest, Function, FunctionId, streams::StreamDef, tickets::Ticket,
    };
    const TICKETS: &str = "alloc::vec::Vec<mosaik::tickets::ticket::Ticket>";

    struct Count;
    impl Function for Count {
        type Req = Vec<Ticket>;
        type Res = u8;
        type Err = ();

        async fn call(&self, _: Vec<Ticket>, _: CallContext) -> Result<u8, ()> {
            Ok(0)
        }
    }

    let hash = |text: &str| Digest::hash(text.as_bytes());
    assert_eq!(<Vec<Ticket>>::derived_stream_id(), hash(TICKETS));
    let declared = StreamDef::<Vec<Ticket>>::declared_as::<Count>("Count");
    assert_eq!(
        declared.stream_id,
        Some(hash(&format!("{TICKETS} as Count")))
    );
    let parts = [std::any::type_name::<Count>(), TICKETS, "u8"];
    assert_eq!(Count::signature(), FunctionId::from_parts(&parts));
}
