//! Tests what a location holds, without any server.

use {
    super::{
        Backups, OffsiteArgs,
        catalog::{Backup, Catalog, Epoch},
        manifest::{CHUNK_BYTES, Manifest, StoredFile},
        pieces::Piece,
        restore::download,
        schedule::concerning,
        sealing::{self, PublicKey, SecretKey},
    },
    chrono::DateTime,
    mosaik::{Digest, keepers::ClusterId, primitives::ShortFmtExt},
    std::{fs, path::PathBuf},
    testkit::TempDir,
};

const CLUSTER: &str = "00000000000000aa";

struct Site {
    place: TempDir,
    backups: Backups,
    key: Option<SecretKey>,
}

/// The backup of second `number`, in the epoch that began at second `start`.
fn backup(start: u64, number: u64) -> Backup {
    Backup {
        epoch: Epoch::new((start * 1_000, start)),
        number,
        time: DateTime::from_timestamp(number.cast_signed(), 0).unwrap(),
        is_doubtful: false,
    }
}

impl Site {
    fn new(keep: u16) -> Self {
        let place = TempDir::new("offsite");
        for folder in ["bucket", "copy/topics"] {
            fs::create_dir_all(place.file(folder)).unwrap();
        }
        let args = OffsiteArgs {
            url: Some(place.file("bucket").display().to_string()),
            every: None,
            keep: Some(keep),
            public_key: None,
            unencrypted: false,
        };
        Self {
            backups: args.open(&place.file("data")).unwrap().unwrap(),
            place,
            key: None,
        }
    }

    fn change_key(&mut self, file: &str) {
        self.key = Some(SecretKey::create(&self.place.file(file)).unwrap());
        self.backups.key = self.key.map(|key| key.public());
    }

    fn object(&self, name: &str) -> PathBuf {
        self.place.file("bucket").join(name)
    }

    fn chunk(&self, content: &[u8]) -> PathBuf {
        self.object(
            &backup(0, 1)
                .epoch
                .chunk(&sealing::hash(content, self.backups.key)),
        )
    }

    /// Backs one segment up, and prunes. Returns the uploaded bytes.
    async fn save(&self, backup: Backup, segment: &[u8]) -> u64 {
        fs::write(self.place.file("copy/topics/0"), segment).unwrap();
        let mut manifest = Manifest {
            cluster: CLUSTER.to_owned(),
            ..Manifest::default()
        };
        self.backups
            .upload(&self.place.file("copy"), backup, &mut manifest)
            .await
            .unwrap();
        for name in self.backups.garbage(backup.epoch).await.unwrap().names {
            self.backups.location.delete(&name).await.unwrap();
        }
        manifest.uploaded_bytes
    }

    async fn load(&self, backup: Backup) -> Result<Vec<u8>, String> {
        let to = self.place.file(Digest::random().to_string());
        download(&self.backups.location, backup, self.key, &to)
            .await
            .map_err(|why| why.to_string())?;
        Ok(fs::read(to.join("topics/0")).unwrap())
    }

    async fn catalog(&self) -> Catalog {
        Catalog::read(&self.backups.location).await.unwrap()
    }
}

#[tokio::test]
async fn a_segment_is_uploaded_once_unless_its_name_gets_other_bytes() {
    let site = Site::new(3);
    assert!(site.save(backup(0, 1), b"before").await > 0);
    assert_eq!(site.save(backup(0, 2), b"before").await, 0);
    site.save(backup(0, 3), b"after!").await;
    assert_eq!(site.load(backup(0, 2)).await.unwrap(), b"before");
    assert_eq!(site.load(backup(0, 3)).await.unwrap(), b"after!");
}

#[tokio::test]
async fn trailing_zeros_are_restored_but_not_uploaded() {
    let (site, mut file) = (Site::new(1), vec![0; CHUNK_BYTES as usize + 50_000]);
    (file[7], file[CHUNK_BYTES as usize]) = (1, 2);
    assert!(site.save(backup(0, 1), &file).await < 10_000);
    assert!(
        site.load(backup(0, 1))
            .await
            .is_ok_and(|loaded| loaded == file)
    );
}

#[tokio::test]
async fn a_drill_neither_prunes_production_nor_is_restored_in_its_place() {
    let site = Site::new(1);
    site.save(backup(0, 1), b"shared").await;
    site.save(backup(5, 6), b"shared").await;
    site.save(backup(5, 8), b"drill").await;
    assert_eq!(site.load(backup(0, 1)).await.unwrap(), b"shared");
    // A backup's name would leave the machines' later commands out.
    let advice = site.catalog().await.choose(None).unwrap_err().to_string();
    assert!(
        advice.contains(&format!("--backup {} (", backup(0, 1).epoch)),
        "{advice}"
    );
    site.save(backup(0, 7), b"production").await;
    assert!(!site.chunk(b"shared").exists());
    site.catalog().await.choose(None).unwrap_err();
    backup(5, 8)
        .epoch
        .delete(&site.backups.location)
        .await
        .unwrap();
    assert_eq!(site.catalog().await.choose(None), Ok(backup(0, 7)));
}

