//! Checks that invalid input closes only the sub-stream ("lane") on which it arrived, and
//! that the group keeps working.

use {
    crate::support::{
        groups::{Counter, event, formed, sum},
        network_id,
        open::{isolated, nodes},
        raw::{self, GROUPS, MOSAIK, RecvStream, bare_header, connect, stranger_with},
        start_node, succeeds, within,
    },
    mosaik::{
        Digest, Network,
        groups::{self, Event, Group, GroupKey, Side},
        iroh::{
            Endpoint,
            endpoint::{Connection, SendStream, VarInt},
        },
    },
    std::time::Duration,
};

/// The handshake bytes that open the main group sub-stream, in protocol version 1.
const MAIN_LANE: &[u8] = &[1, 0, 0];

/// The answer that accepts a group sub-stream, from a node that supports feature level 3.
const ACCEPTED: &[u8] = &[0, 0, 0, 2, 0, 3];

const CORE: u8 = 0;
const HELLO: u8 = 1;
const BYE: u8 = 3;
const SYNC: u8 = 4;

/// A raw endpoint connected to the first of two group members.
struct Stranger {
    endpoint: Endpoint,
    connection: Connection,
    network: Digest,
    nodes: Vec<Network>,
    groups: Vec<Group<Counter>>,
}

impl Stranger {
    async fn meets_a_group() -> Self {
        let network = network_id();
        let nodes = nodes(network, 2).await;
        Self::meets(network, nodes).await
    }

    async fn meets(network: Digest, nodes: Vec<Network>) -> Self {
        let groups = formed(&nodes).await;
        let endpoint = stranger_with(|builder| builder.alpns(vec![MOSAIK.to_vec()])).await;
        let connection = connect(&endpoint, nodes[0].local().addr(), MOSAIK).await;
        Self {
            endpoint,
            connection,
            network,
            nodes,
            groups,
        }
    }

    /// Opens a group sub-stream with the given handshake, without reading the reply.
    async fn open(&self, greeting: &[u8]) -> (SendStream, RecvStream) {
        let (mut send, recv) = raw::open(&self.connection).await.expect("a sub-stream");
        let bytes = bare_header(GROUPS, self.network, greeting);
        send.write_all(&bytes).await.expect("written");
        (send, recv)
    }

    async fn lane(&self) -> SendStream {
        let (send, mut recv) = self.open(MAIN_LANE).await;
        let answer = within("an answer", recv.read_to_end(64)).await;
        assert_eq!(answer.expect("an answer"), ACCEPTED);
        send
    }

    /// Writes `bytes` to a new group sub-stream, and returns the code with which the node stops it.
    async fn stop_code_for(&self, bytes: &[u8]) -> Option<u64> {
        let mut lane = self.lane().await;
        lane.write_all(bytes).await.expect("written");
        let stopped = within("the lane's end", lane.stopped()).await;
        stopped.expect("the link lives").map(VarInt::into_inner)
    }

    /// Accepts the first group sub-stream that the node opens, and returns all its data.
    async fn told(&self) -> Vec<u8> {
        loop {
            let (mut answer, mut theirs) =
                succeeds("a sub-stream", raw::accept(&self.connection)).await;
            let mut head = [0; 8];
            succeeds("its header", theirs.read_exact(&mut head)).await;
            // Skip the sub-streams that discovery opens.
            if head[7] == GROUPS {
                answer.write_all(ACCEPTED).await.expect("written");
                let all = within("what it says", theirs.read_to_end(4_096)).await;
                return all.expect("it ends when all is said");
            }
        }
    }

    /// Authenticates to the first node as a group member, using the group key and a valid
    /// discovery entry. Returns the sub-streams to and from the node, and the number that
    /// stands for the group in the node's frames.
    async fn is_bonded(&self) -> (SendStream, RecvStream, u32) {
        let group = &self.groups[0];
        let secret = self.endpoint.secret_key();
        // Only a node can create an entry, so start a temporary one with the same key.
        let lender = start_node(isolated(self.network).with_secret_key(secret.clone())).await;
        let entry = lender.discovery().me().into_unsigned();
        let entry = entry.update_address(self.endpoint.addr());
        let entry = entry.expect("its own address").add_groups(*group.id());
        let entry = entry.sign(secret).expect("its own entry");
        within("close", lender.close()).await;
        assert!(self.nodes[0].discovery().feed(entry));
        let mut shared = [0; 32];
        self.connection
            .export_keying_material(
                &mut shared,
                b"EXPERIMENTAL mosaik groups",
                group.id().as_bytes(),
            )
            .expect("exported");
        let key = GroupKey::from("the key");
        let me = self.endpoint.id();
        let proof = key.secret().derive(Digest::from_bytes(shared));
        let proof = proof.derive(me.as_bytes());
        let mut lane = self.lane().await;
        lane.write_all(&hello_with(group.id(), 1, 0, &proof))
            .await
            .expect("written");
        let (from, slot, nonce) = self.hello_of(group.id()).await;
        lane.write_all(&hello_with(group.id(), 1, nonce, &proof))
            .await
            .expect("written");
        let bonds = group.bonds();
        within("bonded", async {
            while !bonds.contains_peer(&me) {
                bonds.changed().await;
            }
        })
        .await;
        (lane, from, slot)
    }

