//! Tests how nodes get Intel's collateral. The vendor and its server are simulated.

use {
    crate::support::{
        data_dirs, groups::together, isolated, knowing, named_consumer, network_id, node,
        node_knowing, on_disk, start_node, succeeds, until, within,
    },
    chrono::{TimeDelta, Utc},
    futures::{SinkExt, future::join_all},
    mosaik::{
        Network,
        collections::{CollectionConfig, Map},
        streams::{StreamConsumer, StreamProducer},
        tdx::{
            COLLATERAL_ENV, CollateralService, CollateralStore, Family, FetchError, Measurement,
            MeasurementsCriteria, NetworkTdxExt, Tdx,
        },
        tee::{
            Attests, Revocable,
            testing::{CollateralServer, Device, Dialect, Fault, Publication, Vendor},
        },
        tickets::{Revocations, TicketValidator},
    },
    rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    std::{
        env, fs,
        sync::{Arc, LazyLock},
        time::Duration,
    },
    testkit::{Process, TempDir, piped, seconds, test_command},
    tokio::net::{TcpListener, TcpStream},
};

const PROGRAM: [u8; 48] = [0x22; 48];
const FAMILY: &str = "50806f000000";

/// A vendor, its server, and a store that is supplied from it.
struct World {
    vendor: Vendor,
    server: CollateralServer,
    store: CollateralStore,
}

impl World {
    fn new() -> Self {
        let vendor = Vendor::new();
        let world = Self {
            server: vendor.serve(&Publication::at(Utc::now())).unwrap(),
            store: CollateralStore::new(vendor.anchor()),
            vendor,
        };
        world.service().supply(&world.store);
        world
    }

    fn service(&self) -> CollateralService {
        CollateralService::at(&self.server.url()).unwrap()
    }

    fn policy(&self) -> Tdx {
        policy(&self.store)
    }

    fn attest(&self, network: &Network) {
        attest(network, self.vendor.device());
    }
}

fn policy(store: &CollateralStore) -> Tdx {
    Tdx::new()
        .require_rtmr2(PROGRAM)
        .allow_unnamed_stages()
        // Some nodes have a data directory.
        .allow_provided_keys()
        .with_collateral(store.clone())
}

fn attest(network: &Network, device: Device) {
    let tdx = network.tdx().with_source(device.with_rtmr(2, PROGRAM));
    tdx.install_own_ticket().unwrap();
}

/// Has `policy` verify a ticket from `device`, as if `network` were a peer. Returns the label of
/// the refusal.
fn verdict(policy: &Tdx, network: &Network, device: Device) -> Result<(), &'static str> {
    let tdx = network.tdx().with_source(device.with_rtmr(2, PROGRAM));
    let machine = policy.machine(tdx.ticket().unwrap().data(), &network.discovery().me());
    machine.map(drop).map_err(|why| why.label())
}

async fn passes(vault: &Network, guest: &Network, validator: impl TicketValidator) {
    let producer = vault.streams().producer::<u32>().with_stream_id("secrets");
    let mut producer = producer.require_ticket(validator).build().unwrap();
    let mut consumer = named_consumer::<u32>(guest, "secrets");
    succeeds("it is sent", producer.send(1)).await;
    assert_eq!(within("it arrives", consumer.recv()).await, Some(1));
}

#[tokio::test]
async fn collateral_is_fetched_once_for_a_declared_stream() {
    static WORLD: LazyLock<World> = LazyLock::new(World::new);
    mosaik::stream!(Secrets = u32, "secrets", consumer require_ticket: WORLD.policy());
    let vault = node(network_id()).await;
    let mut producer = Secrets::producer(&vault);
    let guest = node_knowing(*vault.network_id(), &vault).await;
    WORLD.attest(&guest);
    let mut consumer = Secrets::consumer(&guest);
    succeeds("it is sent", producer.send(1)).await;
    assert_eq!(within("it arrives", consumer.recv()).await, Some(1));
    assert_eq!(WORLD.server.requests(), 4);
}

#[tokio::test]
async fn collateral_is_fetched_for_wrapped_policies_on_a_derived_network() {
    let world = World::new();
    let first = node(network_id()).await;
    let second = node_knowing(*first.network_id(), &first).await;
    let vault = first.derive("inner").build().await.unwrap();
    let guest = second.derive("inner").build().await.unwrap();
    world.attest(&guest);
    let challenged = vault.tdx().challenge(world.policy());
    passes(
        &vault,
        &guest,
        Revocable::new(challenged, Revocations::default()),
    )
    .await;
}

