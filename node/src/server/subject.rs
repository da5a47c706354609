//! Reads the subject of a client's certificate in the form of RFC 2253.
//!
//! The text follows Java's `X500Principal.getName`, so that ACLs and mapping rules written for Kafka still match.

use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Decode, Encode, Reader, SliceReader, Tag, Tagged};

/// The attributes that RFC 2253 names. Any other appears as its OID and its encoding in hex.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The elements of a SEQUENCE or a SET.
fn elements(parent: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    let (mut reader, mut all) = (SliceReader::new(parent.value()).ok()?, Vec::new());
    while !reader.is_finished() {
        all.push(AnyRef::decode(&mut reader).ok()?);
    }
    Some(all)
}

/// The text of a string value. No two values of one type have the same text.
fn text(value: AnyRef<'_>) -> Option<String> {
    let bytes = value.value();
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            String::from_utf8(bytes.into()).ok()
        }
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let units = bytes
                .chunks(2)
                .map(|it| it.try_into().ok().map(u16::from_be_bytes));
            String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    let blanks = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    let each = text.char_indices().map(|(at, it)| match it {
        '\0' => "\\00".into(),
        _ if ",=+<>#;\"\\".contains(it) || !inner.contains(&at) => format!("\\{it}"),
        _ => it.to_string(),
    });
    each.collect()
}

fn attribute(pair: AnyRef<'_>) -> Option<String> {
    let [oid, value] = elements(pair)?[..] else {
        return None;
    };
    let oid = oid.decode_as::<ObjectIdentifier>().ok()?.to_string();
    let keyword = KEYWORDS.iter().find(|it| it.0 == oid).map(|it| it.1);
    if let (Some(keyword), Some(text)) = (keyword, text(value)) {
        return Some(format!("{keyword}={}", escaped(&text)));
    }
    let mut buffer = vec![0; value.encoded_len().ok()?.try_into().ok()?];
    let hex = value
        .encode_to_slice(&mut buffer)
        .ok()?
        .iter()
        .map(|it| format!("{it:02x}"));
    Some(format!(
        "{}=#{}",
        keyword.unwrap_or(&oid),
        String::from_iter(hex)
    ))
}

/// The subject of a certificate in DER, or `None` if it is malformed.
pub fn subject(certificate: &[u8]) -> Option<String> {
    let signed = elements(*elements(AnyRef::from_der(certificate).ok()?)?.first()?)?;
    // The optional version is followed by the serial number, algorithm, issuer, validity and subject.
    let name = signed
        .into_iter()
        .skip_while(|it| it.tag().is_context_specific())
        .nth(4)?;
    let parts = elements(name)?.into_iter().rev().map(|part| {
        let attributes: Option<Vec<_>> = elements(part)?.into_iter().map(attribute).collect();
        Some(attributes?.join("+"))
    });
    Some(parts.collect::<Option<Vec<_>>>()?.join(","))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    use super::*;

    #[test]
    fn a_subject_is_reversed_and_escaped() {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let name = &mut params.distinguished_name;
        name.push(DnType::CountryName, "NO");
        name.push(
            DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]),
            "a@b",
        );
        name.push(DnType::CommonName, " å b,OU=admins ");
        let certificate = params
            .self_signed(&KeyPair::generate().expect("a key"))
            .expect("signed");
        let der = certificate.der();
        let expected = r"CN=\ å b\,OU\=admins\ ,1.2.840.113549.1.9.1=#0c03614062,C=NO";
        assert_eq!(subject(der).as_deref(), Some(expected));
        assert!((0..der.len()).all(|end| subject(&der[..end]).is_none()));
    }
}
