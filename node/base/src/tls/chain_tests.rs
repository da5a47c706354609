use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, DnValue,
    GeneralSubtree, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, NameConstraints,
};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;

use super::errors::describe;
use super::verifier::Verifier;

const ACCEPTED: &str = "accepted";
const NO_AUTHORITY: &str = "its issuer is not an authority";

type Edit = fn(&mut CertificateParams);

struct Issued {
    params: CertificateParams,
    key: KeyPair,
    der: CertificateDer<'static>,
}

/// Without an issuer, the certificate signs itself.
fn issue(name: &str, issuer: Option<&Issued>, edit: impl Fn(&mut CertificateParams)) -> Issued {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    edit(&mut params);
    let key = KeyPair::generate().expect("a key");
    let signed = match issuer {
        Some(it) => params.signed_by(&key, &Issuer::from_params(&it.params, &it.key)),
        None => params.self_signed(&key),
    };
    let der = signed.expect(name).der().clone();
    Issued { params, key, der }
}

/// Another self-signed certificate with the same subject and key.
fn reissue(of: &Issued, edit: Edit) -> CertificateDer<'static> {
    let mut params = of.params.clone();
    edit(&mut params);
    params.self_signed(&of.key).expect("signed").der().clone()
}

fn authority(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn only_for_lists(params: &mut CertificateParams) {
    authority(params);
    params.key_usages = vec![KeyUsagePurpose::CrlSign];
}

fn localhost(params: &mut CertificateParams) {
    params.subject_alt_names = vec![rcgen::SanType::DnsName(
        "localhost".try_into().expect("a name"),
    )];
}

fn netscape_type(params: &mut CertificateParams, bits: u8) {
    let oid = [2, 16, 840, 1, 113_730, 1, 1];
    (params.custom_extensions).push(CustomExtension::from_oid_content(&oid, vec![3, 2, 0, bits]));
}

/// The verdicts on this chain as a client's, and as that of the server `localhost`.
fn verdicts(chain: &[&Issued], trusted: &[&CertificateDer<'static>]) -> [String; 2] {
    let verifier = Verifier::trusting(trusted.iter().copied().cloned().collect()).expect("valid");
    let chain = Vec::from_iter(chain.iter().map(|it| it.der.clone()));
    let (host, now) = ("localhost".try_into().expect("a name"), UnixTime::now());
    let client = verifier.verify_client_cert(&chain[0], &chain[1..], now);
    let server = verifier.verify_server_cert(&chain[0], &chain[1..], &host, &[], now);
    [client.err(), server.err()].map(|error| error.map_or(ACCEPTED.into(), |it| describe(&it)))
}

#[track_caller]
fn assert_verdicts(chain: &[&Issued], trusted: &[&CertificateDer<'static>], wanted: [&str; 2]) {
    let verdicts = verdicts(chain, trusted);
    assert!(
        verdicts
            .iter()
            .zip(wanted)
            .all(|(it, wanted)| it.contains(wanted)),
        "{verdicts:?}"
    );
}

#[test]
fn a_trusted_client_logs_in_and_cannot_sign_another_user() {
    let kinds: [Edit; 3] = [|_| (), |it| it.is_ca = IsCa::ExplicitNoCa, only_for_lists];
    for kind in kinds {
        let guest = issue("guest", None, |it| {
            kind(it);
            localhost(it);
        });
        let admin = issue("admin", Some(&guest), localhost);
        assert_verdicts(&[&guest], &[&guest.der], [ACCEPTED; 2]);
        assert_verdicts(&[&admin], &[&guest.der], [NO_AUTHORITY; 2]);
        assert_verdicts(&[&admin, &guest], &[&guest.der], [NO_AUTHORITY; 2]);
    }
}

#[test]
fn clients_are_told_every_trusted_subject() {
    let trusted = [issue("guest", None, |_| ()), issue("ca", None, authority)];
    let verifier = Verifier::trusting(trusted.map(|it| it.der).into()).expect("valid");
    let hints = ClientCertVerifier::root_hint_subjects(&verifier);
    assert!(
        hints.len() == 2 && hints[0].as_ref().ends_with(b"guest"),
        "{hints:?}"
    );
}

#[test]
fn a_refused_path_does_not_hide_a_good_one() {
    let root = issue("ca", None, authority);
    let own = issue("own", Some(&root), localhost);
    let twin = reissue(&root, only_for_lists);
    assert_verdicts(&[&own], &[&twin], [NO_AUTHORITY; 2]);
    assert_verdicts(&[&own], &[&twin, &root.der], [ACCEPTED; 2]);
    assert_verdicts(&[&own], &[&root.der, &twin], [ACCEPTED; 2]);
}

#[test]
fn an_intermediate_needs_the_key_usage_of_an_authority() {
    let root = issue("ca", None, authority);
    for (kind, wanted) in [
        (authority as Edit, ACCEPTED),
        (only_for_lists, NO_AUTHORITY),
    ] {
        let intermediate = issue("intermediate", Some(&root), kind);
        let own = issue("own", Some(&intermediate), localhost);
        assert_verdicts(&[&own, &intermediate], &[&root.der], [wanted; 2]);
    }
}

#[test]
fn a_key_for_another_purpose_is_refused() {
    let root = issue("ca", None, authority);
    let cases: [(Edit, _); 5] = [
        (
            |it| it.key_usages = vec![KeyUsagePurpose::DigitalSignature],
            [ACCEPTED; 2],
        ),
        (
            |it| it.key_usages = vec![KeyUsagePurpose::KeyEncipherment],
            ["digitalSignature"; 2],
        ),
        (|it| netscape_type(it, 0x80), [ACCEPTED, "nsCertType"]),
        (|it| netscape_type(it, 0x40), ["nsCertType", ACCEPTED]),
        (
            |it| (0..2).for_each(|_| netscape_type(it, 0xc0)),
            ["bad encoding"; 2],
        ),
    ];
    for (edit, wanted) in cases {
        let own = issue("own", Some(&root), |it| {
            localhost(it);
            edit(it);
        });
        assert_verdicts(&[&own], &[&root.der], wanted);
    }
}

#[test]
fn a_certificate_needs_the_very_authority_that_it_names() {
    let root = issue("ca", None, authority);
    let own = issue("own", Some(&root), |it| {
        localhost(it);
        it.use_authority_key_identifier_extension = true;
    });
    let other = reissue(&root, |it| {
        it.key_identifier_method = KeyIdMethod::PreSpecified(vec![1])
    });
    assert_verdicts(&[&own], &[&root.der], [ACCEPTED; 2]);
    assert_verdicts(&[&own], &[&other], ["authorityKeyIdentifier"; 2]);
    assert_verdicts(&[&own, &root], &[&other], ["authorityKeyIdentifier"; 2]);
}

#[test]
fn name_constraints_hold_for_a_subject() {
    let root = issue("ca", None, authority);
    let intermediate = issue("intermediate", Some(&root), |it| {
        authority(it);
        it.name_constraints = Some(NameConstraints {
            permitted_subtrees: vec![
                GeneralSubtree::DnsName("shop.test".into()),
                GeneralSubtree::Rfc822Name("shop.test".into()),
            ],
            excluded_subtrees: vec![GeneralSubtree::DnsName("admin.shop.test".into())],
        });
    });
    for (name, address, wanted) in [
        ("a.Shop.test", "a@shop.test", ACCEPTED),
        ("shop.test", "a@shop.test", ACCEPTED),
        ("alice", "a@shop.test", ACCEPTED),
        ("10.0.0.1", "a@shop.test", ACCEPTED),
        ("workshop.test", "a@shop.test", "nameConstraints"),
        ("a.admin.shop.test", "a@shop.test", "nameConstraints"),
        ("alice", "a@bank.test", "nameConstraints"),
        ("alice", "a@a.shop.test", "nameConstraints"),
    ] {
        let own = issue(name, Some(&intermediate), |it| {
            let kind = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
            let value = DnValue::Ia5String(address.try_into().expect(address));
            it.distinguished_name.push(kind, value);
        });
        let [verdict, _] = verdicts(&[&own, &intermediate], &[&root.der]);
        assert!(verdict.contains(wanted), "{name}, {address}: {verdict}");
    }
}
