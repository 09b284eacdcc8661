//! A client's commands beside its writes to a map, and a member's beside those of a plain group.

use {
    crate::{
        end::job::Result,
        fleet::{Fleet, READY_TIMEOUT},
        load,
        measure::{WARM_UP, median_of},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik::{
        Network, PeerId, UniqueId,
        collections::Map,
        groups::{ApplyContext, LogReplaySync, StateMachine},
        machines::{Context, Machine},
        primitives::encoding::{deserialize, try_serialize_to_writer},
    },
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, io},
    tokio::io::{AsyncBufReadExt, BufReader},
};

const VALUE: Bytes = Bytes::from_static(&[7; 256]);
const CALLERS: [u64; 2] = [64, 1];
const ROUNDS: usize = 5;
const WINDOW: Duration = Duration::from_secs(2);

/// The same logic, as a machine and as a plain state machine.
#[derive(Default, Serialize, Deserialize)]
struct Table(BTreeMap<u64, Bytes>);

impl Machine for Table {
    type Command = (u64, Bytes);
    type Outcome = u64;
    type Query = ();
    type Answer = ();
    type Output = ();

    fn apply(&mut self, (key, value): (u64, Bytes), _: &mut Context<'_, Self>) -> u64 {
        self.0.insert(key, value);
        self.0.len() as u64
    }

    fn query(&self, (): ()) {}
}

impl StateMachine for Table {
    type Command = (u64, Bytes);
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        "table".into()
    }

    fn apply(&mut self, command: (u64, Bytes), context: &dyn ApplyContext) {
        self.apply_with_result(command, context);
    }

    fn apply_with_result(
        &mut self,
        (key, value): (u64, Bytes),
        _: &dyn ApplyContext,
    ) -> Option<u64> {
        self.0.insert(key, value);
        Some(self.0.len() as u64)
    }

    fn query(&self, (): ()) -> u64 {
        self.0.len() as u64
    }

    fn save(&self, mut out: &mut dyn io::Write) -> io::Result<bool> {
        try_serialize_to_writer(self, &mut out).map_err(io::Error::other)?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        *self = deserialize(bytes).map_err(io::Error::other)?;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

mosaik::machine!(Tables = Table, "table");

/// Returns how often a second `callers` complete `write`.
async fn rate(callers: u64, write: impl AsyncFn(u64) -> Result<()>) -> Result<f64> {
    let write = &write;
    let writes = || (0..callers).map(|key| async move || write(key).await);
    load::count(WARM_UP, writes()).await?;
    load::rate(WINDOW, writes()).await
}

/// Measures both kinds of write in turn, and describes their medians.
async fn compare(
    callers: u64,
    ours: impl AsyncFn(u64) -> Result<()>,
    theirs: impl AsyncFn(u64) -> Result<()>,
) -> Result<String> {
    let (mut rates, mut others, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let pair = (rate(callers, &ours).await?, rate(callers, &theirs).await?);
        rates.push(pair.0);
        others.push(pair.1);
        ratios.push(pair.0 / pair.1);
    }
    let [rate, other, ratio] = [&mut rates, &mut others, &mut ratios].map(|all| median_of(all));
    let (least, most) = (ratios[0], ratios[ROUNDS - 1]);
    Ok(format!(
        "{callers} callers: {rate:.0}/s against {other:.0}/s, ratio {ratio:.2} ({least:.2} to {most:.2})"
    ))
}

/// Obeys the lines of standard input: `measure`, or the id of the server that is to lead.
pub(super) async fn member(network: &Network) -> Result<()> {
    let machine = Tables::member(network)?;
    let plain = network.groups().with_key("plain");
    let plain = plain.with_state_machine_fn(Table::default).join();
    println!("{}", network.local().id());
    let mut orders = BufReader::new(tokio::io::stdin()).lines();
    while let Some(order) = orders.next_line().await? {
        if let Ok(leader) = order.parse::<PeerId>() {
            machine.transfer_leadership(Some(leader));
            plain.transfer_leadership(Some(leader));
            continue;
        }
        machine.when().is_leader().await;
        plain.when().is_leader().await;
        for callers in CALLERS {
            let ours = async |key| Ok(machine.execute((key, VALUE)).await.map(drop)?);
            let theirs = async |key| Ok(plain.execute_with_result((key, VALUE)).await.map(drop)?);
            println!("{}", compare(callers, ours, theirs).await?);
        }
    }
    Ok(())
}

pub(super) async fn measure() -> Result<()> {
    let (client, mut fleet) = Fleet::with_client(super::program("table")?, 3).await?;
    let machine = Tables::client(&client);
    let map = Map::<u64, Bytes>::client(&client, "table");
    for callers in CALLERS {
        let ours = async |key| Ok(machine.execute((key, VALUE)).await.map(drop)?);
        let theirs = async |key| Ok(map.insert(key, VALUE).await.map(drop)?);
        let compared = compare(callers, ours, theirs).await?;
        println!("a client's commands, against its map writes; {compared}");
    }

    let leader = fleet.servers[0].process.wait_lines(1).remove(0);
    for server in &mut fleet.servers {
        server.process.write(&format!("{leader}\n"));
    }
    let leader = &mut fleet.servers[0].process;
    leader.write("measure\n");
    let all = |lines: &[String]| (lines.len() > CALLERS.len()).then(|| lines[1..].to_vec());
    let lines = leader.written_within(READY_TIMEOUT, all);
    for compared in lines.ok_or("the leader has failed")? {
        println!("the leader's commands, against a plain group's; {compared}");
    }
    Ok(())
}
