//! The commands that contact a zone's guests.

use {
    super::{
        ContactArgs,
        directory::{Owned, read_manifest},
    },
    crate::{
        failure::Failure,
        session::{interrupted, say},
    },
    mosaik::zones::{GuestState, GuestStatus, ManifestError, Owner, OwnerError},
    std::io::{self, Write},
};

#[derive(Clone, Copy)]
pub(super) enum Action {
    Status,
    Found,
    Publish,
    Recover,
}

pub(super) async fn run(
    args: &ContactArgs,
    action: Action,
    guests: usize,
    force: bool,
) -> Result<(), Failure> {
    let directory = &args.directory.directory;
    let owned = Owned::read(directory)?;
    let manifest = read_manifest(directory)?;
    if owned.rules != *manifest.rules() {
        say!("zone.json has changes that are not in the manifest; run `mosaik zone sign`");
    }
    let version = manifest.version();
    let network = args.network.join().await?;
    let work = async {
        let owner = Owner::new(&network, &owned.zone, owned.secret, manifest)?;
        let owner = owner
            .with_guests(guests)
            .force(force)
            .with_timeout(args.timeout);
        match action {
            Action::Status => return owner.status().await,
            Action::Found => owner.found().await.map(|()| say!("the zone is founded")),
            Action::Publish => owner
                .publish()
                .await
                .map(|()| say!("the guests use version {version}")),
            Action::Recover => owner
                .recover()
                .await
                .map(|()| say!("the zone and its open groups are running")),
        }
        .map(|()| Vec::new())
    };
    let outcome = tokio::select! {
        outcome = work => outcome.map_err(|error| failure(&error)),
        () = interrupted() => Err(Failure::interrupted()),
    };
    network.close().await;
    Ok(outcome?.iter().try_for_each(print)?)
}

fn failure(error: &OwnerError) -> Failure {
    match error {
        OwnerError::Timeout(_) | OwnerError::TooFewGuests { .. } => Failure::timeout(error),
        OwnerError::Incomplete(_)
        | OwnerError::TooFewDisks { .. }
        | OwnerError::EvictsMajority { .. } => Failure::new(format!("{error} (--force)")),
        OwnerError::Manifest(ManifestError::Outdated { newest, .. }) => Failure::new(format!(
            "{error}; use that manifest, or sign yours with --manifest-version {}",
            newest.saturating_add(1)
        )),
        _ => Failure::new(error),
    }
}

fn print(guest: &GuestStatus) -> io::Result<()> {
    let state = match &guest.state {
        GuestState::Waiting { has_data: true } => "waiting, with data".to_owned(),
        GuestState::Waiting { has_data: false } => "waiting, without data".to_owned(),
        GuestState::Member {
            secret_number,
            groups,
            stalled,
            can_lose,
        } => {
            format!(
                "member, secret {secret_number}, groups {groups}, stalled {stalled}, can lose {can_lose}"
            )
        }
        GuestState::Refused(why) => format!("refused: {}", why.replace(char::is_control, " ")),
        other => format!("{other:?}"),
    };
    let image = guest.image.as_deref().unwrap_or("unlisted").escape_debug();
    let version = guest
        .manifest_version
        .map_or_else(|| "none".to_owned(), |it| it.to_string());
    writeln!(
        io::stdout(),
        "{}  image {image}  manifest {version}  {state}",
        guest.peer.fmt_short()
    )
}
