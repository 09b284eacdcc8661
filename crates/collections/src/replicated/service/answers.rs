//! Answers a client's reads, writes and claims from a replica.

use {
    super::{Backend, Outlet},
    crate::{
        Error, Token, Version,
        machine::{
            Machine, Served,
            candidates::{CANDIDATE_COUNTS, first_candidates},
        },
        reading::ContentAccess,
        replicated::Replicated,
        state::{
            Remark, Schema,
            planted::planted,
            sessions::{MAX_SUM_BYTES, Recall, Tag},
        },
        wire::{
            Answer, Author, BATCH_BYTES, Fault, Read, Refusal, Reply, Request, Scan, Take, Types,
            Write, pack,
            witness::{Position, Witness},
        },
    },
    core::time::Duration,
    futures::future::BoxFuture,
    mosaik_groups::{Group, Role},
    mosaik_peers::util::{inspection::node, prefix, undeclared},
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::grants::Need,
        work::{MAX_ERROR_BYTES, MAX_WORKER_BYTES, clip},
    },
    std::collections::BTreeSet,
    tokio::time::timeout,
};

const MAX_WAIT: Duration = Duration::from_secs(2);

type Answers = Vec<Result<Answer, Fault>>;

fn malformed() -> Fault {
    Fault::Invalid("the request is malformed; upgrade servers before their clients".to_owned())
}

impl<S: Served> Backend for Replicated<S> {
    fn group(&self) -> &Group<Machine> {
        &self.group
    }

    fn is_handed_over(&self) -> bool {
        self.store.read().succession.handover().is_some()
    }

    /// Returns whether writes may be repeated. Sessions begin only once the servers alone vote,
    /// because until then the group may fork, and a write could run on both sides.
    fn offers_sessions(&self) -> bool {
        self.store.read().sessions.is_some() || self.group.shared().has_only_listed_voters()
    }

    fn need(&self, operation: &[u8]) -> Need {
        postcard::from_bytes(operation).map_or(Need::Write, |operation| S::need(&operation))
    }

    fn reply(
        &self,
        stamp: Option<u64>,
        witness: Option<Witness>,
        request: Request,
    ) -> BoxFuture<'_, Result<Reply, Refusal>> {
        Box::pin(async move {
            if let Some(witness) = witness {
                self.check_witness(&witness).await?;
            }
            // If the lineage changes during the request, the client must not miss the old one.
            let before = self.position();
            let answers = match request {
                Request::Hello => vec![Ok(self.answer_handshake().await?)],
                Request::Read(reads) => self.answer_reads(&reads).await?,
                Request::Write(writes) => {
                    self.check_known_types(&writes).await?;
                    let mut answers = self.answer_writes(&writes).await?;
                    self.recall(&writes, &mut answers);
                    answers
                }
                Request::Take(take) => {
                    self.refreshed().await.map_err(Fault::from)?;
                    vec![self.writer_for(&take.author)?.take_for(&take).await]
                }
                Request::Wait(version) => {
                    let updated = self.when.updated();
                    if self.version().as_u64() == version {
                        // The client reads again, whether the version has changed or the wait has
                        // timed out.
                        let _ = timeout(MAX_WAIT, updated).await;
                    }
                    vec![Ok(Answer::default())]
                }
            };
            let position = before.or_else(|| self.position());
            let (leader, content) = (self.group.leader().as_ref().map(node), self.store.read());
            let successor = content.succession.migration().map(|seal| seal.successor);
            Ok(Reply {
                proof: Digest::zero(),
                leader,
                successor,
                history: None,
                session_version: Some(content.version),
                position: position.map(|position| Position {
                    version: content.version,
                    ..position
                }),
                has_new_meaning: content.succession.has_new_meaning(),
                types: Types::unless(stamp.filter(|_| !planted("repeats-types")), &content),
                answers,
            })
        })
    }

    fn scan<'a>(&'a self, scan: Scan, out: &'a Outlet<'a>) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(super::scans::run(self, scan, out))
    }
}