    /// Accepts the node's group sub-stream. Returns it with two values from the node's hello
    /// message: the number that stands for `group` in frames, and the nonce.
    async fn hello_of(&self, group: &Digest) -> (RecvStream, u32, u64) {
        loop {
            let (mut answer, mut theirs) =
                succeeds("a sub-stream", raw::accept(&self.connection)).await;
            let mut head = [0; 8];
            succeeds("its header", theirs.read_exact(&mut head)).await;
            if head[7] != GROUPS {
                continue;
            }
            let len = u32::from_be_bytes([head[0], head[1], head[2], head[3]]) as usize;
            let mut rest = vec![0; len - 4];
            theirs
                .read_exact(&mut rest)
                .await
                .expect("the header's rest");
            answer.write_all(ACCEPTED).await.expect("written");
            loop {
                let mut prefix = [0; 5];
                succeeds("a frame", theirs.read_exact(&mut prefix)).await;
                let len = u32::from_be_bytes([prefix[0], prefix[1], prefix[2], prefix[3]]);
                let mut body = vec![0; len as usize - 1];
                theirs.read_exact(&mut body).await.expect("its body");
                if prefix[4] == HELLO && body.starts_with(group.as_bytes()) {
                    let (slot, nonce) = (&body[32..36], &body[36..44]);
                    let slot = u32::from_be_bytes(slot.try_into().expect("four bytes"));
                    let nonce = u64::from_be_bytes(nonce.try_into().expect("eight bytes"));
                    return (theirs, slot, nonce);
                }
            }
        }
    }

    async fn group_goes_on(self, before: i64) {
        for group in &self.groups {
            succeeds("a command", group.execute(1)).await;
        }
        let executed = i64::try_from(self.groups.len()).expect("a few");
        let after = before + executed;
        assert_eq!(sum(&self.groups[0]).await.0, after);
        assert!(
            self.connection.close_reason().is_none(),
            "the link is another matter"
        );
        self.endpoint.close().await;
        for node in self.nodes {
            within("close", node.close()).await;
        }
    }
}

fn frame(kind: u8, body: &[u8]) -> Vec<u8> {
    let len = (1 + body.len() as u32).to_be_bytes();
    [&len[..], &[kind], body].concat()
}

fn hello(group: &Digest, nonce: u64) -> Vec<u8> {
    hello_with(group, nonce, 0, &Digest::random())
}

