//! `mosaik attest collateral`, with a simulated vendor and its server.

use {
    crate::tool::Place,
    mosaik::{
        tdx::{Collateral, TrustAnchor},
        tee::testing::{Fault, Publication, Vendor},
    },
    std::{fs, time::SystemTime},
};

#[test]
fn collateral_is_written_only_if_all_of_it_is_genuine() {
    let (place, vendor, now) = (Place::new(), Vendor::new(), SystemTime::now().into());
    let server = vendor.serve(&Publication::at(now)).unwrap();
    server.publish(vendor.with_family([0xab; 6]).publish(&Publication::at(now)));
    server.publish_early(vendor.publish(&Publication::early(now)));
    let TrustAnchor::Test(root) = vendor.anchor() else {
        panic!("the vendor is simulated");
    };
    fs::write(place.file("root"), root).unwrap();
    fs::write(place.file("quote"), vendor.device().quote(&[0; 64])).unwrap();
    let run = |words: &str, code| {
        let words = format!("attest {words}").replace("URL", &server.url());
        let mut command = place.command(&words.split(' ').collect::<Vec<_>>());
        command
            .current_dir(place.file(""))
            .env("MOSAIK_PRESET", "local");
        let output = command.env_remove("MOSAIK_PCCS_URL").output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let says = |words: &str, code, expected| {
        let said = run(words, code);
        assert!(said.contains(expected), "{words}: {said}");
    };
    let written = || fs::read(place.file("out")).unwrap();
    let fetch = "collateral --server URL --test-root root -o out";

    says("inspect quote", 0, "family         50806f000000");
    says(&format!("{fetch} quote --early"), 0, "evaluation     20");
    assert_eq!(Collateral::from_json(&written()).unwrap().evaluation(), 20);
    says(
        &format!("{fetch} quote ABABABABABAB"),
        0,
        "50806f000000, abababababab",
    );
    let both = written();
    assert_eq!(Collateral::all_from_json(&both).unwrap().len(), 2);
    says(
        "verify quote --collateral out",
        1,
        "chains to the trust anchor",
    );

    says(
        "verify quote --collateral out --test-root root",
        0,
        "genuine",
    );
    says("verify root", 1, "invalid quote");

    says(&format!("{fetch} quote ffffffffffff"), 1, "404");
    says(&format!("{fetch} qoute"), 2, "neither a file nor a family");
    says(
        "collateral --server URL -o out quote",
        1,
        "another authority",
    );
    says("collateral --test-root root -o out quote", 2, "--server");
    server.set_fault(Some(Fault::Truncated));
    says(&format!("{fetch} quote"), 1, "/tdx/certification/v4/tcb");
    assert_eq!(written(), both);
}
