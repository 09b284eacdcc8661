//! Exports objects from the servers or from a backup, and imports them.

use {
    super::{
        Cluster,
        file::{Reader, Writer, damaged},
        route::HANDSHAKE_TIMEOUT,
        unexpected,
        wire::{Answer, Head, Request},
    },
    crate::{
        calls::Piece,
        collections::Stored,
        forwarding::interrupted,
        object::{Details, Error, Object, ObjectState, Selection},
        topics,
    },
    bytes::Bytes,
    futures::StreamExt,
    mosaik_collections::{
        CollectionConfig,
        wire::{BATCH_BYTES, MAX_BATCH},
    },
    mosaik_groups::has_history,
    mosaik_messaging::functions::CallError,
    mosaik_node::cluster::{positional::Message, refusals, stored_registry},
    mosaik_peers::util::blocking,
    mosaik_primitives::ShortFmtExt,
    mosaik_state::cluster::registry::Standing,
    mosaik_storage::DiskStore,
    mosaik_topics::state::Import,
    std::{
        fs, io,
        path::{Path, PathBuf},
    },
    tokio::time::timeout,
};

type Source = Reader<io::BufReader<fs::File>>;

pub(super) fn no_machines() -> Error {
    Error::Invalid("an export cannot hold a machine; use `mosaik group backup`".to_owned())
}

/// Leaves the machines out with a warning, and fails if the selection names one.
fn without_machines(mut objects: Vec<Object>, selection: &Selection) -> Result<Vec<Object>, Error> {
    for machine in objects.extract_if(.., |object| object.is_machine()) {
        if selection.names.is_some() {
            return Err(no_machines().about(&format_args!("cannot export the {machine}")));
        }
        warn!("the {machine} is left out: {}", no_machines());
    }
    Ok(objects)
}