#[tokio::test]
async fn a_running_epoch_is_kept_and_lets_a_newer_drill_be_deleted() {
    let site = Site::new(1);
    let (real, drill) = (backup(0, 1), backup(5, 6));
    site.save(real, b"real").await;
    site.save(drill, b"drill").await;
    let may_delete = async |backup: Backup| {
        let catalog = site.catalog().await;
        let checked = catalog.check_ended(&site.backups.location, backup.epoch);
        checked.await.is_ok()
    };
    assert_eq!(
        (may_delete(real).await, may_delete(drill).await),
        (true, false)
    );
    // An epoch without backups is no substitute for the newest one.
    site.backups
        .show_presence(backup(9, 9).epoch)
        .await
        .unwrap();
    assert!(!may_delete(drill).await);
    site.backups.show_presence(real.epoch).await.unwrap();
    assert_eq!(
        (may_delete(real).await, may_delete(drill).await),
        (false, true)
    );
    site.backups.show_presence(drill.epoch).await.unwrap();
    assert!(!may_delete(drill).await);
}

#[tokio::test]
async fn neither_a_doubtful_nor_a_failed_backup_displaces_the_last_cut() {
    let site = Site::new(1);
    let doubtful = |number| Backup {
        is_doubtful: true,
        ..backup(0, number)
    };
    site.save(backup(0, 8), b"cut").await;
    site.save(doubtful(9), b"nine").await;
    site.save(doubtful(10), b"ten").await;
    fs::write(site.place.file("copy/topics/0"), b"blocked").unwrap();
    fs::create_dir(site.chunk(b"blocked")).unwrap();
    site.backups
        .upload(
            &site.place.file("copy"),
            backup(0, 11),
            &mut Manifest::default(),
        )
        .await
        .unwrap_err();
    assert_eq!(
        site.catalog().await.of(backup(0, 8).epoch),
        [backup(0, 8), doubtful(10)]
    );
    assert_eq!(site.load(backup(0, 8)).await.unwrap(), b"cut");
    let refusal = site.catalog().await.choose(None).unwrap_err().to_string();
    assert!(refusal.contains(&backup(0, 8).to_string()), "{refusal}");
}

#[tokio::test]
async fn a_damaged_backup_does_not_displace_the_last_cut() {
    for lacks_chunk in [false, true] {
        let site = Site::new(2);
        site.save(backup(0, 1), b"cut").await;
        site.save(backup(0, 2), b"damaged").await;
        if lacks_chunk {
            fs::remove_file(site.chunk(b"damaged")).unwrap();
        } else {
            fs::write(site.object(&backup(0, 2).manifest()), "").unwrap();
        }
        let doubtful = Backup {
            is_doubtful: true,
            ..backup(0, 3)
        };
        site.save(doubtful, b"doubtful").await;
        assert_eq!(site.load(backup(0, 1)).await.unwrap(), b"cut");
    }
}

#[tokio::test]
async fn neither_a_plain_drill_nor_damage_switches_encryption_off() {
    let mut site = Site::new(2);
    site.change_key("key");
    for number in [1, 2] {
        site.save(backup(0, number), b"secret").await;
    }
    site.backups.key = None;
    site.save(backup(5, 6), b"drill").await;
    for damaged in [None, Some(2), Some(1)] {
        if let Some(number) = damaged {
            fs::write(site.object(&backup(0, number).manifest()), "").unwrap();
        }
        let catalog = site.catalog().await;
        for (start, is_allowed) in [(0, false), (5, true), (9, false)] {
            let checked = site.backups.check_key(&catalog, backup(start, 1).epoch);
            assert_eq!(checked.await.is_ok(), is_allowed, "{damaged:?} {start}");
        }
    }
}

#[tokio::test]
async fn a_damaged_chunk_fails_a_restore_until_later_backups_have_replaced_it() {
    let damages: [fn(&mut Vec<u8>); 3] =
        [|bytes| bytes[0] ^= 1, |bytes| bytes[34] ^= 1, Vec::clear];
    for (damage, is_encrypted) in damages
        .into_iter()
        .flat_map(|damage| [(damage, false), (damage, true)])
    {
        let mut site = Site::new(2);
        if is_encrypted {
            site.change_key("key");
        }
        site.save(backup(0, 1), b"items").await;
        let mut stored = fs::read(site.chunk(b"items")).unwrap();
        assert_eq!(stored.ends_with(b"items"), !is_encrypted);
        damage(&mut stored);
        fs::write(site.chunk(b"items"), stored).unwrap();
        assert!(
            site.load(backup(0, 1))
                .await
                .unwrap_err()
                .contains("is damaged")
        );
        site.save(backup(0, 2), b"items").await;
        site.save(backup(0, 3), b"items").await;
        assert_eq!(site.load(backup(0, 3)).await.unwrap(), b"items");
    }
}

