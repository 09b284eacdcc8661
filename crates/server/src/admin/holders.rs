//! The parts of administration that need an object's replica. Each runs on this server, or is
//! forwarded to one that holds the object.

use {
    super::{answers::Admin, transfer::no_machines},
    crate::{
        calls::{Asker, Call, ObjectRef, Outlet, Piece},
        forwarding::{Finding, ForwardedRequest, unexpected},
        object::{Details, Error, Object, ObjectState},
    },
    bytes::Bytes,
    futures::StreamExt,
    mosaik_peers::util::GroupId,
    mosaik_state::cluster::MachineDescription,
};

impl Admin {
    /// Returns whether other servers must answer for the object. Any copy on this server may be
    /// about to be erased.
    pub(super) fn is_elsewhere(&self, id: &GroupId) -> bool {
        !self.keeper.is_holder(id)
    }

    async fn ask_holder(&self, id: &GroupId, request: ForwardedRequest) -> Result<Finding, Error> {
        Box::pin(self.topics.forwarder.run(id, request)).await
    }

    /// Adds the size and state of this server's replica to `object`.
    async fn measure_here(&self, object: &mut Object, details: &Details) -> Result<(), Error> {
        object.is_moving = self.keeper.is_moving(&object.id);
        match details {
            Details::Topic => self.topics.measure(object).await,
            Details::Collection(description) => {
                self.collections.measure_object(object, description).await
            }
            Details::Machine(MachineDescription { shard, .. }) => {
                let Some(mut machine) = self.keeper.machine_report(&object.id).await else {
                    if self.keeper.exists(&object.id) {
                        return Err(Error::Unavailable("the machine is not running".to_owned()));
                    }
                    object.state = ObjectState::Unused;
                    return Ok(());
                };
                let version = machine.active;
                object.type_name = match shard.count {
                    1 => format!("version {version}"),
                    _ => format!("version {version}, {shard}"),
                };
                // The gauges are the program's data, and the right to list does not cover that.
                machine.gauges.clear();
                object.bytes = machine.bytes;
                object.machine = Some(machine);
                Ok(())
            }
        }
    }

    /// Adds the size and state of a replica to `object`. Asks another holder if this server's
    /// replica is unavailable, as it may be while the object moves.
    pub(super) async fn measure(
        &self,
        object: &mut Object,
        details: &Details,
    ) -> Result<(), Error> {
        if !self.is_elsewhere(&object.id) {
            match self.measure_here(object, details).await {
                Err(Error::Unavailable(_)) if !object.servers.is_empty() => {}
                outcome => return outcome,
            }
        }
        let Finding::Object(theirs) = self
            .ask_holder(&object.id, ForwardedRequest::Describe(object.id))
            .await?
        else {
            return Err(unexpected());
        };
        *object = Object {
            rules: core::mem::take(&mut object.rules),
            typed_rules: core::mem::take(&mut object.typed_rules),
            servers: core::mem::take(&mut object.servers),
            ..*theirs
        };
        Ok(())
    }