/// Reads the next commands of an object, and the piece that follows its last one.
async fn batch(mut source: Source) -> Result<(Source, Vec<Bytes>, Option<Piece>), Error> {
    blocking(move || {
        let (mut commands, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES && commands.len() < MAX_BATCH {
            match source.next()? {
                Piece::Command(command) => {
                    bytes += command.len();
                    commands.push(command);
                }
                other => return Ok((source, commands, Some(other))),
            }
        }
        Ok((source, commands, None))
    })
    .await
}

impl Cluster {
    /// Writes the chosen objects that are in use to a new file, and returns them. Fails if this
    /// node may not read one of them. A machine is left out with a warning, and naming one is an
    /// error.
    ///
    /// Each object is exported as of one moment, with its types, rules, remaining times to live,
    /// and a topic's offsets, times, keys and consumer groups. The file is not encrypted, and
    /// contains the collections' secrets.
    pub async fn export(
        &self,
        selection: impl Into<Selection>,
        file: impl AsRef<Path>,
    ) -> Result<Vec<Object>, Error> {
        self.export_to(selection.into(), file.as_ref().to_owned())
            .await
    }

    #[mosaik_macros::precompiled]
    async fn export_to(&self, selection: Selection, file: PathBuf) -> Result<Vec<Object>, Error> {
        let mut listing = self.listed(&selection).await?;
        if listing.hidden > 0 {
            return Err(Error::NotAllowed(format!(
                "this node lacks tickets for {} objects; present them, or name the objects to export",
                listing.hidden
            )));
        }
        listing.objects.retain(|object| {
            !matches!(
                object.state,
                ObjectState::Unused | ObjectState::Migrated | ObjectState::Incomplete
            )
        });
        let objects = selection.apply(listing.objects, "the data in use")?;
        let objects = without_machines(objects, &selection)?;
        let mut writer = blocking(move || Writer::create(&file)).await?;
        for object in &objects {
            writer = self
                .export_one(object, writer)
                .await
                .map_err(|why| why.about(&format_args!("cannot export the {object}")))?;
        }
        blocking(move || writer.finish()).await.map(|()| objects)
    }

    async fn export_one(&self, object: &Object, mut writer: Writer) -> Result<Writer, Error> {
        let (server, mut candidates) = (self.server().await?, self.exports.candidates());
        // Ignore a timeout, because the call below fails if the server has gone.
        drop(
            timeout(
                HANDSHAKE_TIMEOUT,
                candidates.wait_for(|all| all.contains_key(&server)),
            )
            .await,
        );
        let mut pieces = Box::pin(
            self.exports
                .stream_peer(&server, Message(self.call((object.id, object.generation))))
                .await
                .map_err(interrupted)?,
        );
        loop {
            match pieces
                .next()
                .await
                .unwrap_or(Err(CallError::Unavailable))
                .map_err(interrupted)?
                .0
            {
                Piece::End => return Ok(writer),
                piece => writer = blocking(move || writer.add(&piece).map(|()| writer)).await?,
            }
        }
    }

    /// Creates the chosen objects of an export, in this or another cluster, and returns their names
    /// and kinds.
    ///
    /// Nothing changes if the file is damaged, a name is in use, or this node may not write an
    /// object. Clients see each object only once it is complete. If the import fails later, the
    /// objects that are complete stay, and the error is [`Error::Unknown`].
    pub async fn import(
        &self,
        selection: impl Into<Selection>,
        file: impl AsRef<Path>,
    ) -> Result<Vec<Object>, Error> {
        self.import_from(selection.into(), file.as_ref().to_owned())
            .await
    }

    #[mosaik_macros::precompiled]
    async fn import_from(&self, selection: Selection, file: PathBuf) -> Result<Vec<Object>, Error> {
        let (heads, mut source) = blocking(move || {
            let opened =
                Reader::open(&file).and_then(|reader| Ok((reader.heads()?, Reader::open(&file)?)));
            opened.map_err(|why| why.about(&file.display()))
        })
        .await?;
        let all = heads
            .values()
            .map(|head| Ok(Object::described(head.id, &head.description)?.0));
        let objects = selection.apply(all.collect::<Result<_, Error>>()?, "the export")?;
        if let Some(pair) = objects
            .windows(2)
            .find(|pair| (&pair[0].name, &pair[0].kind) == (&pair[1].name, &pair[1].kind))
        {
            return Err(Error::Invalid(format!(
                "the export has the {} twice; choose {} or {} as its id (--id)",
                pair[0],
                pair[0].id.short(),
                pair[1].id.short()
            )));
        }
        let about =
            |object: &Object, why: Error| why.about(&format_args!("cannot import the {object}"));
        for object in &objects {
            let head = &heads[&object.id];
            async {
                self.for_import(head)?
                    .request(Request::Check(head.clone()))
                    .await
            }
            .await
            .map_err(|why| about(object, why))?;
        }
        let (mut next, mut done) = (None, 0);
        while done < objects.len() {
            let chosen = objects
                .iter()
                .find(|object| matches!(&next, Some(Piece::Object(id, _)) if *id == object.id));
            let step = match chosen {
                Some(object) => self
                    .for_import(&heads[&object.id])?
                    .import_one(&heads[&object.id], source)
                    .await
                    .map_err(|why| about(object, why)),
                None => batch(source).await.map(|(source, _, next)| (source, next)),
            };
            (source, next) = step.map_err(|why| {
                if done == 0 {
                    why
                } else {
                    Error::Unknown(format!(
                        "{why}. The {done} objects before it have been imported"
                    ))
                }
            })?;
            done += usize::from(chosen.is_some());
        }
        Ok(objects)
    }

    /// Returns a handle with the object's own secret. Fails if any node could pose as a server, and
    /// so get protected data.
    fn for_import(&self, head: &Head) -> Result<Self, Error> {
        let (is_protected, secret) = match Object::described(head.id, &head.description)?.1 {
            Details::Collection(description) => (description.is_protected(), description.secret),
            Details::Topic => (
                matches!(postcard::from_bytes(&head.first), Ok(Import::Begin(settings)) if settings.is_protected()),
                None,
            ),
            Details::Machine(_) => return Err(no_machines()),
        };
        if is_protected && !self.locator.has_rule() {
            return Err(Error::NotAllowed(
                refusals::unguarded("this client").to_string(),
            ));
        }
        Ok(Self {
            secret,
            ..self.clone()
        })
    }

    async fn import_one(
        &self,
        head: &Head,
        source: Source,
    ) -> Result<(Source, Option<Piece>), Error> {
        let Answer::Begun(generation) = self.request(Request::Begin(head.clone())).await? else {
            return Err(unexpected());
        };
        let target = (head.id, generation);
        let filled = async {
            let (mut source, mut commands, mut next) = batch(source).await?;
            commands = commands.get(1..).ok_or_else(damaged)?.to_vec();
            loop {
                if !commands.is_empty() {
                    self.request(Request::Import(target, commands)).await?;
                }
                if next.is_some() {
                    return Ok::<_, Error>((source, next));
                }
                (source, commands, next) = batch(source).await?;
            }
        };
        // Do not drop the object after a failure: the last request may have opened it, and clients
        // may have written to it since.
        filled.await.map_err(|why| {
            Error::Unknown(format!(
                "{why}. If `mosaik ls` shows it as incomplete, drop it and import it again"
            ))
        })
    }
}

/// Like [`Cluster::export`], from a server's backup or the data directory of a stopped server.
/// Blocks.
pub fn export_backup(
    backup: &Path,
    selection: &Selection,
    file: &Path,
) -> Result<Vec<Object>, Error> {
    let unreadable =
        |why: &dyn core::fmt::Display| Error::File(why.to_string()).about(&backup.display());
    let mut store = DiskStore::open_read_only(backup).map_err(|why| unreadable(&why))?;
    let registry = stored_registry(&mut store).map_err(|why| unreadable(&why))?;
    if registry.keepers.is_empty() {
        return Err(unreadable(&"this is no backup of a server"));
    }
    let all = registry
        .descriptions
        .iter()
        .map(|(id, description)| Ok(Object::described(*id, description)?.0));
    let chosen = selection.apply(all.collect::<Result<_, Error>>()?, "the backup")?;
    let chosen = without_machines(chosen, selection)?;
    let (mut writer, mut exported) = (Writer::create(file)?, Vec::new());
    let mut logs = topics::offline::Logs::default();
    for object in chosen {
        let (id, bytes) = (object.id, &registry.descriptions[&object.id]);
        let group = registry.group_of(&id);
        if registry
            .directory
            .objects
            .get(&id)
            .is_none_or(|listed| listed.standing == Standing::Unwritten)
            || !registry.origins.contains_key(&group)
        {
            continue;
        }
        if !has_history(&mut store, group).map_err(|why| unreadable(&why))? {
            return Err(unreadable(&format_args!(
                "the server had no copy of the {object}"
            )));
        }
        let mut head = Some(Piece::Object(id, bytes.clone().into()));
        let sink = &mut |command: Vec<u8>| {
            head.take()
                .into_iter()
                .chain([Piece::Command(command.into())])
                .try_for_each(|piece| writer.add(&piece))
                .map_err(io::Error::other)
        };
        let written = match Object::described(id, bytes)?.1 {
            Details::Machine(_) => return Err(no_machines()),
            Details::Collection(description) => {
                description.visit(CollectionConfig::default(), Stored(&mut store, id, sink))?
            }
            Details::Topic => logs.export(&mut store, &registry, &object.name, sink),
        };
        written.map_err(|why| Error::File(format!("cannot export the {object}: {why}")))?;
        exported.extend(head.is_none().then_some(object));
    }
    let exported = selection.apply(exported, "the data in use")?;
    writer.finish().map(|()| exported)
}