#[tokio::test]
async fn a_new_key_reuses_no_chunk_and_a_mistyped_one_is_refused() {
    let mut site = Site::new(3);
    site.save(backup(0, 1), b"items").await;
    for (number, earlier) in [(2, "is not encrypted"), (3, "needs the --key-file")] {
        site.change_key(&number.to_string());
        site.save(backup(0, number), b"items").await;
        assert_eq!(site.load(backup(0, number)).await.unwrap(), b"items");
        assert!(
            site.load(backup(0, number - 1))
                .await
                .unwrap_err()
                .contains(earlier)
        );
    }
    let mut text = site.backups.key.unwrap().to_string();
    assert!(PublicKey::parse(&format!("\u{feff}{text}")).is_err());
    assert!(PublicKey::parse(&format!(" {}\r\n", text.to_uppercase())).is_ok());
    text.replace_range(20..28, "00000000");
    assert!(PublicKey::parse(&text).is_err());
}

#[tokio::test]
async fn a_manifest_cannot_name_a_file_outside_the_directory() {
    let site = Site::new(1);
    for path in [
        "../outside".to_owned(),
        site.place.file("outside").display().to_string(),
    ] {
        let manifest = Manifest {
            files: vec![StoredFile {
                path,
                bytes: 0,
                chunks: Vec::new(),
            }],
            ..Manifest::default()
        };
        manifest
            .write(&site.backups.location, backup(0, 1))
            .await
            .unwrap();
        assert!(
            site.load(backup(0, 1))
                .await
                .unwrap_err()
                .contains("is damaged")
        );
    }
}

#[tokio::test]
async fn one_cluster_wins_a_location_and_keeps_it_without_the_pin() {
    let site = Site::new(1);
    let [own, other] = [CLUSTER, "00000000000000bb"].map(|id| id.parse::<ClusterId>().ok());
    let claim = async |cluster| {
        site.backups
            .claim(&site.catalog().await, cluster)
            .await
            .unwrap()
    };
    assert_eq!(claim(None).await, None);
    let (first, second) = tokio::join!(claim(own), claim(other));
    assert!(first.is_some() && first == second);
    site.save(backup(0, 1), b"items").await;
    fs::remove_file(site.object("cluster")).unwrap();
    for cluster in [None, other, own] {
        assert_eq!(claim(cluster).await, own);
        assert_eq!(site.object("cluster").exists(), cluster == own);
    }
}

#[tokio::test]
async fn a_history_stays_while_a_backup_needs_it_and_goes_with_its_epoch() {
    let (site, epoch) = (Site::new(1), backup(0, 1).epoch);
    let location = &site.backups.location;
    let time_ms = backup(0, 1).time.timestamp_millis().unsigned_abs();
    let piece = |last, time_ms| Piece {
        first: last - 9,
        last,
        time_ms,
    };
    let pieces = [
        ("kept", piece(19, 0), false),
        ("kept", piece(20, 0), true),
        ("dropped", piece(10, 0), false),
        ("new", piece(10, time_ms + 600_000), true),
    ];
    for (folder, piece, _) in pieces {
        location
            .put_verified(&piece.name(epoch, folder), "?".into())
            .await
            .unwrap();
    }
    let mark = serde_json::json!({ "folder": "kept", "label": Digest::zero(), "index": 20, "shipped": 20, "time_ms": 0 });
    let marks = [serde_json::from_value(mark).unwrap()];
    let unused = epoch
        .unused_pieces(location, &marks, time_ms + 600_001)
        .await
        .unwrap();
    for (folder, piece, stays) in pieces {
        assert_eq!(
            !unused.contains(&piece.name(epoch, folder)),
            stays,
            "{folder}: {piece:?}"
        );
    }
    epoch.delete(location).await.unwrap();
    assert!(site.catalog().await.0.is_empty());
}

#[test]
fn a_group_that_is_created_during_a_backup_does_not_make_it_doubtful() {
    let [old, new] = [Digest::hash(b"old"), Digest::hash(b"new")];
    let mut doubts = vec!["the node had stored no group".to_owned()];
    doubts.extend([old, new].map(|id| format!("{} is empty in this backup", id.short())));
    assert_eq!(concerning(doubts.clone(), &[old].into()), doubts[..2]);
}
