//! Saves and verifies the receipts of a ledger's entries.

use {
    crate::Failure,
    mosaik::{Bytes, Digest, network::environment::check_private},
    mosaik_bft::{Charter, CommandsError},
    mosaik_toolkit::{
        files::{self, at},
        program::print_line,
    },
    std::{
        fs::{self, File},
        io::Read,
        path::{Path, PathBuf},
        time::UNIX_EPOCH,
    },
};

type Receipt = mosaik_bft::Receipt<(u64, Digest)>;

/// An envelope and its results take half of this at most.
const MAX_RECEIPT_BYTES: u64 = 256 << 10;

fn key_file(receipt: &Path) -> PathBuf {
    receipt.with_added_extension("key")
}

/// Fails if [`save`] would replace a file.
pub(crate) fn check_unused(path: &Path, is_sealed: bool) -> Result<(), Failure> {
    let paths = [Some(path.to_owned()), is_sealed.then(|| key_file(path))];
    match paths.iter().flatten().find(|it| it.exists()) {
        Some(path) => Err(format!("{} exists already", path.display()).into()),
        None => Ok(()),
    }
}

pub(crate) fn save(receipt: &Receipt, path: &Path) -> Result<(), Failure> {
    fs::write(path, receipt.to_bytes()).map_err(at(path))?;
    if let Some(key) = receipt.opening_key() {
        let path = key_file(path);
        files::create(&path, &(hex::encode(key) + "\n"), true).map_err(at(&path))?;
    }
    Ok(())
}

pub(crate) fn describe(receipt: &Receipt) -> Result<String, Failure> {
    let (position, _) = receipt.result().ok_or("the receipt has no ledger entry")?;
    let (sender, height) = (receipt.sender(), receipt.height());
    let time = receipt.time().duration_since(UNIX_EPOCH)?.as_millis();
    Ok(format!(
        "entry {position}, from {sender}, in block {height} at Unix time {time} ms"
    ))
}

fn read_opening_key(path: &Path) -> Result<[u8; 32], Failure> {
    check_private(path).map_err(at(path))?;
    let key = Digest::from_hex(files::read(path, 1).map_err(at(path))?.trim());
    let key = key.ok_or("an opening key has 64 hexadecimal digits");
    Ok(*key.map_err(at(path))?.as_bytes())
}

/// Prints the entry that a receipt proves, and its text. Fails if the text stays sealed.
pub(crate) fn verify(
    charter: &Charter,
    path: &Path,
    opening_key: Option<PathBuf>,
) -> Result<(), Failure> {
    let key = charter
        .key()
        .ok_or("the charter has no key; `mosaik-bft update` adds it")?;
    let (file, mut bytes) = (File::open(path).map_err(at(path))?, Vec::new());
    (file.take(MAX_RECEIPT_BYTES).read_to_end(&mut bytes)).map_err(at(path))?;
    let mut receipt = Receipt::verify(&bytes, &key)?;
    if receipt.group() != charter.id() {
        return Err(
            "the charter has this receipt's key, but another name or other founders".into(),
        );
    }
    let opening_key = opening_key.or_else(|| Some(key_file(path)).filter(|it| it.exists()));
    if let Some(path) = opening_key.filter(|_| receipt.is_query().is_none()) {
        receipt = receipt.open(read_opening_key(&path)?).map_err(at(&path))?;
    }
    let entries = match receipt.commands::<Bytes>() {
        Err(CommandsError::Sealed) => None,
        entries => Some(entries?),
    };
    print_line(describe(&receipt)?)?;
    let entries = entries.ok_or(
        "sealed: cannot tell what was notarised, or whether this is only a query; pass --opening-key",
    )?;
    entries
        .iter()
        .try_for_each(|entry| match str::from_utf8(entry) {
            Ok(text) => print_line(format_args!("notarised: {text:?}")),
            Err(_) => print_line(format_args!(
                "notarised, in hexadecimal: {}",
                hex::encode(entry)
            )),
        })
}
