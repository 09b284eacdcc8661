//! Joins, serves and leaves the shards that the directory assigns to this auctioneer.
//!
//! A holder joins as an observer, which cannot found a group. It asks for a vote once it has found the
//! shard's history, or once the directory's leader confirms that the shard has none yet.

use {
    super::{
        attempt_key,
        directory::{Directory, POLL_INTERVAL},
        join_shard,
        placement::{Change, Entry, Placement},
    },
    crate::{
        Failure,
        auctioneer::Services,
        council::Council,
        failures::FailureLog,
        health::UNAVAILABLE_SHARD,
        machine::{Machine, Seat},
        market::Market,
        node,
    },
    mosaik::{
        Group, GroupKey, Network, PeerId, Strong, Weak,
        futures::{FutureExt, future::try_join_all},
        groups::GroupStatus,
    },
    near_intents_core::auction::Command,
    parking_lot::Mutex,
    std::{
        convert::Infallible,
        path::Path,
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::{sync::watch, time::sleep},
};

/// A shard that has no leader for this long is reported. An election or a founding is quicker.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(6);
/// Commands wait during a transfer of leadership, so one that fails is not repeated at once.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(10);

/// Holds this auctioneer's share of the shards until the network closes.
pub(crate) async fn hold_shards(
    network: &Network,
    market: &Market,
    key: GroupKey,
    services: &Services,
    data_dir: Option<&Path>,
) -> Result<(), Failure> {
    let directory = Directory::join(network, market, key, Seat::Auctioneer);
    let (sender, placement) = watch::channel(directory.placement(Weak).await?);
    let holders = market.parts().into_iter().map(|part| {
        let holder = Holder {
            network,
            key,
            services,
            directory: &directory,
            placement: placement.clone(),
            own: network.local().id(),
            failures: FailureLog::new("reports to the directory of shards"),
            part,
        };
        holder.run()
    });
    let check_stored = async {
        if let Some(data_dir) = data_dir {
            let mut own = vec![*directory.group.id()];
            for (part, entry) in market.parts().iter().zip(directory.founded().await?.0) {
                let keys = (1..=entry.attempt).map(|attempt| attempt_key(part, &key, attempt));
                own.extend(keys.map(|key| node::auction_id(part, key)));
            }
            node::warn_of_other_markets(data_dir.to_owned(), own).await;
        }
        Ok(())
    };
    let work = async {
        tokio::try_join!(
            try_join_all(holders),
            directory.plan(network.local().id()),
            follow(&directory, &sender),
            check_stored,
        )
    };
    tokio::select! {
        biased;
        () = network.closed() => Ok(()),
        () = directory.group.ended() => Err("the directory of shards stopped on this node".into()),
        failed = work => failed.map(drop),
    }
}

async fn follow(
    directory: &Directory,
    sender: &watch::Sender<Placement>,
) -> Result<Infallible, Failure> {
    loop {
        let applied = directory.group.when().committed().changed();
        sender.send_replace(directory.placement(Weak).await?);
        applied.await;
    }
}

/// This auctioneer's part in one shard.
struct Holder<'h> {
    network: &'h Network,
    key: GroupKey,
    services: &'h Services,
    directory: &'h Directory,
    /// May be out of date, so it never justifies founding a shard, nor leaving one on its own.
    placement: watch::Receiver<Placement>,
    own: PeerId,
    failures: FailureLog,
    part: Arc<Market>,
}

