//! Tests commands and queries that use serde's self-describing features, or fail to round-trip.

use {
    crate::support::{
        groups::{all_online, quick, together},
        network_id, on_disk, succeeds, two_nodes, within,
    },
    mosaik::{
        Consistency, GroupKey, Network, UniqueId,
        groups::{ApplyContext, CommandError, Group, LogReplaySync, StateMachine},
    },
    serde::{Deserialize, Serialize},
    serde_json::{Value, json},
    testkit::TempDir,
};

/// An internally tagged enum, as is common in JSON APIs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Op {
    Put {
        key: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        value: Option<Value>,
    },
    /// Fails to decode, because serde's untagged types do not support integers wider than 64 bits.
    Wide { number: Wide },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Wide {
    Number(u128),
}

#[derive(Default)]
struct Document(serde_json::Map<String, Value>);

impl StateMachine for Document {
    type Command = Op;
    type Query = Value;
    type QueryResult = Value;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("types.document")
    }

    fn apply(&mut self, op: Op, _: &dyn ApplyContext) {
        match op {
            Op::Put { key, value } => self.0.insert(key, value.unwrap_or_default()),
            Op::Wide { number } => unreachable!("it cannot be read: {number:?}"),
        };
    }

    fn query(&self, key: Value) -> Value {
        key.as_str().map(|key| self.0[key].clone()).into()
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

fn join(node: &Network, voters: usize) -> Group<Document> {
    let key = GroupKey::from_secret("types");
    let groups = node.groups();
    groups
        .with_key(key)
        .with_state_machine(Document::default())
        .with_consensus_config(if voters == 1 {
            quick()
        } else {
            together(voters)
        })
        .join()
}

fn put(key: &str, value: impl Into<Option<Value>>) -> Op {
    Op::Put {
        key: key.into(),
        value: value.into(),
    }
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_of_any_serde_type_are_applied_everywhere() {
    let (a, b) = two_nodes().await;
    let groups = [join(&a, 2), join(&b, 2)];
    all_online(&groups).await;
    // One member is a follower, so its command crosses the network.
    let values = [json!({"deep": [1, 2.5, null]}), json!("text")];
    for (group, value) in groups.iter().zip(&values) {
        let key = value.to_string();
        succeeds("executed", group.execute(put(&key, value.clone()))).await;
        for group in &groups {
            let asked = group.query(json!(key), Consistency::Strong);
            assert_eq!(*within("answered", asked).await.unwrap(), *value);
        }
    }
    b.close().await;
    a.close().await;
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undecodable_command_is_refused_and_the_group_continues() {
    let (id, directory) = (network_id(), TempDir::new("data"));
    let number = Wide::Number(u128::MAX);
    for life in 1..=2u64 {
        let node = on_disk(id, directory.path(), None).await;
        let group = join(&node, 1);
        within("online", group.when().online()).await;
        let wide = Op::Wide {
            number: number.clone(),
        };
        let refused = within("refused", group.execute_many([put("a", None), wide])).await;
        let Err(CommandError::Encoding(back, _) | CommandError::Unreadable(back, _)) = refused
        else {
            panic!("nobody can read it: {refused:?}");
        };
        assert_eq!(back.len(), 2, "all of them come back");
        let index = within("executed", group.execute(put("a", json!(life)))).await;
        assert_eq!(u64::from(index.unwrap()), life, "nothing else was executed");
        let asked = group.query(json!("a"), Consistency::Strong);
        assert_eq!(*within("answered", asked).await.unwrap(), json!(life));
        node.close().await;
    }
}
