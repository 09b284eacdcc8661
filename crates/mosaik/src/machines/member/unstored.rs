//! [`Unstored`]: the problems of one shard's exporters.

use {
    super::host::Host,
    core::time::Duration,
    mosaik_peers::util::inspection::problem_kind,
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
    tokio::{sync::Notify, time::timeout},
};

/// How long it is reported that a shard or its topic has gone back. Nothing undoes that.
const REWOUND_LIFETIME: Duration = Duration::from_hours(1);

/// A group has one problem of each kind, which the exporters of all its topics share.
pub(super) struct Unstored {
    host: Host,
    /// Why each topic takes no outputs.
    failures: Mutex<BTreeMap<String, String>>,
    rewound: Notify,
}

impl Unstored {
    pub(super) fn new(host: Host) -> Arc<Self> {
        Arc::new(Self {
            host,
            failures: Mutex::default(),
            rewound: Notify::new(),
        })
    }

    fn show(&self, failures: &BTreeMap<String, String>) {
        let Some((topic, why)) = failures.first_key_value() else {
            let shared = self.host.group.shared();
            return shared.withdraw(problem_kind::UNSTORED_OUTPUTS);
        };
        self.host.raise(
            problem_kind::UNSTORED_OUTPUTS,
            false,
            format!("the topic {topic:?} takes no outputs: {why}"),
            "Check that the members' program runs a `mosaik::keepers::Server` with the machine's validators, and see `mosaik inspect topics`. \
             The machine refuses commands once 16,384 outputs or 16 MiB are waiting.",
        );
    }

    pub(super) fn fail(&self, topic: &str, why: &mosaik_topics::Error) {
        let mut failures = self.failures.lock();
        failures.insert(topic.to_owned(), why.to_string());
        self.show(&failures);
    }

    pub(super) fn succeed(&self, topic: &str) {
        let mut failures = self.failures.lock();
        if failures.remove(topic).is_some() {
            self.show(&failures);
        }
    }

    /// Reports that the topic's last output from this shard is not in the shard's history.
    pub(super) fn report_rewound(&self, topic: &str) {
        self.host.raise(
            problem_kind::REWOUND_OUTPUTS,
            false,
            format!(
                "the topic {topic:?} or the machine has gone back, so the topic lacks outputs, or has some of commands that were undone"
            ),
            "Compare what the workers have done with the machine's state. New outputs are published as usual.",
        );
        self.rewound.notify_one();
    }

    /// Withdraws the problems that no exporter will. `topic` is that of the outputs without a name,
    /// whose exporter does not run while none is waiting.
    #[mosaik_macros::precompiled]
    pub(super) async fn withdraw(self: Arc<Self>, topic: String) {
        let failures = async {
            let mut status = self.host.status.clone();
            while status.changed().await.is_ok() {
                if status.borrow_and_update().held_outputs == 0 {
                    self.succeed(&topic);
                }
                if self.host.leads().is_none() {
                    let mut failures = self.failures.lock();
                    if !core::mem::take(&mut *failures).is_empty() {
                        self.show(&failures);
                    }
                }
            }
        };
        let rewound = async {
            loop {
                self.rewound.notified().await;
                while timeout(REWOUND_LIFETIME, self.rewound.notified())
                    .await
                    .is_ok()
                {}
                let shared = self.host.group.shared();
                shared.withdraw(problem_kind::REWOUND_OUTPUTS);
            }
        };
        tokio::select! {
            () = failures => {}
            () = rewound => {}
        }
    }
}
