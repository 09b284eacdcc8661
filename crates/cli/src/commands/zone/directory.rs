//! The files of a zone's owner, and the commands that need nothing else.

use {
    super::CreateArgs,
    crate::{
        failure::Failure,
        files::{self, create_secret_file, in_file, read},
        session::say,
    },
    core::time::Duration,
    mosaik::{
        network::environment::replace_public_file,
        tdx::{CollateralStore, TrustAnchor},
        zones::{Grace, Manifest, ManifestError, OwnerSecret, Rules, Zone},
    },
    mosaik_toolkit::files::if_found,
    serde::{Deserialize, Serialize},
    std::{
        fs,
        io::{self, Write},
        path::Path,
        time::SystemTime,
    },
};

const KEY: &str = "owner.key";
const SETTINGS: &str = "zone.json";
const MANIFEST: &str = "manifest.json";
const TEST_ROOT: &str = "test-root.der";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    name: String,
    rules: Rules,
}

/// The content of an owner's directory, except for the manifest.
pub(super) struct Owned {
    pub(super) zone: Zone,
    pub(super) secret: OwnerSecret,
    pub(super) rules: Rules,
}

impl Owned {
    pub(super) fn read(directory: &Path) -> Result<Self, Failure> {
        let path = directory.join(SETTINGS);
        let json = read(&path)?;
        let settings = serde_json::from_str(&json)
            .map_err(|why| mosaik::primitives::text::json_error(&json, why));
        let Settings { name, rules } = settings.map_err(|why| in_file(&path, why))?;
        let secret = read_secret(&directory.join(KEY))?;
        let mut zone = Zone::named(name, secret.public());
        let path = directory.join(TEST_ROOT);
        if let Some(root) = if_found(fs::read(&path)).map_err(|error| in_file(&path, error))? {
            zone = zone.with_collateral(CollateralStore::new(TrustAnchor::Test(root)));
        }
        Ok(Self {
            zone,
            secret,
            rules,
        })
    }
}

fn read_secret(path: &Path) -> Result<OwnerSecret, Failure> {
    let text = files::read_secret(path)?;
    text.parse().map_err(|why| in_file(path, why))
}

/// Reads a manifest from a file, or from an owner's directory.
pub(super) fn read_manifest(path: &Path) -> Result<Manifest, Failure> {
    let file = if path.is_dir() {
        path.join(MANIFEST)
    } else {
        path.to_owned()
    };
    if path.is_dir() && !file.exists() {
        return Err(in_file(
            &file,
            "there is no manifest yet; run `mosaik zone sign`",
        ));
    }
    Manifest::parse(read(&file)?.as_bytes()).map_err(|why| in_file(&file, why))
}

pub(super) fn create(args: &CreateArgs) -> Result<(), Failure> {
    let directory = &args.directory.directory;
    let secret = args
        .key
        .as_deref()
        .map_or_else(|| Ok(OwnerSecret::generate()), read_secret)?;
    let root = args.test_root.as_deref().map(|path| match fs::read(path) {
        // Every certificate in DER starts with the tag of a sequence.
        Ok(root) if root.first() == Some(&0x30) => Ok(root),
        Ok(_) => Err(in_file(path, "not a certificate in DER")),
        Err(error) => Err(in_file(path, error)),
    });
    let root = root.transpose()?;
    let files = [KEY, SETTINGS, MANIFEST, TEST_ROOT].map(|name| directory.join(name));
    if let Some(existing) = files.iter().find(|file| file.exists()) {
        return Err(in_file(
            existing,
            "the file exists; choose another directory",
        ));
    }
    fs::create_dir_all(directory).map_err(|why| in_file(directory, why))?;
    create_secret_file(&directory.join(KEY), &secret.reveal())?;
    if let Some(root) = root {
        write(&directory.join(TEST_ROOT), &root)?;
    }
    let settings = Settings {
        name: args.name.clone(),
        rules: Rules::default(),
    };
    let json = serde_json::to_string_pretty(&settings).map_err(io::Error::from)?;
    write(&directory.join(SETTINGS), format!("{json}\n").as_bytes())?;
    let zone = Owned::read(directory)?.zone;
    writeln!(
        io::stdout(),
        "zone      {}\nowner     {}",
        zone.id(),
        zone.owner()
    )?;
    say!(
        "write the owner's key into the program, back up {}, and add the images to {}",
        directory.join(KEY).display(),
        directory.join(SETTINGS).display()
    );
    Ok(())
}