impl<S: Served> Replicated<S> {
    fn position(&self) -> Option<Position> {
        let lineage = prefix(&self.group.shared().status.lock().lineage?);
        let content = self.store.read();
        (!S::IS_LOCK).then(|| Position {
            lineage,
            version: content.version,
            has_reports: content.reports.total > 0,
        })
    }

    /// Fails if a merge may have discarded the client's writes.
    async fn check_witness(&self, witness: &Witness) -> Result<(), Fault> {
        let mut position = self.position();
        if position.is_none_or(|position| position.lineage != witness.lineage()) {
            self.refreshed().await?;
            position = self.position();
        }
        if position.is_some_and(|position| witness.is_displaced(&position)) {
            return Err(Fault::Displaced);
        }
        Ok(())
    }

    /// Fails if a write would replace values of a type that its client has not heard of. The whole
    /// batch is refused, so that its writes keep their order.
    async fn check_known_types(&self, writes: &[Write]) -> Result<(), Refusal> {
        if writes.iter().all(|write| write.known_types.is_none()) {
            return Ok(());
        }
        // A follower may not have heard of the type either.
        if self.group.leader() != Some(self.group.local_id()) {
            self.refreshed().await.map_err(Fault::from)?;
        }
        let content = self.store.read();
        let stamp = content.schemas.stamp();
        let is_outdated = |write: &Write| {
            write.known_types.is_some_and(|known| known != stamp)
                && content.schemas.iter().any(|schema| schema.fingerprint != write.author.schema)
                // A write that has already run is skipped.
                && write.tag.as_ref().is_none_or(|tag| content.recall(tag) == Recall::New && !content.knows_id(tag))
        };
        if !writes.iter().any(is_outdated) {
            return Ok(());
        }
        // An earlier attempt may still be committed, so the outcome of a repeat is unknown.
        let is_repeat = writes
            .iter()
            .any(|write| write.tag.is_some_and(|tag| tag.is_repeat));
        Err(Refusal::object(if is_repeat {
            Fault::Unknown
        } else {
            Fault::OutdatedTypes
        }))
    }

    async fn answer_handshake(&self) -> Result<Answer, Refusal> {
        let status = self.status();
        // Refuse new clients during a stall, unless its cause is a full disk. One side of a split
        // may still have a leader.
        let ready = if status
            .stall
            .as_ref()
            .is_some_and(|stall| stall.needed_bytes.is_none())
        {
            Err(Fault::Offline)
        } else {
            self.gate.barrier().await.map_err(Fault::from)
        };
        match (ready, status.obstacle()) {
            (Err(Fault::Offline), Some(why)) => return Err(Refusal::offline(why)),
            (ready, _) => ready?,
        }
        Ok(Answer {
            item: status.stall.map(|full| full.to_string().into()),
            applied: self.store.read().succession.is_confirmed(),
            ..Answer::default()
        })
    }

    async fn answer_reads(&self, reads: &[Read]) -> Result<Answers, Fault> {
        self.refreshed().await?;
        let (content, mut answers, mut bytes) = (self.store.read(), Vec::new(), 0);
        let (state, timers) = (&content.state, content.state.timers());
        for read in reads {
            let mut answer = Answer {
                version: content.version,
                len: state.len() as u64,
                ..Answer::default()
            };
            match read {
                Read::Len => {}
                Read::Get(key) | Read::Has(key) => {
                    let item = state.get(key);
                    (answer.applied, answer.attempts) = (item.is_some(), state.attempts_at(key));
                    answer.item = item
                        .filter(|_| matches!(read, Read::Get(_)) || planted("sends-unasked"))
                        .map(pack);
                    answer.ttl = timers.and_then(|timers| timers.left(key));
                }
                Read::Lock {
                    name,
                    attempt,
                    lease,
                } => {
                    let (view, token) = S::lock_status(&content, self.id(), name, attempt);
                    (answer.view, answer.token) = (Some(view), token);
                    answer.is_waiting_out =
                        timers.is_some_and(|timers| timers.waiting_since(*lease).is_some());
                }
            }
            bytes += answer.item.as_deref().map_or(0, <[u8]>::len);
            answers.push(Ok(answer));
            if bytes >= BATCH_BYTES && !planted("unbounded-reply") {
                break;
            }
        }
        Ok(answers)
    }

