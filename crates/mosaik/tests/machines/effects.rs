//! Timers, replies, routing and panics on real nodes.

use {
    super::{NAME, close_leader, quick, three},
    crate::support::{node_knowing, succeeds, two_nodes, until, within},
    core::time::Duration,
    futures::future::join_all,
    mosaik::{
        groups::Role,
        machines::{ClientOf, Context, Error, Machine, Member, Skipped, Term},
    },
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, time::SystemTime},
};

/// Keeps the numbers that each key has been given.
#[derive(Default, Serialize, Deserialize)]
struct Journal(BTreeMap<String, Vec<u64>>);

#[derive(Serialize, Deserialize)]
enum Command {
    /// Panics at 13, after noting it.
    Note(String, u64),
    /// Calls `Note` for the second key, and notes the reply under the first.
    Ask(String, String, u64),
    Later(SystemTime, Box<Self>),
}

fn note(key: &str, number: u64) -> Command {
    Command::Note(key.to_owned(), number)
}

impl Machine for Journal {
    type Answer = Vec<u64>;
    type Command = Command;
    type Outcome = u64;
    type Output = ();
    type Query = String;

    fn key(command: &Command) -> Option<&str> {
        match command {
            Command::Note(key, _) | Command::Ask(key, ..) => Some(key),
            Command::Later(_, command) => Self::key(command),
        }
    }

    fn query_key(key: &String) -> Option<&str> {
        Some(key)
    }

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> u64 {
        match command {
            Command::Note(key, number) => {
                self.0.entry(key).or_default().push(number);
                assert_ne!(number, 13);
                return 2 * number;
            }
            Command::Ask(_, to, number) => cx.call(&Command::Note(to, number)),
            Command::Later(time, command) => cx.at(time, format!("{time:?}"), &command),
        }
        0
    }

    fn replied(&mut self, _: Command, reply: Result<u64, Skipped>, cx: &mut Context<'_, Self>) {
        assert!(cx.owns("ada"));
        let replies = self.0.entry("ada".to_owned()).or_default();
        replies.push(reply.unwrap_or(0));
    }

    fn query(&self, key: String) -> Vec<u64> {
        self.0.get(&key).cloned().unwrap_or_default()
    }
}

async fn notes_become(journal: &ClientOf<Journal>, key: &str, expected: &[u64]) {
    within(key, async {
        while journal.query(key.to_owned()).await.as_deref() != Ok(expected) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

// Guarantees: M8
#[tokio::test]
async fn a_timer_runs_once_and_not_early_although_its_leader_has_left() {
    let mut members = three::<Journal>().await;
    let due = SystemTime::now() + Duration::from_secs(2);
    let later = Command::Later(due, Box::new(note("ada", 1)));
    succeeds("a timer", members[0].1.execute(later).send()).await;
    close_leader(&mut members).await;
    notes_become(&members[0].1, "ada", &[1]).await;
    assert!(SystemTime::now() >= due);
    let next = Command::Later(due, Box::new(note("ada", 2)));
    succeeds("a timer", members[1].1.execute(next).send()).await;
    notes_become(&members[1].1, "ada", &[1, 2]).await;
}

// Guarantees: M6
#[tokio::test]
async fn requests_follow_their_keys_in_order_and_each_call_gets_a_reply() {
    let (node, other) = two_nodes().await;
    let member = Member::<Journal>::with_config(&node, NAME, &quick().with_shards(4)).unwrap();
    succeeds("online", member.online()).await;
    // Unlike the member's own client, this one asks for the shards.
    let remote = ClientOf::<Journal>::new(&other, NAME);
    for (journal, keys) in [(&*member, ["a", "b", "c"]), (&remote, ["d", "e", "f"])] {
        let numbers: Vec<u64> = (100..700).collect();
        let commands = numbers
            .iter()
            .flat_map(|number| keys.map(|key| note(key, *number)));
        let sent: Vec<_> = commands
            .map(|command| journal.execute(command).send())
            .collect();
        assert!(join_all(sent).await.iter().all(Result::is_ok));
        for key in keys {
            assert_eq!(journal.query(key.to_owned()).await.as_ref(), Ok(&numbers));
        }
    }

    let mut refusals = Vec::new();
    for shard in remote.shards().await.unwrap() {
        refusals.extend(shard.execute(note("bob", 1)).await.err());
        refusals.extend(shard.query("bob".to_owned()).await.err());
    }
    let key = "bob".to_owned();
    assert_eq!(refusals, vec![Error::WrongShard { key }; 6]);

    for number in [2, 13, 3] {
        let ask = Command::Ask("ada".to_owned(), "bob".to_owned(), number);
        succeeds("a call", remote.execute(ask).send()).await;
    }
    notes_become(&remote, "ada", &[4, 0, 6]).await;
    notes_become(&remote, "bob", &[1, 2, 3]).await;
}

// Guarantees: M7
#[tokio::test]
async fn a_panic_costs_only_its_command_even_while_a_member_is_down() {
    let mut members = three::<Journal>().await;
    let client = node_knowing(*members[0].0.network_id(), &members[0].0).await;
    let journal = ClientOf::<Journal>::new(&client, NAME).with_timeout(testkit::seconds(30));
    for (round, expected) in [&[1, 2][..], &[1, 2, 1, 2]].into_iter().enumerate() {
        succeeds("a command", journal.execute(note("ada", 1)).send()).await;
        let error = journal.execute(note("ada", 13)).await.unwrap_err();
        assert!(
            matches!(&error, Error::Skipped { location } if location.starts_with(file!())),
            "{error}"
        );
        assert_eq!(error.has_run(), Some(false));
        succeeds("a command", journal.execute(note("ada", 2)).send()).await;
        notes_become(&members[0].1, "ada", expected).await;
        if round == 0 {
            let follows = |(_, member): &(_, Member<_>)| member.status().role != Role::Leader;
            let (node, _member) = members.remove(members.iter().rposition(follows).unwrap());
            let closed = node.local().id();
            node.close().await;
            let leader = members.iter().find(|member| !follows(member)).unwrap();
            until("the leader notices", || {
                leader.1.status().voters().all(|voter| voter.peer != closed)
            })
            .await;
        }
    }
}

#[tokio::test]
async fn repeated_panics_of_a_client_and_of_the_leaders_task_starve_nobody() {
    let (node, other) = two_nodes().await;
    let member = Member::<Journal>::with_config(&node, NAME, &quick()).unwrap();
    member
        .while_leading(async |term: Term<Journal>| term.execute(note("task", 13)).await.map(drop));
    succeeds("online", member.online()).await;
    let culprits = (0..20).map(async |_| {
        let journal = ClientOf::<Journal>::new(&other, NAME);
        loop {
            assert!(journal.execute(note("culprit", 13)).await.is_err());
        }
    });
    let numbers: Vec<u64> = (100..400).collect();
    let honest = async {
        for number in &numbers {
            member.execute(note("ada", *number)).await.unwrap();
        }
    };
    tokio::select! {
        _ = join_all(culprits) => {}
        () = within("the other caller's commands", honest) => {}
    }
    notes_become(&member, "ada", &numbers).await;
    notes_become(&member, "culprit", &[]).await;
    notes_become(&member, "task", &[]).await;
}