fn write(path: &Path, content: &[u8]) -> Result<(), Failure> {
    replace_public_file(path, content).map_err(|why| in_file(path, why))
}

pub(super) fn sign(
    directory: &Path,
    valid_for: Duration,
    version: Option<u64>,
) -> Result<(), Failure> {
    let Owned {
        zone,
        secret,
        rules,
    } = Owned::read(directory)?;
    let (settings, path) = (directory.join(SETTINGS), directory.join(MANIFEST));
    if valid_for < Duration::from_secs(1) {
        return Err(Failure::usage("--valid-for must be at least a second"));
    }
    if rules.images.is_empty() {
        return Err(in_file(
            &settings,
            "no image is listed; `mosaik zone create --help` shows how to add one",
        ));
    }
    let previous = path.exists().then(|| read_manifest(&path)).transpose()?;
    if previous
        .as_ref()
        .is_some_and(|previous| *previous.zone() != zone.id())
    {
        let why =
            "it is for another zone; the name, the key and the test root of a zone cannot change";
        return Err(in_file(&path, why));
    }
    let newest = previous.map_or(0, |previous| previous.version());
    let version = version.unwrap_or(newest.saturating_add(1));
    if version <= newest {
        return Err(Failure::usage(ManifestError::Outdated { version, newest }));
    }
    let expires = (SystemTime::now() + valid_for).into();
    let manifest = Manifest::sign(&zone, &secret, version, expires, rules);
    let manifest = manifest.map_err(|why| in_file(&settings, why))?;
    write(&path, format!("{}\n", manifest.to_json()).as_bytes())?;
    Ok(print(&manifest)?)
}

pub(super) fn show(path: &Path) -> Result<(), Failure> {
    let manifest = read_manifest(path)?;
    print(&manifest)?;
    if SystemTime::from(manifest.expires()) <= SystemTime::now() {
        return Err(Failure::new(ManifestError::Expired(manifest.expires())));
    }
    Ok(())
}

fn print(manifest: &Manifest) -> io::Result<()> {
    let (mut out, rules) = (io::stdout().lock(), manifest.rules());
    writeln!(out, "name      {}", manifest.name().escape_debug())?;
    writeln!(out, "zone      {}", manifest.zone())?;
    writeln!(out, "owner     {}", manifest.owner())?;
    writeln!(out, "version   {}", manifest.version())?;
    writeln!(out, "expires   {}", manifest.expires())?;
    if let Some(Grace {
        levels_since,
        until,
    }) = rules.grace
    {
        writeln!(out, "grace     levels since {levels_since}, until {until}")?;
    }
    for image in &rules.images {
        writeln!(out, "image     {}", image.name.escape_debug())?;
        let registers = [
            ("mrtd", Some(image.mrtd)),
            ("rtmr0", image.rtmr0),
            ("rtmr1", Some(image.rtmr1)),
            ("rtmr2", Some(image.rtmr2)),
            ("rtmr3", image.rtmr3),
        ];
        for (name, value) in registers
            .into_iter()
            .filter_map(|(name, it)| Some((name, it?)))
        {
            writeln!(out, "  {name:<7} {value}")?;
        }
    }
    for revocation in &rules.revoked {
        writeln!(out, "revoked   {}", revocation.escape_debug())?;
    }
    for corridor in &rules.corridors {
        writeln!(out, "corridor  {}", corridor.name.escape_debug())?;
        for zone in &corridor.zones {
            writeln!(out, "  zone    {zone}")?;
        }
    }
    Ok(())
}
