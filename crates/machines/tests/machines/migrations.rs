//! Migrations: in the simulation, and in scripted histories.

use {
    crate::{
        group::{Group, build},
        seeded::seeds,
    },
    core::time::Duration,
    mosaik_machines::{
        Build, Content, Context, Entry, Error, Machine, Migration, PartName, Reply, Stopped, Table,
        Tables,
        simulation::{Random, Simulation},
    },
    serde::{Deserialize, Serialize},
};

/// The conversions panic at this amount.
const CURSED: u32 = 666_666;
/// The state's conversion panics at this label.
const UNLUCKY: &str = "unlucky";

#[derive(Default, Serialize, Deserialize)]
struct Old {
    accounts: Table<u32, u32>,
    notes: Table<u32, String>,
    junk: Table<u32, u32>,
    total: u32,
    label: String,
}

#[derive(Serialize, Deserialize)]
enum OldCommand {
    Set(u32, u32),
    /// Sets a timer for the next day.
    Later(u32, u32),
    Label(String),
}

impl Machine for Old {
    type Command = OldCommand;
    type Outcome = u64;
    type Query = u8;
    type Answer = u64;
    type Output = ();

    fn tables(&mut self, all: &mut Tables<'_>) {
        all.add("accounts", &mut self.accounts);
        all.add("notes", &mut self.notes);
        all.add("junk", &mut self.junk);
    }

    fn apply(&mut self, command: OldCommand, cx: &mut Context<'_, Self>) -> u64 {
        match command {
            OldCommand::Set(account, amount) => {
                self.total += amount;
                self.total -= self.accounts.get(&account).unwrap_or(0);
                self.accounts.insert(&account, &amount).unwrap();
                self.notes.insert(&account, &amount.to_string()).unwrap();
                self.junk.insert(&account, &0).unwrap();
            }
            OldCommand::Later(account, amount) => {
                let due = cx.time() + Duration::from_hours(24);
                cx.at(due, account.to_string(), &OldCommand::Set(account, amount));
            }
            OldCommand::Label(label) => self.label = label,
        }
        self.total.into()
    }

    fn query(&self, account: u8) -> u64 {
        self.accounts.get(&account.into()).unwrap_or(0).into()
    }
}

#[derive(Serialize, Deserialize)]
struct Account {
    cents: u64,
}

/// Has lost a field and a table, and counts cents. The last build has no migration.
#[derive(Default, Serialize, Deserialize)]
struct New<const VERSION: u32 = 2, const MIGRATES: bool = true> {
    accounts: Table<u64, Account>,
    notes: Table<u32, String>,
    total: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct Assign {
    account: u64,
    cents: u64,
}

fn cents(amount: u32) -> u64 {
    assert!(amount != CURSED, "the amount is cursed");
    u64::from(amount) * 100
}

impl<const VERSION: u32, const MIGRATES: bool> Machine for New<VERSION, MIGRATES> {
    type Command = Assign;
    type Outcome = u64;
    type Query = u8;
    type Answer = u64;
    type Output = ();

    const VERSION: u32 = VERSION;
    const OLDEST: u32 = if MIGRATES { 1 } else { 2 };

    fn migration() -> Option<Migration<Self>> {
        let state = |old: Old| {
            assert!(old.label != UNLUCKY, "the label is unlucky");
            let total = Some(u64::from(old.total) * 100);
            Self {
                total,
                notes: old.notes,
                ..Self::default()
            }
        };
        let command = |old| match old {
            OldCommand::Set(account, amount) => Assign {
                account: account.into(),
                cents: cents(amount),
            },
            _ => unreachable!("timers only set accounts"),
        };
        let migration = Migration::new(state).commands(command);
        MIGRATES.then(|| {
            migration.table("accounts", |amount| Account {
                cents: cents(amount),
            })
        })
    }

    fn tables(&mut self, all: &mut Tables<'_>) {
        all.add("accounts", &mut self.accounts);
        all.add("notes", &mut self.notes);
    }

    fn apply(&mut self, Assign { account, cents }: Assign, _: &mut Context<'_, Self>) -> u64 {
        let total = self.total.get_or_insert(0);
        *total += cents;
        *total -= self.accounts.get(&account).map_or(0, |old| old.cents);
        self.accounts.insert(&account, &Account { cents }).unwrap();
        self.notes
            .insert(&(account as u32), &String::new())
            .unwrap();
        *total
    }

