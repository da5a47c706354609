//! Fuzzes the subjects of certificates, and the rules that map them to users.

use crate::security::certificate::Certificate;
use crate::security::der::{encoded, SEQUENCE};
use crate::security::principal_rules::PrincipalRules;
use crate::security::subject::{has_common_name, subject};

/// The operator writes the rules. Longer ones only make runs slow.
const RULES_BYTES_MAX: usize = 256;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const SET: u8 = 0x31;
const NULL: [u8; 2] = [5, 0];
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
    let Some(it) = Certificate::parse(der) else {
        return;
    };
    assert!(!it.is_version_1 || it.extension(&[0x55, 0x1d, 0x11]).is_none());
    assert!(der.ends_with(it.signature) && it.signed.len() < der.len());
    let parts = [it.issuer, it.public_key.value, it.signature_algorithm];
    assert!(parts.iter().all(|part| part.len() < it.signed.len()));
    assert!([it.not_before, it.not_after]
        .iter()
        .all(|time| time.len() == 20));
}

/// The least that `subject` reads as a certificate, around the relative names of a subject.
fn certificate(names: &[u8]) -> Vec<u8> {
    let validity = encoded(SEQUENCE, &encoded(UTC_TIME, b"000101000000Z").repeat(2));
    let fields = [
        NULL.repeat(3),
        validity,
        encoded(SEQUENCE, names),
        NULL.into(),
    ];
    let signed = encoded(SEQUENCE, &fields.concat());
    encoded(SEQUENCE, &[&signed[..], &NULL, &NO_BITS].concat())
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
