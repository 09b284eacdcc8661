//! Machines whose tables have files: erasing rows, copying them, and damage while the servers run.
//! The tests of `examples/ledger` kill real servers, and damage the files of stopped ones.
#![cfg(unix)]

use {
    super::{
        Site,
        drops::{PRIVATE, has_traces},
        launch,
        machines::close,
        problem, ready, three,
        topics::one_server,
    },
    crate::support::{start_node, succeeds, until, within},
    core::{fmt::Write, ops::Range, time::Duration},
    mosaik::{
        Network,
        keepers::Cluster,
        machines::{ClientOf, Context, Error, Machine, Member, Table, Tables},
    },
    serde::{Deserialize, Serialize},
    std::{fs, os::unix::fs::FileExt, path::PathBuf},
    testkit::{seconds, small_disk},
};

const NAME: &str = "archive";
const ROW_BYTES: usize = 64 << 10;
/// So many rows fill one file, and leave some for the next.
const ROWS: u32 = 136;
/// The only row that contains [`PRIVATE`].
const MARKED: u32 = 3;

#[derive(Default, Serialize, Deserialize)]
struct Archive {
    texts: Table<u32, String>,
    numbers: Table<u32, u32>,
    /// Tells a replica that has applied the log from one that has copied a state.
    #[serde(skip)]
    has_applied_first_row: bool,
}

/// The machine makes up its rows, so that they are never in the log.
#[derive(Serialize, Deserialize)]
enum Command {
    AddTexts(Range<u32>),
    AddNumbers(Range<u32>),
    Read(u32),
    Remove(u32),
    /// Only lengthens the log.
    Pad(String),
}

#[derive(Serialize, Deserialize)]
enum Query {
    Text(u32),
    SumOfFirst(u32),
    HasAppliedFirstRow,
}

/// Returns a row's text, which compresses badly.
fn text(key: u32) -> String {
    let mut text = String::from(if key == MARKED { PRIVATE } else { "" });
    let mut state = u64::from(key);
    while text.len() < ROW_BYTES {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        write!(text, "{state:016x}").unwrap();
    }
    text
}

impl Machine for Archive {
    type Command = Command;
    type Outcome = Option<String>;
    type Query = Query;
    type Answer = Option<String>;
    type Output = ();

    fn tables(&mut self, all: &mut Tables<'_>) {
        all.add("texts", &mut self.texts);
        all.add("numbers", &mut self.numbers);
    }

    fn apply(&mut self, command: Command, _: &mut Context<'_, Self>) -> Option<String> {
        match command {
            Command::AddTexts(keys) => {
                self.has_applied_first_row |= keys.contains(&0);
                keys.for_each(|key| self.texts.insert(&key, &text(key)).unwrap());
            }
            Command::AddNumbers(keys) => {
                keys.for_each(|key| self.numbers.insert_new(&key, &1).unwrap());
            }
            Command::Read(key) => return self.texts.get(&key),
            Command::Remove(key) => assert!(self.texts.remove(&key)),
            Command::Pad(padding) => return Some(padding.len().to_string()),
        }
        None
    }

    fn query(&self, query: Query) -> Option<String> {
        match query {
            Query::Text(key) => self.texts.get(&key),
            Query::SumOfFirst(count) => {
                let rows = self.numbers.iter().take(count as usize);
                Some(rows.map(|(_, number)| number).sum::<u32>().to_string())
            }
            Query::HasAppliedFirstRow => Some(self.has_applied_first_row.to_string()),
        }
    }
}

fn open(node: &Network) -> Member<Archive> {
    Member::new(node, NAME).unwrap()
}

async fn execute(archive: &ClientOf<Archive>, command: Command) -> Option<String> {
    let archive = archive.with_timeout(seconds(60));
    archive.execute(command).await.unwrap()
}

async fn fill(archive: &ClientOf<Archive>) {
    for first in (0..ROWS).step_by(8) {
        execute(archive, Command::AddTexts(first..first + 8)).await;
    }
}