    /// Returns a handle that writes with the client's type and token.
    fn writer_for(&self, author: &Author) -> Result<Self, Fault> {
        let known = self.store.read().schemas.get(author.schema).cloned();
        let schema = match (known, &author.declared) {
            _ if author.schema == Schema::none().fingerprint => undeclared(),
            (Some(known), _) => Schema::clone(&known),
            (None, Some(declared)) => Schema::from_declared(&declared.declared()),
            // The collection has forgotten the type, which the client learns from its next reply.
            (None, None) => return Err(Fault::Offline),
        };
        Ok(self.for_client(ContentAccess {
            token: author.token,
            is_lossy: author.is_lossy,
            ..self.writing_as(schema)
        }))
    }

    async fn answer_writes(&self, writes: &[Write]) -> Result<Answers, Fault> {
        // Catch up once for the whole batch, which keeps the writes in order and bounds the wait.
        if self.gate.is_waiting()
            || writes
                .iter()
                .flat_map(|write| &write.claim)
                .any(|(claim, _)| *claim > self.version().as_u64())
        {
            self.refreshed().await?;
        }
        if let Some(answers) = self.answer_as_one_proposal(writes).await {
            return Ok(answers);
        }
        // Take the written items from the history. A session records its sums too, but may be
        // evicted before its answers are complete.
        let epoch = writes
            .iter()
            .any(|write| write.wants_item)
            .then(|| self.store.watch().1);
        let mut submitted = Vec::with_capacity(writes.len());
        for run in writes.chunk_by(|one, next| one.author == next.author) {
            let writer = self.writer_for(&run[0].author);
            submitted.extend(run.iter().map(|write| {
                let writer = writer.as_ref().map_err(Fault::clone)?;
                let (operation, trailer) =
                    postcard::take_from_bytes(&write.operation).map_err(|_| malformed())?;
                let remarked = match (Remark::decode(trailer), &write.claim) {
                    (Some(Remark::Error(_, error)), Some((claim, _))) => {
                        Some(writer.remarking(Remark::Error(*claim, clip(error, MAX_ERROR_BYTES))))
                    }
                    _ => None,
                };
                let writer = remarked.as_ref().unwrap_or(writer);
                Ok::<_, Fault>(
                    (self.has_claim_of(write) || self.is_repeat(write.tag.as_ref()))
                        .then(|| writer.submit_tagged((), Ok(operation), write.tag.as_ref())),
                )
            }));
        }
        let mut answers = Vec::with_capacity(writes.len());
        for (write, submitted) in writes.iter().zip(submitted) {
            let answer = async {
                let Some(submitted) = submitted? else {
                    return Ok(Answer {
                        version: self.version().as_u64(),
                        ..Answer::default()
                    });
                };
                let version = submitted.await?;
                let written = epoch
                    .filter(|_| write.wants_item)
                    .and_then(|epoch| self.store.written_at(version.as_u64(), epoch));
                Ok(Answer {
                    item: written
                        .as_ref()
                        .filter(|item| item.value().len() <= MAX_SUM_BYTES)
                        .map(pack),
                    ..Answer::of_write(version)
                })
            };
            answers.push(answer.await);
        }
        Ok(answers)
    }

