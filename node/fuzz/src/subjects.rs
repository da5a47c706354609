//! Fuzzes the subjects of certificates, and the rules that map them to users.

use crate::security::principal_rules::PrincipalRules;
use crate::security::subject::{not_after, subject};

/// The operator writes the rules. Longer ones only make runs slow.
const RULES_BYTES_MAX: usize = 256;
const UTF8_STRING: u8 = 0x0c;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const COMMON_NAME: [u8; 5] = [6, 3, 0x55, 4, 3];

pub fn run(input: &[u8]) {
    let Some((entry, rest)) = input.split_first() else {
        return;
    };
    match entry % 4 {
        0 => drop((subject(rest), not_after(rest))),
        1 => drop(subject(&certificate(rest))),
        2 => common_name(rest),
        _ => rules(rest),
    }
}

fn encoded(tag: u8, value: &[u8]) -> Vec<u8> {
    let length = value.len().to_be_bytes();
    let header = match &length[value.len().leading_zeros() as usize / 8..] {
        _ if value.len() < 0x80 => vec![tag, value.len() as u8],
        long => [&[tag, 0x80 | long.len() as u8], long].concat(),
    };
    [&header, value].concat()
}

/// The least that `subject` reads as a certificate, around the relative names of a subject.
fn certificate(names: &[u8]) -> Vec<u8> {
    let fields = [[5, 0].repeat(4), encoded(SEQUENCE, names)].concat();
    encoded(SEQUENCE, &encoded(SEQUENCE, &fields))
}

/// The text of a name can be read back, so no name can pass for another one, or for several attributes.
fn common_name(value: &[u8]) {
    let pair = [&COMMON_NAME[..], &encoded(UTF8_STRING, value)].concat();
    let names = encoded(SET, &encoded(SEQUENCE, &pair));
    let text = subject(&certificate(&names)).expect("a well-formed subject");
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