    fn query(&self, account: u8) -> u64 {
        self.accounts
            .get(&account.into())
            .map_or(0, |found| found.cents)
    }
}

// Guarantees: M12
#[test]
fn money_is_conserved_through_faults_during_a_migration() {
    let number = |random: &mut Random, bound| random.below(bound) as u32;
    let old = Simulation::<Old>::new()
        .commands(move |random| OldCommand::Set(number(random, 60), number(random, 1_000)))
        .commands(move |random| OldCommand::Later(number(random, 8), number(random, 1_000)));
    let new = Simulation::<New>::new()
        .commands(|random| Assign {
            account: random.below(60),
            cents: random.below(1_000),
        })
        .invariant(|books| {
            let sum: u64 = books
                .accounts
                .iter()
                .map(|(_, account)| account.cents)
                .sum();
            let is_whole = Some(sum) == books.total && books.notes.len() == books.accounts.len();
            is_whole.ok_or_else(|| format!("the accounts have {sum} of {:?}", books.total))
        });
    let simulation = old.with_duration(Duration::from_secs(6)).upgrade_to(new);
    let report = simulation.run_seeds(seeds()).unwrap();
    assert_eq!(report.activations, seeds().end - seeds().start);
    assert!(report.files > 0 && report.timers > 0, "{report:?}");
}

/// Returns three members of the new build, with 100 accounts and a timer of the old one.
fn deployed() -> Group {
    let mut group = Group::with_files::<Old>(3);
    for account in 0..100 {
        group.execute(&OldCommand::Set(account, account)).unwrap();
    }
    group.execute(&OldCommand::Later(1, 7)).unwrap();
    (0..3).for_each(|member| group.restart::<New>(member));
    group
}

/// Returns the entry that follows a trial.
fn tried(group: &mut Group, version: u32) -> Result<Entry, Error> {
    let Some(Reply::Roll(roll)) = group.append(Entry::RollCall) else {
        panic!("no member runs");
    };
    for member in 0..3 {
        group.do_duties(member);
    }
    loop {
        let voters = group.voters();
        match group.replica(0).activation(version, roll, voters)?.unwrap() {
            trial @ Entry::Try { .. } => drop(group.append(trial)),
            entry => return Ok(entry),
        }
    }
}

fn convert_all(group: &mut Group) {
    while !group.replica(0).gauges().is_empty() {
        assert!(group.do_duties(0));
    }
    group.settle();
}

// Guarantees: M12
#[test]
pub(crate) fn a_migration_that_fails_is_refused_before_and_after_its_trial() {
    let label = |text: &str| OldCommand::Label(text.to_owned());
    for (harm, remedy, cause) in [
        (
            OldCommand::Set(5, CURSED),
            OldCommand::Set(5, 5),
            "the row 5 does not fit",
        ),
        (
            OldCommand::Later(5, CURSED),
            OldCommand::Later(5, 5),
            "a timer cannot be converted",
        ),
        (label(UNLUCKY), label(""), "the label is unlucky"),
    ] {
        let mut group = deployed();
        let activation = tried(&mut group, 2).unwrap();
        group.execute(&harm).unwrap();
        // The harm moves into an older file.
        for account in 200..260 {
            group.execute(&OldCommand::Set(account, 1)).unwrap();
        }
        let Some(Reply::NotActivated(late)) = group.append(activation) else {
            panic!("{cause}: the activation has not been refused");
        };
        group.now += Duration::from_mins(2);
        let early = tried(&mut group, 2).unwrap_err();
        assert!(
            late == early && late.to_string().contains(cause),
            "{late}; {early}"
        );
        assert_eq!((group.active().version(), group.query(2, 9)), (1, Ok(9)));

        group.restart::<Old>(1);
        group.execute(&remedy).unwrap();
        group.restart::<New>(1);
        let activation = tried(&mut group, 2).unwrap();
        assert_eq!(group.append(activation), Some(Reply::Done));
        convert_all(&mut group);
        assert_eq!(
            [0, 1, 2].map(|member| group.query(member, 5)),
            [Ok(500), Ok(500), Ok(500)]
        );
    }
}

#[test]
fn members_that_activate_at_once_keep_each_others_trials() {
    let mut group = deployed();
    let first = tried(&mut group, 2).unwrap();
    let Entry::Migrate { roll, voters, .. } = first.clone() else {
        panic!("the trial has passed");
    };
    let trial = group.replica(1).activation(2, roll, voters).unwrap();
    assert!(matches!(trial, Some(Entry::Try { .. })));
    group.append(trial.unwrap());
    assert_eq!(group.append(first), Some(Reply::Done));
}

#[test]
fn a_migration_is_needed_until_its_rows_and_timers_are_converted() {
    let mut group = deployed();
    let activation = tried(&mut group, 2).unwrap();
    group.append(activation);
    group.append(Entry::Convert(10));
    let assign = Assign {
        account: 99,
        cents: 0,
    };
    assert_eq!(
        (group.execute(&assign), group.query(1, 50)),
        (Ok(485_100), Ok(5_000))
    );
    let export = group.replica(0).export().unwrap();
    let Content::Rows(_, rows) = export.part(&PartName::Rows(0, Vec::new())).unwrap().content
    else {
        panic!("a table has rows");
    };
    assert_eq!(postcard::from_bytes(&rows[50].1), Ok(5_000_u64));

    let halfway = group.save(0);
    group.start(2, build::<New<2, false>>(), Some(&halfway), None);
    let stopped = group.stopped(2);
    assert!(
        matches!(
            stopped,
            Some(Stopped::Unreadable {
                what: "the migration",
                ..
            })
        ),
        "{stopped:?}"
    );
    for member in 0..3 {
        group.start(member, build::<New<3>>(), Some(&halfway), None);
        group.do_duties(member);
    }
    let refusal = tried(&mut group, 3).unwrap_err().to_string();
    assert!(refusal.contains("still converting"), "{refusal}");

    convert_all(&mut group);
    for member in 0..3 {
        group.restart_from::<New<2, false>>(member, &group.save(member));
    }
    group.now += Duration::from_hours(25);
    group.settle();
    assert_eq!(
        [1, 50].map(|account| group.query(2, account)),
        [Ok(700), Ok(5_000)]
    );
}

#[test]
fn a_migration_needs_a_higher_version() {
    let refusal = Build::of::<New<1>>().unwrap_err().to_string();
    assert!(refusal.contains("a `VERSION` above 1"), "{refusal}");
}