    /// Submits a batch of plain writes as one proposal. With separate proposals, the later ones
    /// would wait for the first one's round of replication.
    async fn answer_as_one_proposal(&self, writes: &[Write]) -> Option<Answers> {
        let author = &writes.first()?.author;
        let is_plain =
            |write: &Write| write.author == *author && write.claim.is_none() && !write.wants_item;
        let bytes: usize = writes.iter().map(|write| write.operation.len()).sum();
        if author.token.is_some() || bytes > BATCH_BYTES || !writes.iter().all(is_plain) {
            return None;
        }
        let answer = |outcome: Result<Version, Error<()>>| Ok(Answer::of_write(outcome?));
        let operations = writes
            .iter()
            .map(|write| (&write.operation[..], write.tag.as_ref()))
            .collect();
        Some(
            match self
                .writer_for(author)
                .ok()?
                .submit_together(operations)
                .await?
            {
                Ok(outcomes) => outcomes.into_iter().map(answer).collect(),
                Err(error) => vec![Err(error.into()); writes.len()],
            },
        )
    }

    fn has_claim_of(&self, write: &Write) -> bool {
        write.claim.as_ref().is_none_or(|(claim, key)| {
            self.status().role != Role::Merging
                && self
                    .store
                    .read()
                    .state
                    .claimed_job(*claim)
                    .is_some_and(|item| item.key() == key)
        })
    }

    /// Returns the job of the claim with this number, if the claim holds.
    fn granted(&self, claim: u64) -> Option<Answer> {
        let content = self.store.read();
        let (item, timers) = content
            .state
            .claimed_job(claim)
            .zip(content.state.timers())?;
        Some(Answer {
            version: claim,
            item: Some(pack(item)),
            attempts: content.state.attempts_at(item.key()),
            token: Some(Token {
                lock: content.succession.token_id(self.id()).derive(item.key()),
                number: timers.token(claim),
            }),
            ..Answer::default()
        })
    }

    /// Answers a claim whose id has had an effect. `own` is the version of this request's command.
    fn granted_to_id(&self, take: &Take, own: Option<u64>) -> Option<Answer> {
        let claim = self.store.read().version_of_id(take.tag.as_ref()?)?;
        let granted = self.granted(claim);
        Some(Answer {
            applied: granted.is_none() || own != Some(claim),
            ..granted.unwrap_or_default()
        })
    }

    async fn take_for(&self, take: &Take) -> Result<Answer, Fault> {
        let skipped: BTreeSet<_> = take.skipped.iter().collect();
        let mut answer = Answer {
            is_waiting_out: self.is_waiting_out(Duration::from_millis(take.lease)),
            ..Answer::default()
        };
        for (count, position) in CANDIDATE_COUNTS.into_iter().zip(0..) {
            if self.is_fenced_out() {
                return Err(Fault::Fenced);
            }
            if let Some(repeat) = self.granted_to_id(take, None) {
                return Ok(repeat);
            }
            let candidates = {
                let content = self.store.read();
                answer.version = content.version;
                let free = content.state.free_jobs(take.lease);
                first_candidates(
                    free.filter(|item| {
                        let is_readable =
                            skipped.is_empty() || !skipped.contains(&Digest::hash(item.bytes()));
                        if !is_readable {
                            self.store.pass_over(item, &content.state);
                        }
                        is_readable
                    }),
                    count,
                )
            };
            // During the wait after a recovery, submit one claim even without candidates, because
            // only commands advance that wait.
            if candidates.is_empty() && !(answer.is_waiting_out && count == CANDIDATE_COUNTS[0]) {
                break;
            }
            let worker = Remark::Worker(clip(&take.worker, MAX_WORKER_BYTES));
            let operation = S::claim(&candidates, take).ok_or_else(malformed)?;
            let tag = take.tag.map(|tag| Tag { position, ..tag });
            let claimed = self
                .remarking(worker)
                .submit_tagged((), Ok(operation), tag.as_ref());
            let claim = claimed.await?.as_u64();
            self.check_claim(tag.as_ref())?;
            let granted = self.granted_to_id(take, Some(claim));
            if let Some(granted) = granted.or_else(|| self.granted(claim)) {
                return Ok(granted);
            }
        }
        // Another request with the id may have taken the last job meanwhile.
        Ok(self.granted_to_id(take, None).unwrap_or(answer))
    }
}
