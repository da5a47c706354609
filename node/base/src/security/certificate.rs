//! Reads the fields of an X.509 certificate that the TLS library does not expose.

use super::der::{elements, first_element, Element};

/// The tags of the optional version and extensions.
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

/// A certificate whose signature nobody has checked.
pub struct Certificate<'a> {
    /// It has neither a version nor extensions.
    pub is_version_1: bool,
    pub issuer: &'a [u8],
    pub subject: Element<'a>,
    /// In the form of RFC 3339, so these compare as text.
    pub not_before: String,
    pub not_after: String,
    /// The SubjectPublicKeyInfo.
    pub public_key: Element<'a>,
    /// The bytes that the issuer has signed.
    pub signed: &'a [u8],
    pub signature_algorithm: &'a [u8],
    pub signature: &'a [u8],
    extensions: Vec<Vec<Element<'a>>>,
}

impl<'a> Certificate<'a> {
    /// Returns `None` for a malformed certificate.
    pub fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        let [whole] = elements(der)?[..] else {
            return None;
        };
        let [signed, outer_algorithm, signature] = elements(whole.value)?[..] else {
            return None;
        };
        let fields = elements(signed.value)?;
        let has_version = fields.first()?.tag == VERSION;
        let [_serial, algorithm, issuer, validity, subject, public_key, ref optional @ ..] =
            fields[usize::from(has_version)..]
        else {
            return None;
        };
        let [not_before, not_after] = elements(validity.value)?[..] else {
            return None;
        };
        let extensions = match optional.iter().find(|it| it.tag == EXTENSIONS) {
            Some(list) => elements(first_element(list.value)?.value)?,
            None => Vec::new(),
        };
        if algorithm.encoded != outer_algorithm.encoded {
            return None;
        }
        Some(Certificate {
            is_version_1: !has_version && optional.is_empty(),
            issuer: issuer.value,
            subject,
            not_before: rfc3339(not_before.value)?,
            not_after: rfc3339(not_after.value)?,
            public_key,
            signed: signed.encoded,
            signature_algorithm: algorithm.value,
            signature: signature.value.strip_prefix(&[0])?,
            extensions: extensions
                .iter()
                .map(|it| elements(it.value))
                .collect::<Option<_>>()?,
        })
    }

    /// The content of the extension with this OID.
    pub fn extension(&self, oid: &[u8]) -> Option<&'a [u8]> {
        self.extensions.iter().find_map(|it| match it[..] {
            [id, .., content] if id.value == oid => Some(content.value),
            _ => None,
        })
    }
}

fn rfc3339(time: &[u8]) -> Option<String> {
    let digits = std::str::from_utf8(time)
        .ok()?
        .strip_suffix('Z')
        .filter(|it| it.bytes().all(|it| it.is_ascii_digit()))?;
    // RFC 5280 gives the years from 1950 to 2049 two digits.
    let digits = match digits.len() {
        12 if digits < "50" => format!("20{digits}"),
        12 => format!("19{digits}"),
        14 => digits.into(),
        _ => return None,
    };
    let [month, day, hour, minute, second] = [4, 6, 8, 10, 12].map(|at| &digits[at..at + 2]);
    Some(format!(
        "{}-{month}-{day}T{hour}:{minute}:{second}Z",
        &digits[..4]
    ))
}