/// Returns the finished files of the tables in the data directory `name`.
fn files(site: &Site, name: &str) -> Vec<PathBuf> {
    // A directory may not exist yet.
    let list = |directory: PathBuf| {
        let entries = fs::read_dir(directory).into_iter().flatten();
        entries.map(|entry| entry.unwrap().path())
    };
    let is_finished = |file: &PathBuf| file.file_name().is_some_and(|name| name.len() == 65);
    let groups = list(site.directory.file(name).join("tables"));
    groups.flat_map(list).filter(is_finished).collect()
}

/// Waits until a member's own replica has answered for each key. No answer may be wrong.
async fn check_rows(member: &Member<Archive>, keys: impl Iterator<Item = u32>) {
    for key in keys {
        let answer = within("an answer", async {
            loop {
                match member.query_local(Query::Text(key)).await {
                    Err(Error::Unavailable(_)) => {}
                    answer => break answer.unwrap(),
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        assert!(answer.await == Some(text(key)), "row {key} differs");
    }
}

async fn purge(client: &Network) {
    let cluster = Cluster::new(client);
    within("all servers have purged", async {
        while !cluster.purge().await.unwrap().pending.is_empty() {}
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_erases_a_removed_row_from_every_file_and_keeps_the_others() {
    let (site, server, client) = one_server().await;
    let member = open(&server.node);
    fill(&member).await;
    until("a file has the row", || has_traces(&site, "a/tables")).await;
    execute(&member, Command::Remove(MARKED)).await;
    purge(&client).await;
    assert!(!has_traces(&site, "a"));

    // After a restart, no cache can answer in place of the files.
    drop(member);
    server.stop().await;
    let server = launch(site.keeper("a", 1)).await;
    let member = open(&server.node);
    succeeds("online", member.online()).await;
    check_rows(&member, (0..ROWS).filter(|key| *key != MARKED)).await;
    assert_eq!(member.query_local(Query::Text(MARKED)).await, Ok(None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_stays_in_the_history_until_that_is_forgotten_or_dropped() {
    let (site, server, client) = one_server().await;
    let member = open(&server.node);
    // With the padding, the history has a file.
    let write = async || {
        execute(&member, Command::Pad(PRIVATE.to_owned())).await;
        for _ in 0..20 {
            execute(&member, Command::Pad("-".repeat(512 << 10))).await;
        }
        until("a file has the command", || has_traces(&site, "a/tables")).await;
    };
    write().await;
    let erasure = succeeds("a purge", Cluster::new(&client).purge()).await;
    assert_eq!(erasure.histories, [NAME]);
    let first = member.history().next().await.unwrap().unwrap();
    assert!(matches!(first.command, Command::Pad(text) if text == PRIVATE));
    member.forget_history().await.unwrap();
    purge(&client).await;
    assert!(!has_traces(&site, "a"));

    write().await;
    close(member, &server).await;
    succeeds("a drop", Cluster::new(&client).drop(NAME)).await;
    assert!(!has_traces(&site, "a"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drop_erases_all_files_of_a_machines_tables() {
    let (site, server, client) = one_server().await;
    let member = open(&server.node);
    fill(&member).await;
    until("a file has the row", || has_traces(&site, "a/tables")).await;
    close(member, &server).await;
    let erasure = succeeds("a drop", Cluster::new(&client).drop(NAME)).await;
    assert!(erasure.pending.is_empty(), "{erasure:?}");
    assert!(!has_traces(&site, "a"));
    assert!(files(&site, "a").is_empty());

    let member = open(&server.node);
    assert_eq!(execute(&member, Command::Read(0)).await, None);
}

/// Makes `first` replace its log, and checks that a new member on `node` copies all rows.
async fn check_copy(first: &Member<Archive>, node: &Network) -> Member<Archive> {
    for _ in 0..32 {
        execute(first, Command::Pad("-".repeat(512 << 10))).await;
    }
    let second = open(node);
    succeeds("online", second.online()).await;
    check_rows(&second, 0..ROWS).await;
    let has_replayed = second.query_local(Query::HasAppliedFirstRow).await;
    assert_eq!(has_replayed, Ok(Some("false".to_owned())));
    second
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_a_data_directory_copies_the_rows_of_one_with_files() {
    let site = Site::new().await;
    let durable = start_node(site.durable("a")).await;
    let first = open(&durable);
    fill(&first).await;
    until("a file", || !files(&site, "a").is_empty()).await;
    let in_memory = start_node(site.builder()).await;
    drop(check_copy(&first, &in_memory).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_data_directory_makes_files_of_the_rows_of_one_without() {
    let site = Site::new().await;
    let in_memory = start_node(site.builder()).await;
    let first = open(&in_memory);
    fill(&first).await;
    let durable = start_node(site.durable("a")).await;
    let second = check_copy(&first, &durable).await;
    until("a file", || !files(&site, "a").is_empty()).await;
    check_rows(&second, 0..ROWS).await;
}

// Guarantees: M9
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bit_that_flips_on_a_running_server_is_in_no_result() {
    let site = Site::new().await;
    let (mut servers, client) = (three(&site).await, site.client().await);
    let mut members: Vec<_> = servers.iter().map(|server| open(&server.node)).collect();
    fill(&members[0]).await;
    // With a removed row, the purge puts all others into files, and stores a snapshot.
    execute(&members[0], Command::Remove(ROWS - 1)).await;
    purge(&client).await;

    // A restart empties the caches, which would hide the damage.
    drop(members.pop());
    servers.pop().unwrap().stop().await;
    let server = launch(site.keeper("c", 3)).await;
    let member = open(&server.node);
    succeeds("online", member.online()).await;
    let size = |file: &PathBuf| fs::metadata(file).unwrap().len();
    let path = files(&site, "c").into_iter().max_by_key(size).unwrap();
    let mut damaged = fs::read(&path).unwrap();
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    file.write_all_at(&damaged[middle..=middle], middle as u64)
        .unwrap();

    for key in 0..ROWS - 1 {
        let outcome = execute(&member, Command::Read(key)).await;
        assert!(outcome == Some(text(key)), "row {key} differs");
    }
    check_rows(&member, 0..ROWS - 1).await;
    let is_replaced = || !fs::read(&path).is_ok_and(|bytes| bytes == damaged);
    until("the file is replaced", is_replaced).await;
    ready(&server.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_is_from_one_moment_although_rows_and_the_leader_change() {
    let site = Site::new().await;
    let (servers, client) = (three(&site).await, site.client().await);
    let members: Vec<_> = servers.iter().map(|server| open(&server.node)).collect();
    let archive = ClientOf::<Archive>::new(&client, NAME).with_timeout(seconds(60));
    fill(&archive).await;
    let (mut export, mut lines) = (archive.export(), Vec::new());
    while let Some(line) = export.next().await.unwrap() {
        lines.push(line.to_json());
        if lines.len() == 2 {
            let leader = || members[0].status().leader;
            let before = leader();
            for member in &members {
                member.transfer_leadership(None);
            }
            until("another leader", || {
                leader().is_some() && leader() != before
            })
            .await;
            execute(&archive, Command::Remove(ROWS - 1)).await;
        }
    }
    assert_eq!(lines.len() as u32, 1 + ROWS);
    assert!((0..ROWS).all(|key| lines[1 + key as usize].contains(&text(key))));
}

/// No command or query reads the file, so only the members' own checks can find the damage.
// Guarantees: M9
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_to_an_unread_file_is_repaired_or_else_reported_by_every_server() {
    let site = Site::new().await;
    let servers = three(&site).await;
    let members: Vec<_> = servers.iter().map(|server| open(&server.node)).collect();
    fill(&members[0]).await;
    let names = ["a", "b", "c"];
    let is_intact = |path: &PathBuf| mosaik_storage::tables::is_intact(path).unwrap_or(false);
    let intact = |name| files(&site, name).into_iter().find(is_intact);
    let damages: [fn(PathBuf); 3] = [
        |path| fs::remove_file(path).unwrap(),
        |path| fs::write(path, "").unwrap(),
        |path| {
            let file = fs::OpenOptions::new().write(true).open(path).unwrap();
            file.write_all_at(b"damage", 1 << 20).unwrap();
        },
    ];
    let are_all_intact = || names.iter().all(|name| intact(name).is_some());
    for (name, damage) in names.into_iter().zip(damages) {
        until("each server has the file", are_all_intact).await;
        damage(intact(name).unwrap());
    }
    until("each server has the file", are_all_intact).await;

    // A server that has the file open could still supply a removed one.
    for path in names.map(|name| intact(name).unwrap()) {
        fs::write(path, "").unwrap();
    }
    for server in &servers {
        let found = problem(&server.node, "no other member has supplied").await;
        assert_eq!(found.kind, "damaged table");
    }
}

/// A member in memory has no files to supply, so the other one needs its whole state.
// Guarantees: M9
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_file_nobody_has_takes_another_state_while_running_and_at_its_start() {
    let site = Site::new().await;
    let in_memory = start_node(site.builder()).await;
    let first = open(&in_memory);
    fill(&first).await;
    for _ in 0..32 {
        execute(&first, Command::Pad("-".repeat(512 << 10))).await;
    }
    let durable = start_node(site.durable("a")).await;
    let second = open(&durable);
    succeeds("online", second.online()).await;
    until("a file", || !files(&site, "a").is_empty()).await;
    let is_replaced = || {
        let is_intact = |path: &PathBuf| mosaik_storage::tables::is_intact(path).unwrap_or(false);
        files(&site, "a").iter().any(is_intact)
    };

    fs::write(&files(&site, "a")[0], "damaged").unwrap();
    // The other member has the outcome, if this one has none.
    assert!(execute(&second, Command::Read(0)).await == Some(text(0)));
    execute(&first, Command::AddTexts(ROWS..ROWS + 1)).await;
    assert!(execute(&second, Command::Read(ROWS)).await == Some(text(ROWS)));
    check_rows(&second, 0..ROWS).await;
    until("a new file", is_replaced).await;

    drop(second);
    durable.close().await;
    fs::remove_dir_all(site.directory.file("a").join("tables")).unwrap();
    let durable = start_node(site.durable("a")).await;
    let second = open(&durable);
    succeeds("online", second.online()).await;
    check_rows(&second, 0..=ROWS).await;
    until("a new file", is_replaced).await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_refuses_commands_but_not_queries_until_there_is_room() {
    const INSIDE: &str = "MOSAIK_TEST_SMALL_DISK";
    if std::env::var(INSIDE).is_err() {
        let test =
            "keepers::tables::a_full_disk_refuses_commands_but_not_queries_until_there_is_room";
        return small_disk::run_test(test, 320, (INSIDE, "1"));
    }
    let (site, server, _client) = one_server().await;
    let member = open(&server.node);
    succeeds("online", member.online()).await;
    // The store still has room, and tables must leave that.
    let filler = site.directory.file("filler");
    fs::write(&filler, vec![1; 150 << 20]).unwrap();
    execute(&member, Command::AddTexts(0..ROWS)).await;
    let found = problem(&server.node, "tables cannot be written").await;
    assert_eq!(found.kind, "no room for rows");
    let impatient = member.with_timeout(Duration::from_millis(500));
    let refused = impatient.execute(Command::Remove(0)).await;
    assert!(matches!(refused, Err(Error::Unavailable(_))), "{refused:?}");
    check_rows(&member, 0..ROWS).await;

    fs::remove_file(filler).unwrap();
    execute(&member, Command::Remove(0)).await;
    assert_eq!(files(&site, "a").len(), 1);
    check_rows(&member, 1..ROWS).await;
    ready(&server.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_over_too_many_rows_is_refused_and_the_next_one_is_answered() {
    let (_site, server, client) = one_server().await;
    let _member = open(&server.node);
    let archive = ClientOf::<Archive>::new(&client, NAME).with_timeout(seconds(60));
    execute(&archive, Command::AddNumbers(0..101_000)).await;
    let refused = archive.query(Query::SumOfFirst(101_000)).await;
    assert!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
    let answer = archive.query(Query::SumOfFirst(99_000)).await;
    assert_eq!(answer, Ok(Some("99000".to_owned())));
}
