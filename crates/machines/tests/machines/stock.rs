//! Upgrades a map to a table, and then gives the table wider keys and another field.

use {
    crate::seeded::seeds,
    core::fmt::Debug,
    mosaik_machines::{
        Context, Key, Machine, Table, Tables,
        simulation::{Failure, Simulation},
    },
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    std::collections::BTreeMap,
};

/// A count and a price.
type Numbers = (u64, u64);

trait Row: From<Numbers> + Into<Numbers> + Serialize + DeserializeOwned + Send + 'static {}

#[derive(Clone, Serialize, Deserialize)]
struct Counted {
    count: u64,
}

#[derive(Serialize, Deserialize)]
struct Priced {
    #[serde(default)]
    price: u64,
    count: u64,
}

impl From<Numbers> for Counted {
    fn from((count, _): Numbers) -> Self {
        Self { count }
    }
}

impl From<Counted> for Numbers {
    fn from(row: Counted) -> Self {
        (row.count, 0)
    }
}

impl From<Numbers> for Priced {
    fn from((count, price): Numbers) -> Self {
        Self { price, count }
    }
}

impl From<Priced> for Numbers {
    fn from(row: Priced) -> Self {
        (row.count, row.price)
    }
}

impl Row for Counted {}
impl Row for Priced {}

/// Where a build keeps its items.
trait Items: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    fn list(&mut self, _: &mut Tables<'_>) {}
    fn replace(&mut self, key: u64, row: Option<Numbers>) -> Option<Numbers>;
    fn all(&self) -> Vec<(u64, Numbers)>;
}

impl Items for BTreeMap<u16, Counted> {
    fn replace(&mut self, key: u64, row: Option<Numbers>) -> Option<Numbers> {
        let old = self.remove(&(key as u16));
        self.extend(row.map(|row| (key as u16, row.into())));
        old.map(Into::into)
    }

    fn all(&self) -> Vec<(u64, Numbers)> {
        let rows = self.clone().into_iter();
        rows.map(|(key, row)| (key.into(), row.into())).collect()
    }
}

impl<K: Key + TryFrom<u64, Error: Debug> + Into<u64>, V: Row> Items for Table<K, V> {
    fn list(&mut self, all: &mut Tables<'_>) {
        all.add("items", self);
    }

    fn replace(&mut self, key: u64, row: Option<Numbers>) -> Option<Numbers> {
        let swap = |old: &mut Option<V>| core::mem::replace(old, row.map(Into::into));
        let old = self.update(&key.try_into().unwrap(), swap);
        old.unwrap().map(Into::into)
    }

    fn all(&self) -> Vec<(u64, Numbers)> {
        let rows = self.iter();
        rows.map(|(key, row)| (key.into(), row.into())).collect()
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(bound = "")]
struct Stock<I: Items, const VERSION: u32, const OLDEST: u32 = 1> {
    items: I,
    twin: BTreeMap<u64, Numbers>,
}

impl<I: Items, const VERSION: u32, const OLDEST: u32> Machine for Stock<I, VERSION, OLDEST> {
    const VERSION: u32 = VERSION;
    const OLDEST: u32 = OLDEST;
    type Command = (u64, Option<Numbers>);
    type Outcome = Option<Numbers>;
    type Query = ();
    type Answer = ();
    type Output = ();

    fn tables(&mut self, all: &mut Tables<'_>) {
        self.items.list(all);
    }

    fn apply(&mut self, (key, row): Self::Command, cx: &mut Context<'_, Self>) -> Option<Numbers> {
        let (key, row) = match cx.version() {
            ..3 => (key % 1_000, row.map(|(count, _)| (count, 0))),
            3.. => (key, row),
        };
        let old = self.items.replace(key, row);
        assert_eq!(old, self.twin.remove(&key));
        self.twin.extend(row.map(|row| (key, row)));
        old
    }

    fn query(&self, (): ()) {}

    fn upgrade(&mut self, to: u32) {
        let (key, row) = (u64::from(to), (7, u64::from(to >= 3)));
        self.items.replace(key, Some(row));
        self.twin.insert(key, row);
    }
}

fn simulation<I: Items, const VERSION: u32, const OLDEST: u32>()
-> Simulation<Stock<I, VERSION, OLDEST>> {
    Simulation::<Stock<I, VERSION, OLDEST>>::new()
        .commands(|random| {
            let key = random.below(60) + random.pick(&[0, 1_000_000]);
            let row = (random.bits(), random.below(500));
            (key, random.chance(0.8).then_some(row))
        })
        .invariant(|stock| {
            let (found, expected) = (stock.items.all(), Vec::from_iter(stock.twin.clone()));
            (found == expected).ok_or_else(|| format!("{found:?} is not {expected:?}"))
        })
}

#[test]
fn a_map_becomes_a_table_whose_keys_and_rows_then_grow() -> Result<(), Failure> {
    let report = simulation::<BTreeMap<u16, Counted>, 1, 1>()
        .upgrade_to(simulation::<Table<u16, Counted>, 2, 1>())
        .upgrade_to(simulation::<Table<u64, Priced>, 3, 2>())
        .upgrade_to(simulation::<Table<u64, Priced>, 3, 3>())
        .run_seeds(seeds())?;
    println!("{report:#?}");
    assert_eq!(report.activations, 2 * (seeds().end - seeds().start));
    assert!(report.files > 0 && report.repairs > 0, "{report:?}");
    Ok(())
}