    /// Fails if a lock is held, and otherwise returns a bound on the collection's fencing tokens.
    pub(super) async fn check_unused(&self, id: &GroupId) -> Result<u64, Error> {
        if !self.is_elsewhere(id) {
            return self.collections.check_unused(id).await;
        }
        match self.ask_holder(id, ForwardedRequest::CheckDrop(*id)).await {
            Ok(Finding::Token(token)) => Ok(token),
            Ok(_) => Err(unexpected()),
            // A collection whose servers are all lost can be dropped too.
            Err(_) if self.keeper.connected_holders(id).is_empty() => Ok(0),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn is_blank_here(&self, id: GroupId) -> Result<bool, Error> {
        match self.object(id) {
            None => Ok(true),
            Some((topic, Details::Topic)) => self.topics.is_blank(&topic.name).await,
            Some((_, Details::Machine(_))) => Ok(false),
            Some((_, Details::Collection(_))) => self.collections.is_blank(&id).await,
        }
    }

    /// Returns whether an object has its name and nothing else, as when an import ends before its
    /// first command.
    pub(super) async fn is_blank(&self, id: GroupId) -> Result<bool, Error> {
        if !self.is_elsewhere(&id) {
            return self.is_blank_here(id).await;
        }
        match self.ask_holder(&id, ForwardedRequest::IsBlank(id)).await? {
            Finding::IsBlank(is_blank) => Ok(is_blank),
            _ => Err(unexpected()),
        }
    }

    async fn prepare_here(
        &self,
        object: &Object,
        details: &Details,
        asker: &Asker,
    ) -> Result<(), Error> {
        match details {
            Details::Machine(_) => Err(no_machines()),
            Details::Collection(description) => {
                self.collections
                    .begin_import(object.id, description, &asker.peer)
                    .await
            }
            Details::Topic => self.topics.begin_import(&object.name).await,
        }
    }

    /// Adds an object to the registry for an import, and opens it. The registry may place it on
    /// other servers, and the call must then be repeated.
    pub(super) async fn prepare(
        &self,
        object: &Object,
        details: &Details,
        asker: &Asker,
    ) -> Result<(), Error> {
        if self.is_elsewhere(&object.id) {
            return self
                .ask_holder(&object.id, ForwardedRequest::Begin(object.id))
                .await
                .map(drop);
        }
        self.prepare_here(object, details, asker).await
    }

    async fn import_here(&self, target: ObjectRef, commands: Vec<Bytes>) -> Result<(), Error> {
        match self.target(target)? {
            (_, Details::Machine(_)) => Err(no_machines()),
            (object, Details::Collection(_)) => self.collections.import(&object.id, commands).await,
            (object, Details::Topic) => self.topics.import(&object.name, &commands).await,
        }
    }

    pub(super) async fn fill(&self, target: ObjectRef, commands: Vec<Bytes>) -> Result<(), Error> {
        if self.is_elsewhere(&target.0) {
            return self
                .ask_holder(&target.0, ForwardedRequest::Import(target, commands))
                .await
                .map(drop);
        }
        self.import_here(target, commands).await
    }

    pub(super) async fn export_here(
        &self,
        object: &Object,
        details: &Details,
        out: &Outlet,
    ) -> Result<(), Error> {
        match details {
            Details::Topic => self.topics.export(&object.name, out).await,
            Details::Collection(_) => self.collections.export(&object.id, out).await,
            Details::Machine(_) => Err(no_machines()),
        }
    }

    pub(super) async fn relay_export(&self, target: ObjectRef, out: &Outlet) -> Result<(), Error> {
        let mut pieces = self.topics.forwarder.export(target).await?;
        loop {
            let cut_off = || Error::Unavailable("its server has ended the export early".to_owned());
            match pieces.next().await.ok_or_else(cut_off)?? {
                Piece::End => return Ok(()),
                piece => out.send_piece(piece).await?,
            }
        }
    }

    /// Fails unless `asker` is a server of this cluster and epoch. That server may know objects
    /// that this one does not know yet.
    pub(super) async fn admit_server<T>(&self, call: &Call<T>, asker: &Asker) -> Result<(), Error> {
        if !self.keeper.is_server(&asker.peer) {
            return Err(Error::Unavailable(
                "only connected servers may ask".to_owned(),
            ));
        }
        self.keeper.refresh().await?;
        let stamp = self.keeper.stamp(None, call.history, false);
        Ok(stamp.map(drop).map_err(|refusal| refusal.final_if(false))?)
    }

    /// Runs a request that another server has forwarded. That server has checked its client's
    /// rights.
    pub(super) async fn run_forwarded(
        &self,
        call: Call<ForwardedRequest>,
        asker: &Asker,
    ) -> Result<Finding, Error> {
        self.admit_server(&call, asker).await?;
        let listed = |id| {
            let dropped = || Error::Unavailable("the object has been dropped meanwhile".to_owned());
            self.object(id).ok_or_else(dropped)
        };
        Ok(match call.body {
            ForwardedRequest::Describe(id) => {
                let (mut object, details) = listed(id)?;
                object.set_types(&details);
                self.measure_here(&mut object, &details).await?;
                Finding::Object(Box::new(object))
            }
            ForwardedRequest::CheckDrop(id) => {
                self.keeper.check_keeps(&id)?;
                Finding::Token(self.collections.check_unused(&id).await?)
            }
            ForwardedRequest::IsBlank(id) => Finding::IsBlank(self.is_blank_here(id).await?),
            ForwardedRequest::Begin(id) => {
                let (object, details) = listed(id)?;
                self.prepare_here(&object, &details, asker).await?;
                Finding::Done
            }
            ForwardedRequest::Import(target, commands) => {
                self.import_here(target, commands).await?;
                Finding::Done
            }
            ForwardedRequest::Rules(topic) => Finding::Rules(self.topics.own_rules(&topic).await?),
            ForwardedRequest::Topics(names) => {
                Finding::Topics(self.topics.own_reports(&names).await?)
            }
        })
    }
}
