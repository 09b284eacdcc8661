//! Asks the servers which services may use this node's streams and functions.

use {
    super::{Locator, wire::Request},
    core::time::Duration,
    mosaik_peers::{
        credentials::{Access, Question, Verdicts},
        util::Backoff,
    },
};

const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// Answers the questions of `access` with `ask`, and repeats those that get no answer.
pub(in crate::cluster) async fn follow_permits<F: Future<Output = Option<Verdicts>>>(
    access: &Access,
    ask: impl Fn(Vec<Question>) -> F,
) {
    let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
    loop {
        let questions = access.questions().await;
        let verdicts = ask(questions.clone()).await;
        if access.settle(&questions, verdicts) {
            backoff.reset();
        } else {
            tokio::time::sleep(backoff.next_jittered()).await;
        }
    }
}

impl Locator {
    pub(in crate::cluster) async fn verdicts(&self, questions: Vec<Question>) -> Option<Verdicts> {
        let request = Request {
            questions,
            stamp: self.handshake_stamp(None),
            ..Request::default()
        };
        let reply = self.ask(&request).await;
        if let Some(refusal) = &reply.refusal {
            debug!(%refusal, "no verdict on grants");
        }
        reply.verdicts
    }
}