#[tokio::test]
async fn a_network_that_requires_tickets_forms_after_an_outage() {
    let (world, id) = (World::new(), network_id());
    world.server.set_fault(Some(Fault::Outage));
    let vault = start_node(isolated(id).require_ticket(world.policy())).await;
    world.attest(&vault);
    let guest = start_node(knowing(id, vault.local().addr()).require_ticket(world.policy())).await;
    world.attest(&guest);
    until("a request fails", || world.server.requests() > 0).await;
    world.server.set_fault(None);
    passes(&vault, &guest, world.policy()).await;
}

#[tokio::test]
async fn a_writer_that_opens_before_its_collateral_arrives_votes() {
    let (world, writer) = (World::new(), node(network_id()).await);
    world.attest(&writer);
    let config = CollectionConfig::default().with_consensus(together(1));
    let config = config.require_writer_ticket(world.policy());
    let map = Map::<u8, u8>::writer_with_config(&writer, "map", config);
    within("it is written", async {
        while map.insert(1, 1).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_wait_for_the_first_collateral_instead_of_refusing_each_other() {
    let (world, (first, second)) = (World::new(), crate::support::two_nodes().await);
    world.server.set_fault(Some(Fault::Hang));
    let maps = [&first, &second].map(|node| {
        world.attest(node);
        let config = CollectionConfig::default().with_consensus(together(2));
        Map::<u8, u8>::writer_with_config(node, "map", config.require_ticket(world.policy()))
    });
    until("a request hangs", || world.server.requests() > 0).await;
    world.server.set_fault(None);
    for map in &maps {
        within("online", map.when().online()).await;
        succeeds("it is written", map.insert(1, 1)).await;
    }
}

#[tokio::test]
async fn renewal_brings_revocations_which_outlast_a_restart_without_the_server() {
    let (world, id, [directory]) = (World::new(), network_id(), data_dirs());
    let publish = |publication| world.server.publish(world.vendor.publish(&publication));
    let now = Utc::now();
    let ends = now + TimeDelta::from_std(seconds(5)).unwrap();
    publish(Publication {
        ends,
        ..Publication::at(now)
    });
    let device = |serial| world.vendor.device_numbered(serial);
    let vault = on_disk(id, directory.path(), None).await;
    let check = |serial| verdict(&world.policy(), &vault, device(serial));
    until("it is admitted", || check(7).is_ok()).await;
    publish(Publication {
        revoked: vec![7],
        ..Publication::at(now)
    });
    until("it is revoked", || check(7) == Err("certificate_revoked")).await;
    let saved = Some(world.store.save());
    until("it is cached", || {
        let mut files = fs::read_dir(directory.path()).unwrap().flatten();
        files.any(|file| {
            let is_json = file.path().extension().is_some_and(|it| it == "json");
            is_json && fs::read_to_string(file.path()).ok() == saved
        })
    })
    .await;
    within("close", vault.close()).await;

    world.server.set_fault(Some(Fault::Hang));
    let store = CollateralStore::new(world.vendor.anchor());
    world.service().supply(&store);
    let vault = on_disk(id, directory.path(), None).await;
    assert_eq!(
        verdict(&policy(&store), &vault, device(7)),
        Err("certificate_revoked")
    );
    assert_eq!(verdict(&policy(&store), &vault, device(8)), Ok(()));
    within("close while a request hangs", vault.close()).await;
}

#[tokio::test]
async fn forged_quotes_cause_no_request_and_another_node_takes_over() {
    let (world, forger) = (World::new(), Vendor::new());
    let (first, second) = (node(network_id()).await, node(network_id()).await);
    for family in 0..100 {
        let device = forger.with_family([family; 6]).device();
        assert_eq!(
            verdict(&world.policy(), &first, device),
            Err("no_collateral")
        );
    }
    let admits = |node, vendor: &Vendor| verdict(&world.policy(), node, vendor.device()).is_ok();
    until("a genuine guest is admitted", || {
        admits(&second, &world.vendor)
    })
    .await;
    assert_eq!(world.server.requests(), 4);

    within("close", first.close()).await;
    let other = world.vendor.with_family([1; 6]);
    world
        .server
        .publish(other.publish(&Publication::at(Utc::now())));
    until("another family is admitted", || admits(&second, &other)).await;
}

#[tokio::test]
async fn every_kind_of_server_is_understood_and_every_fault_is_named() {
    let (world, now) = (World::new(), Utc::now());
    let family: Family = FAMILY.to_uppercase().parse().unwrap();
    let (url, server) = (world.server.url(), &world.server);
    server.publish_early(world.vendor.publish(&Publication::early(now)));
    let configured = CollateralService::at(&format!(" \"{url}/sgx/certification/v4/\"\r\n"));
    let mirror = world
        .service()
        .with_root_list(&format!("{url}/IntelSGXRootCA.der"));
    for (dialect, service, evaluation) in [
        (Dialect::Intel, mirror.unwrap(), 17),
        (Dialect::OldCache, configured.unwrap(), 17),
        (Dialect::Cache, world.service(), 17),
        (Dialect::Cache, world.service().with_early_updates(), 20),
    ] {
        server.set_dialect(dialect);
        let collateral = service.fetch(family).await.unwrap();
        assert_eq!(collateral.evaluation(), evaluation);
        world.store.add(collateral, now).unwrap();
    }

    let service = CollateralService::at(&url.replace("//", "//me:secret@")).unwrap();
    let unknown = service.fetch("0123456789ab".parse().unwrap()).await;
    assert!(matches!(
        unknown,
        Err(FetchError::Request {
            status: Some(404),
            ..
        })
    ));
    for (fault, named) in [
        (Fault::Status(500), "500 Internal Server Error"),
        (Fault::Status(302), "302 Found"),
        (Fault::Busy(7), "retry_after: Some(7s)"),
        (Fault::Busy(u32::MAX), "retry_after: Some(3600s)"),
        (Fault::Garbage, "TCB-Info-Issuer-Chain is missing"),
        (Fault::Truncated, "end of file"),
        (Fault::Endless, "longer than"),
        (Fault::Outage, "connection"),
        (Fault::Hang, "no complete answer"),
    ] {
        server.set_fault(Some(fault));
        let timeout = if fault == Fault::Hang {
            Duration::from_millis(50)
        } else {
            seconds(30)
        };
        let why = service.clone().with_timeout(timeout).fetch(family).await;
        let why = format!("{service:?} {:?}", why.unwrap_err());
        assert!(
            why.contains(named) && !why.contains("secret"),
            "{fault:?}: {why}"
        );
    }
    assert!(matches!(
        CollateralService::at("pccs:8081"),
        Err(FetchError::Setting(_))
    ));
}

/// Puts TLS with this certificate, and the key of `certificate.pem`, in front of the server.
async fn behind_tls(server: &CollateralServer, certificate: &[u8]) -> CollateralService {
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    let crypto = iroh::tls::default_provider();
    let key = PrivateKeyDer::from_pem_slice(include_bytes!("fixtures/pccs/key.pem"));
    let key = crypto.key_provider.load_private_key(key.unwrap()).unwrap();
    let key = CertifiedKey::new(
        vec![CertificateDer::from_pem_slice(certificate).unwrap()],
        key,
    );
    let config = rustls::ServerConfig::builder_with_provider(crypto)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let address = server.url().replace("http://", "");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(mut front) = acceptor.accept(stream).await {
                let mut back = TcpStream::connect(&address).await.unwrap();
                // The client may close its connection abruptly.
                tokio::spawn(async move {
                    drop(tokio::io::copy_bidirectional(&mut front, &mut back).await);
                });
            }
        }
    });
    CollateralService::at(&url).unwrap()
}

