//! SEV-SNP guests get their certificates and are admitted. The hardware and AMD are simulated.

use {
    crate::support::{named_consumer, network_id, node, succeeds, two_nodes, until, within},
    chrono::{TimeDelta, Utc},
    futures::SinkExt,
    mosaik::{
        Network,
        network::Preset,
        tee::{
            Refusal,
            snp::{
                Admission, Firmware, KeyService, KeyServiceError, NetworkSnpError, NetworkSnpExt,
                Product, Report, Requirements, Snp,
            },
            testing::{self, snp::Vendor},
            tsm::Reader,
        },
    },
    std::time::Instant,
    testkit::web::{WebServer, response},
};

const PROGRAM: [u8; 48] = [0x22; 48];
const WAIVERS: Requirements = Requirements::DEFAULT
    .allow_any_firmware()
    .allow_revoked_authorities();
const NEWER: Firmware = Firmware {
    bootloader: 9,
    tee: 3,
    snp: 27,
    microcode: 230,
};

fn vendor(product: Product) -> Vendor {
    Vendor::new(product, Utc::now())
}

fn policy(vendor: &Vendor) -> Snp {
    Snp::any_genuine()
        .with_requirements(WAIVERS)
        .with_authorities(vendor.authorities())
}

/// Starts a key service that sends `failures` before it works.
fn key_service(vendor: &Vendor, failures: Vec<Vec<u8>>) -> (WebServer, KeyService) {
    let (vendor, mut failures) = (vendor.clone(), failures.into_iter());
    let server = WebServer::start(move |target| {
        failures
            .next()
            .unwrap_or_else(|| match vendor.key_service(target) {
                Some(certificate) => response("200 OK", &certificate),
                None => response("400 Bad Request", b"invalid request"),
            })
    });
    let service = KeyService::at(&server.url()).unwrap();
    (server, service)
}

/// Checks the node's ticket, if it has published one.
fn admission(policy: &Snp, network: &Network) -> Option<Admission> {
    let me = network.discovery().me();
    let ticket = me.tickets_of(Snp::CLASS).next()?;
    let checked = policy.check(
        ticket.data(),
        me.id().as_bytes(),
        me.network_id(),
        Utc::now(),
    );
    // A loaded machine may renew a short ticket late.
    if matches!(checked, Err(Refusal::Expired(_))) {
        return None;
    }
    Some(checked.unwrap())
}

#[tokio::test]
async fn a_guest_is_admitted_with_the_certificate_from_its_host() {
    let vendor = vendor(Product::Genoa);
    let (server, service) = key_service(&vendor, Vec::new());
    let (vault, guest) = two_nodes().await;
    let policy = Snp::new()
        .allow_measurement(PROGRAM)
        .with_requirements(WAIVERS)
        .with_authorities(vendor.authorities());
    let producer = vault.streams().producer::<u32>().with_stream_id("secrets");
    let mut producer = producer.require_ticket(policy.clone()).build().unwrap();
    let device = vendor
        .device()
        .with_measurement(PROGRAM)
        .with_host_certificate();
    let snp = guest.snp().with_source(device).with_key_service(service);
    assert!(snp.available());
    assert_eq!(snp.measurement().unwrap().as_bytes(), &PROGRAM);
    snp.install_own_ticket().unwrap();
    assert!(admission(&policy, &guest).is_some());
    let mut consumer = named_consumer::<u32>(&guest, "secrets");
    succeeds("it is sent", producer.send(7)).await;
    assert_eq!(within("it arrives", consumer.recv()).await, Some(7));
    assert!(server.requests().is_empty());
}

#[tokio::test]
async fn a_certificate_is_fetched_after_an_outage_kept_and_replaced_with_the_firmware() {
    let vendor = vendor(Product::Turin);
    let (server, service) = key_service(&vendor, vec![response("503 Service Unavailable", b"")]);
    let (guest, policy) = (node(network_id()).await, policy(&vendor));
    // The host's certificate is out of date from the start.
    let device = vendor.device().with_host_certificate();
    device.update_firmware(NEWER, 2);
    let snp = guest
        .snp()
        .with_source(device.clone())
        .with_key_service(service);
    snp.with_lifetime(TimeDelta::seconds(2))
        .install_own_ticket()
        .unwrap();
    let mut first = None;
    until("a ticket is published and renewed", || {
        let quoted = admission(&policy, &guest).map(|one| *one.statement.quoted());
        first = first.or(quoted);
        quoted > first
    })
    .await;
    assert_eq!(server.requests().len(), 2);
    device.update_firmware(NEWER, 3);
    until("the ticket shows the update", || {
        admission(&policy, &guest).is_some_and(|one| one.claims.fmc == Some(3))
    })
    .await;
    let requests = server.requests();
    assert_eq!(requests.len(), 3);
    let id = Report::parse(&device.report(&[0; 64]))
        .unwrap()
        .processor_id(Product::Turin);
    assert_eq!(id.len(), 16);
    let expected =
        format!("/vcek/v1/Turin/{id}?fmcSPL=03&blSPL=09&teeSPL=03&snpSPL=27&ucodeSPL=230");
    assert_eq!(requests[2], expected);
}

