//! The entry point for fuzzing a machine's messages, entries, snapshots and the rows of its files.

use {
    super::{Context, Machine, Position, Table, Tables, wire},
    bytes::Bytes,
    mosaik_machines::{
        Batch, Build, Encoded, Entry, Link, Order, Origin, Place, Replica, RowPage, Timers, View,
    },
    mosaik_node::cluster::positional::Message,
    mosaik_primitives::{Datum, Digest},
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, io, sync::LazyLock},
};

const PLACE: Place = Place {
    term: 1,
    time_ms: 1,
};
static BUILD: LazyLock<Build> = LazyLock::new(|| Build::of::<Forest>().expect("a valid machine"));

#[derive(Serialize, Deserialize)]
enum Tree {
    Leaf { weight: f32, label: Option<String> },
    Branches(BTreeMap<i16, Self>),
}

/// Stores and emits its commands, so that a client's values reach every encoder.
#[derive(Default, Serialize, Deserialize)]
struct Forest(Vec<Tree>, Table<(String, u64), Tree>);

impl Machine for Forest {
    type Command = Tree;
    type Outcome = bool;
    type Query = Tree;
    type Answer = Tree;
    type Output = Tree;

    fn apply(&mut self, tree: Tree, cx: &mut Context<'_, Self>) -> bool {
        let is_emitted = cx.emit(&tree).is_ok();
        let is_stored = self.1.insert(&(String::new(), self.1.len()), &tree).is_ok();
        self.0.push(tree);
        is_emitted && is_stored
    }

    fn tables(&mut self, all: &mut Tables<'_>) {
        all.add("trees", &mut self.1);
    }

    fn query(&self, tree: Tree) -> Tree {
        tree
    }
}

/// Applies what the only voter owes, and returns those entries.
fn settle(replica: &mut Replica) -> Vec<Bytes> {
    let view = View {
        now: core::time::Duration::from_hours(1),
        leads: Some(PLACE.term),
        voters: vec![Digest::zero()],
        has_topic: true,
        may_found: true,
        retention: Some(mosaik_machines::Retention {
            age_ms: 1_000,
            bytes: 1 << 20,
        }),
        ..View::default()
    };
    let mut log = Vec::new();
    for _ in 0..4 {
        for entry in replica.duties(&view, &mut Timers::default()) {
            replica.apply(&entry.encode(), PLACE);
            log.push(entry.encode());
        }
    }
    log
}

fn founded() -> (Replica, Vec<Bytes>) {
    let mut replica = Replica::new(BUILD.clone(), Digest::zero(), 1, "");
    let log = settle(&mut replica);
    (replica, log)
}

/// Handles `bytes` as a client's query and command, neither of which may stop the member. Returns
/// the command's entry.
fn serve(replica: &mut Replica, bytes: &Bytes) -> Option<Bytes> {
    let types = BUILD.types.id();
    drop(replica.query(
        &Encoded {
            types,
            bytes: bytes.clone(),
        },
        None,
    ));
    let mut commands = [Ok(bytes.clone())];
    BUILD.check_commands(
        &BUILD.types,
        mosaik_machines::Shard::default(),
        &mut commands,
    );
    let [command] = commands;
    let entry = Entry::Submit(Batch {
        types,
        origin: Origin::Leader {
            era: replica.status().era,
        },
        orders: vec![Some(Order {
            id: Some(1),
            command: command.ok()?,
        })],
    });
    replica.apply(&entry.encode(), PLACE);
    let mut snapshot = Vec::new();
    replica.save(&mut snapshot).expect("the state can be saved");
    replica.restore(&snapshot);
    assert_eq!(replica.stopped(), None);
    Some(entry.encode())
}

/// Returns whether each decoder has accepted `bytes`.
pub(crate) fn decode(bytes: &[u8]) -> [bool; 10] {
    let text = String::from_utf8_lossy(bytes);
    let (mut replica, _) = founded();
    let is_command = serve(&mut replica, &Bytes::copy_from_slice(bytes)).is_some();
    let is_entry = replica.apply(bytes, PLACE).is_some();
    settle(&mut replica);
    let (mut restored, _) = founded();
    restored.restore(bytes);
    [
        is_command,
        is_entry,
        restored.save(&mut io::sink()).is_ok(),
        Message::<wire::Call>::decode(bytes).is_ok(),
        Message::<wire::Response>::decode(bytes).is_ok(),
        Link::parse(&text).is_some(),
        text.parse::<Position>().is_ok(),
        text.parse::<mosaik_machines::Cursor>().is_ok(),
        mosaik_machines::Step::decode_all(bytes).is_some(),
        RowPage::parse(bytes.to_vec()).is_some_and(|page| page.records().count() > 0),
    ]
}

#[test]
fn changed_messages_entries_and_snapshots_cause_no_panic() {
    use mosaik_primitives::prng::Prng;

    let leaf = Tree::Leaf {
        weight: f32::NAN,
        label: Some("oak".to_owned()),
    };
    let command = Tree::Branches([(-1, leaf)].into()).encode().unwrap();
    let (mut replica, mut samples) = founded();
    samples.push(serve(&mut replica, &command).unwrap());
    samples.extend(settle(&mut replica));
    let mut snapshot = Vec::new();
    replica.save(&mut snapshot).unwrap();
    let page = replica.outputs(0).unwrap();
    let mut rows = RowPage::default();
    rows.push(b"a", Some(b"row"));
    rows.push(b"b", None);
    samples.extend([
        rows.into_bytes().into(),
        snapshot.into(),
        mosaik_machines::Step::encode_all(&replica.steps(0, 1).unwrap()).into(),
        "9c1f03b7d2e84a60-17-1799000000000".into(),
        page.outputs[0].link.to_string().into(),
        command.clone(),
    ]);
    let call = wire::Call {
        history: None,
        lineage: None,
        types: Some(1),
        request: wire::Request::Query(command),
        shard: None,
    };
    let response = wire::Response {
        history: None,
        lineage: None,
        leader: None,
        index: 1,
        versions: Vec::new(),
        answer: wire::Answer::Page(page),
        shards: 1,
    };
    samples.extend([Message(call).encode(), Message(response).encode()].map(Result::unwrap));

    let mut accepted = [0; 10];
    for seed in 0..if testkit::all_variations() {
        200_000
    } else {
        3_000
    } {
        let mut random = Prng::new(seed);
        let mut below = |bound: usize| random.next() as usize % bound;
        let mut bytes = samples[below(samples.len())].to_vec();
        for _ in 0..=below(3) {
            let at = below(bytes.len());
            match below(4) {
                0 => bytes.truncate(at + 1),
                1 => drop(bytes.splice(at..=at, u64::MAX.encode().unwrap())),
                2 => bytes[at] = below(10) as u8,
                _ => bytes[at] ^= 1 << below(8),
            }
        }
        for (count, is_accepted) in accepted.iter_mut().zip(decode(&bytes)) {
            *count += u32::from(is_accepted);
        }
    }
    assert!(!accepted.contains(&0), "{accepted:?}");
}
