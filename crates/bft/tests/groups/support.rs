//! A state machine that uses every part of the API, and four validators in this process.

use {
    mosaik::{
        Bytes, Digest, Network, PeerId, UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
        network::Preset,
    },
    mosaik_bft::{Charter, Client, Group, Machine, Problem},
    serde::{Deserialize, Serialize},
    std::{io, path::Path, time::SystemTime},
    testkit::{
        TempDir,
        future::{until, within},
    },
};

pub(crate) const SIGNATURE: UniqueId = mosaik::id!("notes");

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Note(Bytes),
    Panic,
    FailCheck,
    /// Returns a note with a text of this many bytes.
    Echo(usize),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Note {
    pub(crate) text: Bytes,
    pub(crate) sender: Option<PeerId>,
    pub(crate) validators: usize,
    pub(crate) time: SystemTime,
    /// The time of the last tick before the note.
    pub(crate) ticked: Option<SystemTime>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Notes(Vec<Note>, Option<SystemTime>);

pub(crate) fn note(text: &'static str) -> Command {
    Command::Note(text.into())
}

impl StateMachine for Notes {
    type Command = Command;
    type Query = usize;
    type QueryResult = Option<Note>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        SIGNATURE
    }

    fn apply(&mut self, command: Command, ctx: &dyn ApplyContext) {
        self.apply_with_result(command, ctx);
    }

    fn apply_with_result(
        &mut self,
        command: Command,
        ctx: &dyn ApplyContext,
    ) -> Option<Option<Note>> {
        let note = |text| Note {
            text,
            sender: ctx.sender(),
            validators: ctx.validators().len(),
            time: ctx.committed_time(),
            ticked: self.1,
        };
        match command {
            Command::Note(text) => self.0.push(note(text)),
            Command::Echo(len) => return Some(Some(note(vec![0; len].into()))),
            Command::Panic | Command::FailCheck => panic!("a command that panics"),
        }
        Some(self.0.last().cloned())
    }

    fn query(&self, index: usize) -> Option<Note> {
        self.0.get(index).cloned()
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        postcard::to_io(self, out).map_err(io::Error::other)?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        *self = postcard::from_bytes(&bytes).map_err(io::Error::other)?;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl Machine for Notes {
    fn check(command: &Command) -> bool {
        !matches!(command, Command::FailCheck)
    }

    fn tick(&mut self, ctx: &dyn ApplyContext) {
        self.1 = Some(ctx.committed_time());
    }
}

pub(crate) async fn node(
    network: Digest,
    data_dir: Option<&Path>,
    peer: Option<&Network>,
) -> Network {
    let mut builder = Network::builder(network).with_preset(Preset::Isolated);
    if let Some(data_dir) = data_dir {
        builder = builder.with_data_dir(data_dir);
    }
    let node = within("starting a node", builder.build()).await.unwrap();
    if let Some(peer) = peer {
        node.discovery().dial(peer.local().addr()).await;
    }
    node
}

pub(crate) struct Validators {
    pub(crate) charter: Charter,
    pub(crate) groups: Vec<Group<Notes>>,
    pub(crate) nodes: Vec<Network>,
    _directory: TempDir,
}

impl Validators {
    /// Starts the nodes of [`Validators::start`], without their replicas.
    pub(crate) async fn nodes(name: &str, places: Option<(&Path, &Path)>) -> Self {
        let (network, directory, mut nodes) = (Digest::random(), TempDir::new("bft"), Vec::new());
        for index in 0..4 {
            let own = places
                .map_or(directory.path(), |it| it.0)
                .join(index.to_string());
            let data_dir = places.filter(|_| index == 3).map_or(&*own, |it| it.1);
            nodes.push(node(network, Some(data_dir), nodes.first()).await);
        }
        let ids = nodes.iter().map(|node| node.local().id());
        let charter = Charter::new(name, ids, SIGNATURE).unwrap();
        Self {
            charter: charter.with_checkpoint_blocks(10),
            groups: Vec::new(),
            nodes,
            _directory: directory,
        }
    }

    /// Starts four validators. `places` can give a folder for the first three, and the last one's
    /// data directory.
    pub(crate) async fn start(name: &str, places: Option<(&Path, &Path)>) -> Self {
        let mut validators = Self::nodes(name, places).await;
        for index in 0..4 {
            validators
                .groups
                .push(validators.join(&validators.nodes[index]).await);
        }
        for group in &validators.groups {
            until("a validator is healthy", || {
                group.status().problems.is_empty()
            })
            .await;
        }
        validators
    }

    pub(crate) async fn join(&self, node: &Network) -> Group<Notes> {
        let joining = mosaik_bft::join(node, &self.charter, Notes::default());
        within("joining", joining).await.unwrap()
    }

    pub(crate) async fn guest(&self) -> Network {
        node(*self.nodes[0].network_id(), None, Some(&self.nodes[0])).await
    }

    pub(crate) async fn client(&self, node: &Network) -> Client<Notes> {
        Client::connect(node, &self.charter).await.unwrap()
    }
}

pub(crate) async fn reports(
    group: &Group<impl Machine>,
    what: &str,
    is_it: impl Fn(&Problem) -> bool,
) {
    until(what, || group.status().problems.iter().any(&is_it)).await;
}
