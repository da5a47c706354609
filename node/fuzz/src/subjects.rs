//! Fuzzes the subjects of certificates, and the rules that map them to users.

use crate::security::certificate::{is_version_1, parse};
use crate::security::der::{SEQUENCE, encoded};
use crate::security::principal_rules::PrincipalRules;
use crate::security::subject::{has_common_name, subject};

/// The operator writes the rules. Longer ones only make runs slow.
const RULES_BYTES_MAX: usize = 256;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const SET: u8 = 0x31;
const SERIAL: [u8; 3] = [2, 1, 1];
const ED25519: [u8; 7] = [SEQUENCE, 5, 6, 3, 0x2b, 0x65, 0x70];
const NO_NAME: [u8; 2] = [SEQUENCE, 0];
const NO_BITS: [u8; 3] = [3, 1, 0];
const COMMON_NAME: [u8; 5] = [6, 3, 0x55, 4, 3];

pub fn run(input: &[u8]) {
    let Some((entry, rest)) = input.split_first() else {
        return;
    };
    match entry % 4 {
        0 => fields(rest),
        1 => drop(subject(&certificate(rest))),
        2 => common_name(rest),
        _ => rules(rest),
    }
}

fn fields(der: &[u8]) {
    drop(subject(der));
    let Some(it) = parse(der) else {
        return;
    };
    assert!(!is_version_1(&it) || it.extensions().is_empty());
    assert_eq!(it.as_raw(), der);
    let parts = [it.issuer.as_raw(), it.subject.as_raw(), it.subject_pki.raw];
    let signed: &[u8] = it.tbs_certificate.as_ref();
    assert!(parts.iter().all(|part| part.len() < signed.len()));
}

/// The least that `subject` reads as a certificate, around the relative names of a subject.
fn certificate(names: &[u8]) -> Vec<u8> {
    let validity = encoded(SEQUENCE, &encoded(UTC_TIME, b"000101000000Z").repeat(2));
    let fields = [
        [&SERIAL[..], &ED25519, &NO_NAME].concat(),
        validity,
        encoded(SEQUENCE, names),
        encoded(SEQUENCE, &[&ED25519[..], &NO_BITS].concat()),
    ];
    let signed = encoded(SEQUENCE, &fields.concat());
    encoded(SEQUENCE, &[&signed[..], &ED25519, &NO_BITS].concat())
}

/// The text of a name can be read back, so no name can pass for another one, or for several attributes.
fn common_name(value: &[u8]) {
    let pair = [&COMMON_NAME[..], &encoded(UTF8_STRING, value)].concat();
    let names = encoded(SET, &encoded(SEQUENCE, &pair));
    let text = subject(&certificate(&names)).expect("a well-formed subject");
    assert_eq!(
        has_common_name(&certificate(&names), "a"),
        value.eq_ignore_ascii_case(b"a")
    );
    let Ok(value) = std::str::from_utf8(value) else {
        return assert!(text.starts_with("CN=#0c"), "{text}");
    };
    let (mut read, mut rest) = (String::new(), text["CN=".len()..].chars());
    while let Some(next) = rest.next() {
        assert!(!",+=#\0".contains(next), "{text}");
        read.extend(match next {
            '\\' if rest.as_str().starts_with("00") => rest.nth(1).and(Some('\0')),
            '\\' => rest.next(),
            _ => Some(next),
        });
    }
    assert_eq!(read, value);
}

/// Rules, a line end and a subject. A last rule `DEFAULT` changes only the subjects that no rule matched.
fn rules(input: &[u8]) {
    let text = String::from_utf8_lossy(&input[..input.len().min(RULES_BYTES_MAX)]);
    let (text, subject) = text.split_once('\n').unwrap_or((&text, ""));
    let Ok(name) = PrincipalRules::parse(text).map(|it| it.apply(subject)) else {
        return;
    };
    let longer = format!("{},DEFAULT", text.trim().trim_end_matches(','));
    let longer = PrincipalRules::parse(&longer).expect("one more rule");
    assert_eq!(longer.apply(subject), name.or(Some(subject.into())));
}
