//! The types of the old and the new version of the service.

use {
    mosaik::{Datum, collections::Value},
    serde::{Deserialize, Serialize},
};

/// The parts of the service that differ between its versions.
pub(super) trait Version: 'static {
    type Account: Value + Default;
    type Job: Value;
    type Event: Datum;
    const IS_NEW: bool;

    fn deposit(account: Self::Account) -> Self::Account;
    fn job(deposit: u64) -> Self::Job;
    fn finished(deposit: u64, job: &Self::Job) -> Self::Event;
}

pub(super) mod old {
    use super::{Deserialize, Serialize, Version};

    pub struct Old;

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    pub struct Account {
        balance: u64,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub enum Job {
        Receipt,
    }

    #[derive(Debug, Serialize, Deserialize)]
    pub struct Event {
        pub deposit: u64,
    }

    impl Version for Old {
        type Account = Account;
        type Job = Job;
        type Event = Event;
        const IS_NEW: bool = false;

        fn deposit(account: Account) -> Account {
            Account {
                balance: account.balance + 1,
            }
        }

        fn job(_: u64) -> Job {
            Job::Receipt
        }

        fn finished(deposit: u64, _: &Job) -> Event {
            Event { deposit }
        }
    }
}

/// The new version adds a field to accounts and to events, and a kind of job.
pub(super) mod new {
    use super::{Deserialize, Serialize, Version};

    pub struct New;

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    pub struct Account {
        #[serde(default)]
        pub points: u64,
        pub balance: u64,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub enum Job {
        Receipt,
        Bonus { points: u64 },
    }

    #[derive(Debug, Serialize, Deserialize)]
    pub struct Event {
        pub deposit: u64,
        #[serde(default)]
        pub is_bonus: bool,
    }

    pub const fn earns_bonus(deposit: u64) -> bool {
        deposit.is_multiple_of(4)
    }

    impl Version for New {
        type Account = Account;
        type Job = Job;
        type Event = Event;
        const IS_NEW: bool = true;

        fn deposit(account: Account) -> Account {
            Account {
                points: account.points + 1,
                balance: account.balance + 1,
            }
        }

        fn job(deposit: u64) -> Job {
            if earns_bonus(deposit) {
                Job::Bonus { points: 1 }
            } else {
                Job::Receipt
            }
        }

        fn finished(deposit: u64, job: &Job) -> Event {
            let is_bonus = *job != Job::Receipt;
            Event { deposit, is_bonus }
        }
    }
}