#[tokio::test]
async fn the_certificate_is_found_for_every_product_and_report_version() {
    for product in [Product::Milan, Product::Genoa, Product::Turin] {
        let vendor = vendor(product);
        let (server, _) = key_service(&vendor, Vec::new());
        for (version, suffix) in [(2, ""), (3, "/ "), (5, "/vcek/v1/")] {
            let service = KeyService::at(&(server.url() + suffix)).unwrap();
            let device = vendor.device().with_report_version(version);
            let report = Report::parse(&device.report(&[0; 64])).unwrap();
            let report = succeeds("it is fetched", service.certify(&report)).await;
            assert_eq!(report.certificate(), device.certificate());
        }
    }
}

#[tokio::test]
async fn bad_answers_are_reported_and_pauses_are_kept() {
    let vendor = vendor(Product::Milan);
    let report = Report::parse(&vendor.device().report(&[0; 64])).unwrap();
    let foreign = response("200 OK", &vendor.device().certificate());
    let (answers, causes): (Vec<_>, Vec<_>) = [
        (Vec::new(), "connection closed"),
        (foreign[..foreign.len() - 9].to_vec(), "body"),
        (foreign, "another processor"),
        (response("200 OK", b"<html>Sign in</html>"), "X.509"),
        (response("200 OK", &vec![0; 1 << 20]), "longer than"),
        (response("404 Not Found", b""), "404"),
        (response("302 Found\r\nLocation: /elsewhere", b""), "302"),
    ]
    .into_iter()
    .unzip();
    let pause = |seconds| {
        response(
            &format!("429 Too Many Requests\r\nRetry-After: {seconds}"),
            b"",
        )
    };
    let (_server, service) = key_service(&vendor, [answers, vec![pause(1)]].concat());
    for cause in causes {
        let why = within("it fails", service.certify(&report))
            .await
            .unwrap_err();
        assert!(why.to_string().contains(cause), "{cause}: {why}");
    }
    let begun = Instant::now();
    succeeds("a short pause is waited out", service.certify(&report)).await;
    assert!(begun.elapsed().as_secs() >= 1);
    for (pauses, calls, requests) in [(vec![pause(600)], 2, 1), (vec![pause(0); 9], 1, 3)] {
        let (server, service) = key_service(&vendor, pauses);
        for _ in 0..calls {
            let why = within("it fails", service.certify(&report))
                .await
                .unwrap_err();
            assert!(matches!(why, KeyServiceError::Busy(_)), "{why}");
        }
        assert_eq!(server.requests().len(), requests);
    }
}

#[tokio::test]
async fn a_guest_that_cannot_get_a_certificate_fails_at_once() {
    let vendor = vendor(Product::Milan);
    let (guest, device) = (node(network_id()).await, vendor.device());
    let snp = || guest.snp().with_source(device.clone());
    let why = snp().install_own_ticket().unwrap_err();
    assert!(why.to_string().contains(KeyService::URL_ENV), "{why}");
    for preset in [Preset::Isolated, Preset::Local, Preset::Lan] {
        let why = KeyService::from_env(preset).unwrap_err();
        assert_eq!(why, KeyServiceError::NotConfigured);
    }
    let (server, service) = key_service(&vendor, Vec::new());
    for (device, cause) in [
        (vendor.device().with_vlek("cloud"), KeyServiceError::Vlek),
        (
            vendor.device().with_hidden_id(),
            KeyServiceError::HiddenProcessor,
        ),
    ] {
        let snp = guest
            .snp()
            .with_source(device)
            .with_key_service(service.clone());
        let why = snp.install_own_ticket().unwrap_err();
        assert!(
            matches!(&why, NetworkSnpError::NoCertificate(why) if *why == cause),
            "{why}"
        );
    }
    assert!(server.requests().is_empty());
    let intel = guest.snp().with_source(testing::Vendor::new().device());
    for snp in [intel, guest.snp().with_source(Reader::at("/nowhere"))] {
        assert!(!snp.available());
        assert!(matches!(
            snp.install_own_ticket(),
            Err(NetworkSnpError::Source(_))
        ));
    }
    let why = snp().with_certificate("vcek.der").unwrap_err();
    assert!(matches!(why, NetworkSnpError::Certificate(_)), "{why}");
    assert!(admission(&policy(&vendor), &guest).is_none());

    let supplied = snp().with_certificate(device.certificate()).unwrap();
    supplied.install_own_ticket().unwrap();
    assert!(admission(&policy(&vendor), &guest).is_some());
}

#[tokio::test]
async fn an_expired_certificate_is_not_published() {
    let vendor = Vendor::new(Product::Milan, Utc::now() - TimeDelta::days(8 * 365));
    let (server, service) = key_service(&vendor, Vec::new());
    let guest = node(network_id()).await;
    let snp = guest
        .snp()
        .with_source(vendor.device().with_host_certificate());
    let why = within("it fails", snp.with_key_service(service).ticket())
        .await
        .unwrap_err();
    assert!(
        matches!(
            why,
            NetworkSnpError::Certificate(Refusal::CertificateExpired)
        ),
        "{why}"
    );
    assert_eq!(server.requests().len(), 1);
}
