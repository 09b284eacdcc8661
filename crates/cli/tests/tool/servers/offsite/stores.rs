//! Backups to stores that are slow, strict, full or partly unreadable.

use {
    super::{
        CLIENT, READY,
        bucket::{Bucket, Store},
        command, next_backup, shell, wait_unready,
    },
    crate::map::{Shell, says},
    std::{slice, time::Duration},
    testkit::{Process, seconds, until},
};

const URL: &str = "s3://backups/shop";

struct Site {
    shell: Shell,
    bucket: Bucket,
    public_key: String,
}

impl Site {
    fn new(store: Store) -> Self {
        let shell = shell();
        Self {
            public_key: shell.output("backup keygen key").remove(0),
            bucket: Bucket::start(store),
            shell,
        }
    }

    fn start(&self, line: &str) -> Process {
        Process::start(command(&self.shell, line).envs([
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
            ("AWS_ENDPOINT_URL", &self.bucket.endpoint),
        ]))
    }

    fn serve(&self, keep: u16) -> Process {
        self.start(&format!(
            "server -n shop --data-dir a --health 127.0.0.1:0 --backup-to {URL} --backup-every 2s --backup-keep {keep} --backup-public-key {}",
            self.public_key
        ))
    }

    fn start_restore(&self) -> Process {
        self.start(&format!("backup restore {URL} b --key-file key"))
    }

    /// Returns a server with a topic, whose chunk all later backups reuse.
    fn serve_items(&self, keep: u16) -> Process {
        let server = self.serve(keep);
        says(&server, READY);
        self.shell.feed("topic pub -n shop orders", "first\n", 0);
        next_backup(slice::from_ref(&server));
        server
    }
}

#[test]
fn equal_chunks_of_a_backup_are_uploaded_once() {
    let site = Site::new(Store::default());
    let _server = site.serve_items(3);
    assert_eq!(site.bucket.store().rewritten_chunks, 0);
}

#[test]
fn a_backup_is_restored_from_a_store_that_lists_late_throttles_and_goes_silent() {
    let listing_delay = Duration::from_secs(3);
    let site = Site::new(Store {
        listing_delay,
        ..Store::default()
    });
    let server = site.serve_items(1);
    next_backup(slice::from_ref(&server));
    let said = server.said();
    assert!(
        !said.iter().any(|line| line.contains("damaged")),
        "{said:#?}"
    );
    drop(server);
    site.bucket.store().is_throttling = true;
    let mut restore = site.start_restore();
    says(&restore, "are being repeated: 503");
    site.bucket.store().silent_reads = 1;
    site.bucket.store().is_throttling = false;
    restore.succeed(seconds(90));
    assert_eq!(site.bucket.store().silent_reads, 0);
}

#[test]
fn no_cluster_starts_on_a_store_that_ignores_conditions() {
    let site = Site::new(Store {
        ignores_conditions: true,
        ..Store::default()
    });
    wait_unready(&site.serve(1), "ignores the condition");
    assert!(!site.bucket.store().objects.contains_key("shop/cluster"));
}

#[test]
fn a_full_store_takes_backups_again_once_fewer_are_kept() {
    // Without any spare byte, even the first small write fails.
    for spare_bytes in [0, 1_000] {
        let site = Site::new(Store::default());
        let server = site.serve(100);
        for price in 0..4 {
            site.shell
                .output(&format!("map set {CLIENT} prices tea {price}"));
            says(&server, &format!("/{} to {URL}", price + 1));
        }
        drop(server);
        let used_bytes = site.bucket.store().bytes();
        site.bucket.store().quota_bytes = Some(used_bytes + spare_bytes);
        let server = site.serve(1);
        says(&server, "backed up");
        drop(server);
        site.start_restore().succeed(seconds(60));
    }
}

#[test]
fn unreadable_objects_are_named_and_replaced() {
    let site = Site::new(Store::default());
    drop(site.serve_items(2));
    for part in ["/chunks/", "/manifests/", "/recent"] {
        let mut store = site.bucket.store();
        for (_, object) in store
            .objects
            .iter_mut()
            .filter(|(key, _)| key.contains(part))
        {
            object.is_readable = false;
        }
        drop(store);
        if part != "/recent" {
            assert!(says(&site.start_restore(), "AccessDenied").contains(part));
        }
    }
    let server = site.serve(2);
    until("no unreadable object is left", || {
        site.bucket
            .store()
            .objects
            .values()
            .all(|object| object.is_readable)
    });
    next_backup(slice::from_ref(&server));
    drop(server);
    site.start_restore().succeed(seconds(60));
}