impl Holder<'_> {
    async fn run(mut self) -> Result<Infallible, Failure> {
        let (shard, own, mut has_left) = (self.part.shard_number(), self.own, false);
        loop {
            let is_needed = |placement: &Placement| {
                let entry = &placement.0[shard];
                entry.holders.contains(&own) || !has_left && entry.former.contains(&own)
            };
            let attempt = self.placement.wait_for(is_needed).await?.0[shard].attempt;
            has_left = self.hold(attempt).await?;
        }
    }

    fn entry(&self) -> Entry {
        self.placement.borrow().0[self.part.shard_number()].clone()
    }

    /// Runs the group of one attempt. Returns `true` after handing the shard over, and `false` if
    /// the attempt was abandoned.
    async fn hold(&self, attempt: u64) -> Result<bool, Failure> {
        let join = |seat| join_shard(self.network, &self.part, &self.key, attempt, seat);
        let (council, notices) = join(Seat::Relayer);
        let (group, prefix) = (council.raft()?, self.part.prefix());
        let leader_seen = Arc::new(Mutex::new(Instant::now()));
        let _inspected = self.report_outages(Arc::clone(&leader_seen));
        let (mut notices, mut duties) = (Some(notices), None);
        let (mut may_vote, mut transferred) = (false, None);
        loop {
            let (entry, status) = (self.entry(), group.status());
            if entry.attempt != attempt {
                // Only a directory that was itself founded twice abandons a shard that has served.
                // The data then stays on disk.
                if duties.is_none() {
                    group.leave().await;
                }
                return Ok(false);
            }
            if status.leader.is_some() {
                *leader_seen.lock() = Instant::now();
            }
            if !may_vote && (status.lineage.is_some() || self.may_found(&entry).await) {
                // Joining again turns the observer into a candidate for a vote.
                drop(join(Seat::Auctioneer));
                may_vote = true;
            }
            if group.when().online().now_or_never().is_some() {
                if !entry.is_founded {
                    let shard = self.part.shard_number();
                    self.report(Change::Found { shard, attempt }).await;
                } else if may_leave(self.own, &entry, &status) {
                    drop(duties);
                    group.leave().await;
                    println!("{prefix}handed over");
                    return Ok(true);
                } else if let Some(notices) = notices.take() {
                    duties = Some(self.services.start(self.network, &council, notices)?);
                    println!("{prefix}held");
                }
            }
            if group.is_leader() && entry.is_founded {
                self.release_former(&council, &entry).await?;
                yield_leadership(group, self.own, &entry, &mut transferred);
            }
            tokio::select! {
                () = sleep(POLL_INTERVAL) => {}
                why = council.ended() => return Err(format!("{prefix}{why}").into()),
            }
        }
    }

    /// Reports a shard without a leader. If all its holders are lost, no member of its group could.
    fn report_outages(&self, leader_seen: Arc<Mutex<Instant>>) -> impl Sized + use<> {
        let subject = self.part.subject();
        self.network.extend_reports(move |report| {
            let outage = leader_seen.lock().elapsed();
            if outage >= LEADERLESS_TIMEOUT {
                let detail = format!("the shard has had no leader for {} s", outage.as_secs());
                let problem = UNAVAILABLE_SHARD.problem(subject.clone(), detail);
                report.problems.push(problem);
            }
        })
    }

    /// Asks the directory's leader, because this replica may not have heard of the founding yet.
    async fn may_found(&self, seen: &Entry) -> bool {
        if seen.is_founded {
            return false;
        }
        match self.directory.placement(Strong).await {
            Ok(latest) => latest.0[self.part.shard_number()] == *seen,
            Err(why) => {
                self.failures.add(&why);
                false
            }
        }
    }

    /// The next round repeats a report that has failed.
    async fn report(&self, change: Change) {
        if let Err(why) = self.directory.change(change).await {
            self.failures.add(&why);
        }
    }

    /// Tells the directory about a former holder that the group no longer counts on.
    async fn release_former(&self, council: &Council, entry: &Entry) -> Result<(), Failure> {
        let group = council.raft()?;
        let is_outside = |status: &GroupStatus, peer: &PeerId| {
            status.members.iter().all(|member| member.peer != *peer)
        };
        let before = group.status();
        let Some(&former) = entry.former.iter().find(|peer| is_outside(&before, peer)) else {
            return Ok(());
        };
        // The status shows a removal before it is committed. A later command of the same term proves that it is.
        if let Err(why) = group.execute(Command::Tick).await {
            self.failures.add(&why);
        } else if group.status().term == before.term && is_outside(&group.status(), &former) {
            self.report(Change::Release {
                shard: self.part.shard_number(),
                version: entry.version,
                former,
            })
            .await;
        }
        Ok(())
    }
}

/// Returns whether all assigned holders vote, and the group can do without another voter.
fn holders_suffice(entry: &Entry, status: &GroupStatus) -> bool {
    let votes = |holder: &PeerId| status.voters().any(|voter| voter.peer == *holder);
    !entry.holders.is_empty() && entry.holders.iter().all(votes) && status.can_lose >= Some(1)
}

fn may_leave(own: PeerId, entry: &Entry, status: &GroupStatus) -> bool {
    // After an outage, returning holders can fill the group and keep a successor from voting.
    // They then make room one at a time.
    let is_full = status.voters().count() >= node::consensus().max_voters as usize;
    let voters = status.voters().map(|voter| voter.peer);
    let first_spare = voters.filter(|peer| !entry.holders.contains(peer)).min();
    let makes_room = is_full && status.can_lose >= Some(2) && first_spare == Some(own);
    !entry.holders.contains(&own) && (holders_suffice(entry, status) || makes_room)
}

/// A leader works more than a follower, so the directory spreads the leaders too.
fn yield_leadership(
    group: &Group<Machine>,
    own: PeerId,
    entry: &Entry,
    transferred: &mut Option<Instant>,
) {
    if let Some(&wanted) = entry.holders.first().filter(|wanted| **wanted != own)
        && entry.former.is_empty()
        && holders_suffice(entry, &group.status())
        && transferred.is_none_or(|at| at.elapsed() >= TRANSFER_INTERVAL)
    {
        *transferred = Some(Instant::now());
        group.transfer_leadership(Some(wanted));
    }
}
