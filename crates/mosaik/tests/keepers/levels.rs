//! The feature level, and how servers answer the requests of a later release.

use {
    super::topics::one_server,
    super::{Running, Site},
    crate::{
        machines::bank::NewBank,
        support::{succeeds, within},
    },
    bytes::Bytes,
    core::convert::Infallible,
    mosaik::{
        Datum,
        functions::CallError,
        futures::StreamExt,
        keepers::{Cluster, Error, Role, Server},
        machines::Member,
    },
    mosaik_state::request::{Kind, NoObject, Refusal},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_has_nothing_to_do_and_the_next_level_stays_unknown() {
    let (_site, server, client) = one_server().await;
    for node in [&client, &server.node] {
        let cluster = Cluster::new(node);
        let level = succeeds("the level", cluster.upgrade()).await;
        let supported: Vec<_> = level.servers.iter().map(|server| server.supports).collect();
        assert_eq!(
            (level.current, level.newest, supported),
            (3, 3, vec![Some(3)])
        );
        let refused = within("a refusal", cluster.pretend()).await;
        assert!(
            matches!(&refused, Err(Error::Invalid(why)) if why.contains("supports feature level 3")),
            "{refused:?}"
        );
    }
}

/// A message as it travels.
#[derive(Clone, Debug)]
pub(super) struct Raw(pub(super) Bytes);

impl Datum for Raw {
    type DecodeError = Infallible;
    type EncodeError = Infallible;

    fn encode(&self) -> Result<Bytes, Infallible> {
        Ok(self.0.clone())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Infallible> {
        Ok(Self(Bytes::copy_from_slice(bytes)))
    }
}

/// Each function of a server, and whether it answers with a stream.
const FUNCTIONS: [(&str, bool); 16] = [
    ("mosaik.keepers", false),
    ("mosaik.clients.call", false),
    ("mosaik.clients.scan", true),
    ("mosaik.clients.topics", false),
    ("mosaik.clients.topics.bundles", false),
    ("mosaik.machines.bank", false),
    ("mosaik.servers.admin", false),
    ("mosaik.servers.export", true),
    ("mosaik.servers.errands", false),
    ("mosaik.servers.errands.export", true),
    ("mosaik.servers.backups", false),
    ("mosaik.servers.cluster", false),
    ("mosaik.servers.disks", false),
    ("mosaik.servers.holdings", false),
    ("mosaik.servers.leaders", false),
    ("mosaik.servers.survey", false),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_protocol_states_its_level_and_refuses_an_unknown_request_as_unsupported() {
    let site = Site::new().await;
    let builder = site.durable("a").with_role(Role::Server { copies: 1 });
    let (server, client) = (
        Running::start(builder, Server::new()).await,
        site.client().await,
    );
    let _bank = Member::<NewBank>::new(&server.node, "bank").unwrap();
    let map = mosaik::collections::Map::<u8, u8>::client(&client, "map");
    succeeds("a write", map.insert(1, 1)).await;

    // Level 4, and then a number that is no variant, option or length of any request.
    let request = Raw(Bytes::from_static(&[4, 127]));
    for (function, is_stream) in FUNCTIONS {
        let caller = client.functions().caller::<Raw, Raw, Raw>();
        let caller = caller.with_function_id(function).build();
        within(function, caller.when().available()).await;
        let answer = if is_stream {
            let mut answers = succeeds(function, caller.call_stream(request.clone())).await;
            within(function, answers.next()).await.unwrap()
        } else {
            within(function, caller.call(request.clone())).await
        };
        let Err(CallError::Application(Raw(refusal))) = answer else {
            panic!("{function}: {answer:?}");
        };
        let (level, refusal): (u8, Refusal<NoObject>) = postcard::from_bytes(&refusal).unwrap();
        assert_eq!(
            (level, refusal.kind, refusal.may_have_run),
            (3, Kind::Unsupported, false),
            "{function}"
        );
    }
    assert_eq!(succeeds("a read", map.get(&1)).await, Some(1));
}
