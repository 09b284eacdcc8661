//! The operator's side of a succession: freeze the old deployment, then sign its successor.

use {
    crate::{
        Error, Untyped,
        follower::describe,
        service::{Order, Service, ServiceHandles, Standing},
        version::Handover,
    },
    core::time::Duration,
    mosaik::{
        Digest, Network, SecretKey,
        deployments::{BindError, BindOptions, Deployment, Successor},
        functions::CallError,
    },
    tokio::time::{Instant, sleep},
    zipnet_core::{Freeze, Params, Refusal, SigningKey},
};

const ORDER_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(200);

impl Untyped {
    /// See [`Zipnet::succeed`](crate::Zipnet::succeed).
    pub async fn succeed(
        &self,
        network: &Network,
        new: &Self,
        operator: &SecretKey,
    ) -> Result<Successor, Error> {
        if self.datum != new.datum {
            return Err(Error::Succession("its messages have another type or size"));
        }
        let (params, new_params) = (self.params()?, new.params()?);
        let (from, to) = (Service::fingerprint(self), Service::fingerprint(new));
        let sign = |last_round, digest| {
            let settings = new.config.settings.clone();
            let payload = Handover {
                last_round,
                settings,
            };
            Successor::sign(operator, &from, &to, digest, payload.encode())
        };
        // Freezing cannot be undone, so everything that can be checked is checked first. This
        // record is never published.
        sign(u64::MAX, Digest::zero())?;
        let options = BindOptions::default().allow_superseded(true);
        let next = match Service::bind_with(network, new, options).await {
            Err(BindError::FingerprintMismatch { .. } | BindError::NotServed) => {
                return Err(Error::Succession(
                    "none of its servers is running; start them first",
                ));
            }
            bound => bound?,
        };
        order(&next, &new_params, Order::Inspect).await?;
        let old = Service::bind_with(network, self, options).await?;

        let key = SigningKey::from_bytes(&operator.to_bytes());
        let freeze = Freeze::new(&params, &key, new_params.deployment);
        let Standing { head, successors } = order(&old, &params, Order::Freeze(freeze)).await?;
        let successor = sign(head.round, Digest::from_bytes(head.hash))?;
        order(&old, &params, Order::Remember(successor.clone())).await?;
        // The new servers also advertise the earlier steps, for programs that are several behind.
        let earlier = successors.into_iter();
        let earlier = earlier.filter(|record| record.verify_signature(&to).is_ok());
        for record in earlier.chain([successor.clone()]) {
            order(&next, &new_params, Order::Remember(record)).await?;
        }
        Ok(successor)
    }
}

/// Sends an order to all servers until a majority has carried it out. For a freeze, they must also
/// agree on the last record, so that one server cannot cut the history short.
async fn order(to: &ServiceHandles, params: &Params, order: Order) -> Result<Standing, Error> {
    let deadline = Instant::now() + ORDER_TIMEOUT;
    let must_agree = matches!(order, Order::Freeze(_));
    loop {
        let (mut done, mut problem) = (Vec::new(), "they were not found".to_owned());
        let answers = to.manage().call_all(order.clone()).await;
        let answers = answers.map_err(|error| Error::Unavailable(describe(error)))?;
        for answer in answers.into_values() {
            match answer {
                Ok(standing) => done.push(standing),
                Err(CallError::Application(Refusal::Frozen)) => {
                    return Err(Error::Succession(
                        "the deployment already has another successor",
                    ));
                }
                Err(error) => problem = describe(error),
            }
        }
        let support = |one: &Standing| {
            let agreeing = done
                .iter()
                .filter(|other| !must_agree || other.head == one.head);
            agreeing.count()
        };
        let majority = params.majority() as usize;
        let agreed = done.iter().filter(|one| support(one) >= majority);
        if let Some(standing) = agreed.max_by_key(|one| one.successors.len()) {
            return Ok(standing.clone());
        }
        if Instant::now() >= deadline {
            let done = done.len();
            let why = format!("{done} servers answered, but {majority} must agree: {problem}");
            return Err(Error::Unavailable(why));
        }
        sleep(RETRY_DELAY).await;
    }
}
