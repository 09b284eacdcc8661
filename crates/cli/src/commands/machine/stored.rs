//! `mosaik backup query` and `export`: read a machine in a directory, without a server or a network.

use {
    super::{export::Output, parse, print, read},
    crate::{
        Program, commands::objects::regular_file, failure::Failure, files::in_file, names,
        offsite::blocking, session::unless_interrupted, terminal::text::safe,
    },
    clap::{
        Args, ValueHint,
        builder::{PathBufValueParser, TypedValueParser},
    },
    mosaik::machines::archive::{Build, Loaded, Shard, Stored, StoredShard},
    std::path::PathBuf,
};

#[derive(Debug, Args)]
struct Source {
    /// A directory from `restore`, or that of a stopped server.
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    directory: PathBuf,
    /// The machine's name.
    #[arg(value_parser = names::parse)]
    machine: String,
}

#[derive(Debug, Args)]
pub(crate) struct QueryArgs {
    #[command(flatten)]
    source: Source,
    /// The query, or `-` for all of standard input [default: null]
    #[arg(allow_negative_numbers = true)]
    query: Option<String>,
    /// Choose the shard that owns this key. Needed only if the machine has shards, and gives the query no key itself.
    #[arg(long, allow_hyphen_values = true)]
    key: Option<String>,
    /// Accept only JSON, and no string without its quotes.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    source: Source,
    /// The new file of JSON lines.
    #[arg(value_hint = ValueHint::FilePath, value_parser = PathBufValueParser::new().try_map(regular_file))]
    file: PathBuf,
}

/// A machine with all its shards.
struct Opened {
    store: Stored,
    shards: Vec<StoredShard>,
    build: Build,
    directory: PathBuf,
}

impl Source {
    async fn with_machine(
        self,
        program: Program,
        work: impl FnOnce(Opened) -> Result<(), Failure> + Send + 'static,
    ) -> Result<(), Failure> {
        let Self { directory, machine } = self;
        let build = program.machines.builds()?.remove(&machine).ok_or_else(|| {
            Failure::usage(format!(
                "this program has no machine {machine:?}; use the program that runs the machine"
            ))
        })?;
        unless_interrupted(blocking(move || {
            let mut store = Stored::open(&directory)?;
            let (mut shards, _) = store.shards().map_err(|why| in_file(&directory, why))?;
            shards.retain(|stored| stored.name == machine);
            if shards
                .first()
                .is_none_or(|first| first.shard.count as usize != shards.len())
            {
                let why =
                    format!("the directory lacks the machine {machine:?}, or some of its shards");
                return Err(in_file(&directory, why));
            }
            work(Opened {
                store,
                shards,
                build,
                directory,
            })
        }))
        .await
    }
}

impl Opened {
    fn load(&mut self, index: u32) -> Result<Loaded, Failure> {
        let loaded = self.store.load(&self.shards[index as usize], &self.build);
        loaded.map_err(|why| in_file(&self.directory, safe(&why.to_string())))
    }
}

pub(crate) async fn query(args: QueryArgs, program: Program) -> Result<(), Failure> {
    let query = read("a query", args.query.unwrap_or_default()).await?;
    let answer = move |mut machine: Opened| {
        let count = machine.shards.len() as u32;
        let chosen = args.key.map(|key| Shard::of(&key, count).index);
        let mut loaded = machine.load(chosen.unwrap_or(0))?;
        let query = parse("query", &query, loaded.types.query(), args.json)?;
        if chosen.is_none() && count > 1 {
            let why = "the machine has shards, and the query has no key; choose one with --key";
            let owner = loaded.route(&machine.build, &query, count)?;
            if let index @ 1.. = owner.ok_or_else(|| Failure::usage(why))?.index {
                loaded = machine.load(index)?;
            }
        }
        print(&loaded.query(&query)?)
    };
    args.source.with_machine(program, answer).await
}

pub(crate) async fn export(args: ExportArgs, program: Program) -> Result<(), Failure> {
    let mut output = Output::create(&args.file)?;
    let write = move |mut machine: Opened| {
        for index in 0..machine.shards.len() as u32 {
            machine.load(index)?.export(|line| output.write(&line))?;
        }
        output.finish()
    };
    args.source.with_machine(program, write).await
}
