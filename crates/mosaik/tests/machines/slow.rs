//! Queries that take longer than a client's first attempt.

use {
    super::three,
    core::{
        sync::atomic::{AtomicU32, Ordering},
        time::Duration,
    },
    mosaik::machines::{Context, Machine},
    serde::{Deserialize, Serialize},
    std::thread,
};

/// How often each of the two machines has begun a query.
static RUNS: [AtomicU32; 2] = [const { AtomicU32::new(0) }; 2];

#[derive(Default, Serialize, Deserialize)]
struct Report<const FREEZES: bool>(u64);

impl<const FREEZES: bool> Machine for Report<FREEZES> {
    type Answer = u64;
    type Command = u64;
    type Outcome = ();
    type Output = ();
    type Query = ();

    fn apply(&mut self, amount: u64, _: &mut Context<'_, Self>) {
        self.0 += amount;
    }

    fn query(&self, (): ()) -> u64 {
        RUNS[usize::from(FREEZES)].fetch_add(1, Ordering::Relaxed);
        thread::sleep(Duration::from_millis(3_500));
        self.0
    }

    fn freeze(&self) -> Option<Self> {
        FREEZES.then_some(Self(self.0))
    }
}

async fn is_answered_once<const FREEZES: bool>() {
    let members = three::<Report<FREEZES>>().await;
    let report = members[1].1.with_timeout(testkit::seconds(30));
    report.execute(5).await.unwrap();
    assert_eq!(report.query(()).await, Ok(5));
    assert_eq!(RUNS[usize::from(FREEZES)].load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_slow_query_runs_once_and_is_answered() {
    tokio::join!(is_answered_once::<false>(), is_answered_once::<true>());
}