#[tokio::test]
async fn a_self_signed_server_is_trusted_only_with_its_certificate_and_key() {
    let own = &include_bytes!("fixtures/pccs/certificate.pem")[..];
    let other = &include_bytes!("fixtures/pccs/impostor.pem")[..];
    let der = CertificateDer::from_pem_slice(own).unwrap();
    let saved_on_windows = format!(
        "\u{feff}{}",
        String::from_utf8_lossy(own).replace('\n', "\r\n")
    );
    let (world, family) = (World::new(), FAMILY.parse().unwrap());
    for (shown, trusted, works) in [
        (own, own, true),
        (own, &der, true),
        (own, saved_on_windows.as_bytes(), true),
        (own, other, false),
        (other, other, false),
    ] {
        let service = behind_tls(&world.server, shown).await;
        assert!(service.fetch(family).await.is_err());
        let fetched = service
            .with_certificates(trusted)
            .unwrap()
            .fetch(family)
            .await;
        assert_eq!(fetched.is_ok(), works, "{:?}", fetched.err());
    }
    assert!(world.service().with_certificates(b"nonsense").is_err());
}

/// The environment belongs to the process, so each case runs in a child.
#[test]
fn the_environment_names_the_source_and_warnings_name_the_remedy() {
    const NAME: &str = "collateral::the_environment_names_the_source_and_warnings_name_the_remedy";
    const VENDOR: &str = "MOSAIK_TEST_VENDOR";
    if let Ok(vendor) = env::var(VENDOR) {
        let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
        log.with_writer(std::io::stderr).init();
        let vendor = Vendor::restore(&vendor).unwrap();
        let policy = policy(&CollateralStore::new(vendor.anchor()));
        return tokio::runtime::Runtime::new().unwrap().block_on(async {
            let node = node(network_id()).await;
            until("admitted", || {
                verdict(&policy, &node, vendor.device()).is_ok()
            })
            .await;
            eprintln!("admitted");
            // The parent waits for warnings, and then ends this process.
            tokio::time::sleep(seconds(60)).await;
        });
    }
    let (world, directory) = (World::new(), TempDir::new("collateral"));
    let child = |name, value: &str| {
        let mut command = test_command(None, NAME);
        command
            .env_remove(CollateralService::URL_ENV)
            .env_remove(COLLATERAL_ENV);
        Process::start(
            piped(&mut command)
                .env(VENDOR, world.vendor.save())
                .env(name, value),
        )
    };
    let says = |child: &Process, words: &[&str]| {
        let has_all = |line: &str| words.iter().all(|word| line.contains(word));
        child.wait_said(words[0], |line| has_all(line).then_some(()));
    };
    let missing = |why| {
        [
            why,
            "WARN",
            FAMILY,
            "are refused",
            "mosaik attest collateral",
        ]
    };
    world.server.set_fault(Some(Fault::Status(503)));
    let fetching = child(CollateralService::URL_ENV, &world.server.url());
    let misspelt = child(CollateralService::URL_ENV, "pccs:8081");
    let reading = child(COLLATERAL_ENV, directory.path().to_str().unwrap());
    says(&fetching, &missing("503 Service Unavailable"));
    world.server.set_fault(None);
    says(&misspelt, &missing("MOSAIK_PCCS_URL: expected a URL"));
    says(&reading, &missing("no server is set"));

    let file = directory.file("Intel.JSON");
    fs::write(&file, "{\"pck_crl\":").unwrap();
    says(&reading, &["Intel.JSON", "WARN", "cannot be read"]);
    let old = world
        .vendor
        .publish(&Publication::at(Utc::now() - TimeDelta::days(28)));
    fs::write(&file, old.to_json()).unwrap();
    says(&reading, &["admitted"]);
    says(
        &reading,
        &["expires in 47 h", "WARN", FAMILY, COLLATERAL_ENV],
    );
    says(&fetching, &["admitted"]);
    let said = misspelt.said();
    assert_eq!(said.iter().filter(|line| line.contains(FAMILY)).count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_durable_collection_keeps_its_data_while_a_named_policy_changes() {
    const OLD: [u8; 48] = [1; 48];
    const NEW: [u8; 48] = [2; 48];
    let (world, id, directories) = (World::new(), network_id(), data_dirs::<2>());
    let start = async |index: usize, peer: Option<&Network>, image, allowed: &[[u8; 48]]| {
        let node = on_disk(id, directories[index].path(), peer).await;
        attest(&node, world.vendor.device().with_rtmr(1, image));
        let is_ready = || verdict(&world.policy(), &node, world.vendor.device()).is_ok();
        until("there is collateral", is_ready).await;
        let variant = |image| MeasurementsCriteria::new().require_rtmr1(Measurement::new(image));
        let variants = allowed.iter().copied().map(variant);
        let policy = variants.fold(world.policy().named("vault"), Tdx::allow_variant);
        let config = CollectionConfig::default().with_consensus(together(2));
        let map =
            Map::<usize, usize>::writer_with_config(&node, "map", config.require_ticket(policy));
        (node, map)
    };
    let first = start(0, None, OLD, &[OLD]).await;
    let second = start(1, Some(&first.0), OLD, &[OLD]).await;
    within("online", first.1.when().online()).await;
    succeeds("it is written", first.1.insert(0, 0)).await;
    // Each restarted node joins one that has other rules.
    let mut nodes = vec![first, second];
    let steps: [(_, &[_]); 3] = [
        (OLD, &[OLD, NEW]),
        (NEW, &[NEW, OLD, [3; 48]]),
        (NEW, &[NEW]),
    ];
    for (step, (image, allowed)) in steps.into_iter().enumerate() {
        let (node, _) = nodes.remove(0);
        within("close", node.close()).await;
        let (node, map) = start(step % 2, Some(&nodes[0].0), image, allowed).await;
        within("online", map.when().online()).await;
        succeeds("it is written", map.insert(step + 1, 0)).await;
        succeeds("it is read", map.refreshed()).await;
        assert_eq!(map.len(), step + 2);
        nodes.push((node, map));
    }
    within(
        "close",
        join_all(nodes.into_iter().map(|(node, _)| node.close())),
    )
    .await;
}