fn hello_with(group: &Digest, nonce: u64, heard: u64, proof: &Digest) -> Vec<u8> {
    let mut body = group.as_bytes().to_vec();
    body.extend_from_slice(&0u32.to_be_bytes());
    body.extend_from_slice(&nonce.to_be_bytes());
    body.extend_from_slice(&heard.to_be_bytes());
    body.extend_from_slice(proof.as_bytes());
    // A plain group has no value type.
    body.extend_from_slice(&0u32.to_be_bytes());
    frame(HELLO, &body)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_sending_malformed_messages_is_disconnected_and_reported() {
    let stranger = Stranger::meets_a_group().await;
    let mut events = stranger.groups[0].events();
    let (mut lane, _from, slot) = stranger.is_bonded().await;
    let nonsense = [&slot.to_be_bytes()[..], b"no message of any version"].concat();
    lane.write_all(&frame(CORE, &nonsense))
        .await
        .expect("written");
    let told = event(&mut events, |event| match event {
        Event::Violation { peer, what } => Some((peer, what)),
        _ => None,
    });
    let (peer, what) = told.await;
    assert_eq!(peer, stranger.endpoint.id());
    assert!(what.contains("malformed consensus message"), "{what}");
    let stopped = within("the lane's end", lane.stopped()).await;
    assert_eq!(
        stopped.expect("the link lives"),
        Some(VarInt::from_u32(400))
    );
    let bonds = stranger.groups[0].bonds();
    within("the bond's end", async {
        while bonds.contains_peer(&peer) {
            bonds.changed().await;
        }
    })
    .await;
    stranger.group_goes_on(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_that_a_later_release_adds_are_ignored() {
    let stranger = Stranger::meets_a_group().await;
    let mut events = stranger.groups[0].events();
    let (mut lane, _from, slot) = stranger.is_bonded().await;
    let slot = slot.to_be_bytes();
    // A consensus message has a version, a lineage, two members and a term before its kind.
    let consensus = [&slot[..], &[2], &[0; 32 + 2 * 40 + 1], &[200, 1]].concat();
    let unknown = [
        frame(77, &[]),
        frame(77, &vec![1; 100_000]),
        frame(CORE, &consensus),
        frame(SYNC, &[&slot[..], &[200, 1]].concat()),
        // An empty message is malformed. The node reads it only after all the others.
        frame(SYNC, &slot),
    ];
    lane.write_all(&unknown.concat()).await.expect("written");
    let first = event(&mut events, |event| match event {
        Event::Violation { what, .. } => Some(what),
        _ => None,
    });
    assert_eq!(first.await, "empty state sync message");
    stranger.group_goes_on(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_lanes_are_stopped_and_the_group_continues() {
    let stranger = Stranger::meets_a_group().await;
    let huge = [&(60u32 << 20).to_be_bytes()[..], &[CORE]].concat();
    let early = [&(1u32 << 20).to_be_bytes()[..], &[CORE]].concat();
    let nobody = frame(CORE, &9_999u32.to_be_bytes());
    let cases: [(&str, Vec<u8>); 5] = [
        ("not frames at all", vec![0xff; 64]),
        ("a frame beyond any limit", huge),
        ("a large frame before any proof", early),
        ("a control frame of another length", frame(BYE, &[1, 2, 3])),
        ("a frame for a group there never was", nobody),
    ];
    for (what, bytes) in cases {
        assert_eq!(stranger.stop_code_for(&bytes).await, Some(400), "{what}");
    }
    // A consensus message from a peer that is not bonded is not an error, because its bond may
    // just have ended.
    let mut lane = stranger.lane().await;
    let unbonded = frame(CORE, &[&0u32.to_be_bytes()[..], b"nonsense"].concat());
    lane.write_all(&unbonded).await.expect("written");
    stranger.group_goes_on(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_malformed_handshake_is_refused() {
    let stranger = Stranger::meets_a_group().await;
    for greeting in [&b""[..], &[9, 9, 9], &[1, 0, 200], &[0; 100]] {
        let (_send, mut recv) = stranger.open(greeting).await;
        let answer = succeeds("an answer", recv.read_to_end(64)).await;
        assert_eq!(answer[..5], [0, 0, 0, 5, 1], "a refusal");
        assert_eq!(answer[5..], 400u32.to_be_bytes());
    }
    stranger.group_goes_on(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_key_proof_is_refused_with_a_reason() {
    let stranger = Stranger::meets_a_group().await;
    let group = &stranger.groups[0];
    let mut events = group.events();
    let mut lane = stranger.lane().await;
    let nonce = 77;
    lane.write_all(&hello(group.id(), nonce))
        .await
        .expect("written");
    let all = stranger.told().await;
    let mut refused = group.id().as_bytes().to_vec();
    refused.extend_from_slice(&u64::to_be_bytes(nonce));
    refused.extend_from_slice(&30_405u32.to_be_bytes());
    assert!(all.ends_with(&frame(2, &refused)), "InvalidProof: {all:?}");
    let told = event(&mut events, |event| match event {
        Event::Refused { peer, reason, by } => Some((peer, reason.to_string(), by)),
        _ => None,
    });
    let (peer, reason, by) = told.await;
    assert_eq!((peer, by), (stranger.endpoint.id(), Side::Local));
    assert!(reason.contains("InvalidProof"), "{reason}");
    assert!(!group.bonds().contains_peer(&peer));
    stranger.group_goes_on(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hello_flood_does_not_stall_the_group() {
    let stranger = Stranger::meets_a_group().await;
    let mut lane = stranger.lane().await;
    let id = *stranger.groups[0].id();
    let flood: Vec<u8> = (1..2_000).flat_map(|nonce| hello(&id, nonce)).collect();
    lane.write_all(&flood).await.expect("written");
    stranger.group_goes_on(0).await;
}

/// Regression test: an idle group sub-stream used to stay open forever, and its connection with it.
// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unauthenticated_lane_is_closed() {
    let network = network_id();
    let config = groups::Config::builder().with_handshake_timeout(Duration::from_millis(100));
    let node = isolated(network).with_groups(config).build().await;
    let stranger = Stranger::meets(network, vec![node.expect("a node")]).await;
    let (mut silent, mut talking) = (stranger.lane().await, None);
    for lane in [&mut silent, talking.insert(stranger.lane().await)] {
        // The node stops each idle sub-stream, on timeout or because a newer one replaces it.
        let stopped = within("the end of a silent lane", lane.stopped()).await;
        assert!(stopped.expect("the link lives").is_some());
    }
    assert_eq!(
        stranger.stop_code_for(&[0, 0, 0]).await,
        Some(400),
        "half a frame"
    );
    stranger.group_goes_on(0).await;
}
