//! Reads the subject of a client's certificate in the form of RFC 2253.
//!
//! The subject follows Java's `X500Principal.getName`, so that ACLs and mapping rules written for Kafka still match.
//! The crate `der` cannot do this job: it refuses string types and OIDs that Java accepts.

use super::certificate;
use super::der::{Element, elements, first_element};

const OBJECT_IDENTIFIER: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const TELETEX_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const GENERAL_STRING: u8 = 0x1b;
const BMP_STRING: u8 = 0x1e;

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

/// An OID as numbers with dots. A number may have 128 bits, as a UUID under 2.25 has.
fn dotted(oid: Element<'_>) -> Option<String> {
    let is_last = |byte: &u8| byte & 0x80 == 0;
    if oid.tag != OBJECT_IDENTIFIER || !is_last(oid.value.last()?) {
        return None;
    }
    let mut numbers = oid.value.split_inclusive(is_last).map(|bytes| {
        let append = |high: u128, byte: &u8| Some(high.checked_mul(128)? | u128::from(byte & 0x7f));
        bytes
            .iter()
            .try_fold(0, append)
            .filter(|_| bytes[0] != 0x80)
    });
    let first_two = numbers.next()??;
    let first = (first_two / 40).min(2);
    let start = format!("{first}.{}", first_two - 40 * first);
    numbers.try_fold(start, |text, number| Some(text + &format!(".{}", number?)))
}

/// The text of a string value. No two values of one type have the same text, so an invalid one has none.
fn text(Element { tag, value, .. }: Element<'_>) -> Option<String> {
    match tag {
        UTF8_STRING => String::from_utf8(value.into()).ok(),
        PRINTABLE_STRING | TELETEX_STRING | IA5_STRING | GENERAL_STRING => {
            Some(value.iter().copied().map(char::from).collect())
        }
        BMP_STRING => {
            let units = value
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

fn attribute(pair: Element<'_>) -> Option<String> {
    let [oid, value] = elements(pair.value)?[..] else {
        return None;
    };
    let oid = dotted(oid)?;
    let keyword = KEYWORDS.iter().find(|it| it.0 == oid).map(|it| it.1);
    if let (Some(keyword), Some(text)) = (keyword, text(value)) {
        return Some(format!("{keyword}={}", escaped(&text)));
    }
    let hex = String::from_iter(value.encoded.iter().map(|it| format!("{it:02x}")));
    Some(format!("{}=#{hex}", keyword.unwrap_or(&oid)))
}

fn distinguished_name(name: Element<'_>) -> Option<String> {
    let parts = elements(name.value)?.into_iter().rev().map(|part| {
        let attributes: Option<Vec<_>> = elements(part.value)?.into_iter().map(attribute).collect();
        Some(attributes?.join("+"))
    });
    Some(parts.collect::<Option<Vec<_>>>()?.join(","))
}

fn name_in(der: &[u8]) -> Option<Element<'_>> {
    first_element(certificate::parse(der)?.tbs_certificate.subject.as_raw())
}

/// The subject of a certificate in DER, or `None` if it is malformed.
pub fn subject(certificate: &[u8]) -> Option<String> {
    distinguished_name(name_in(certificate)?)
}

/// Whether a CN of the certificate's subject is this host name.
pub fn has_common_name(certificate: &[u8], host: &str) -> bool {
    let parts = name_in(certificate).and_then(|it| elements(it.value));
    let pairs = parts
        .iter()
        .flatten()
        .filter_map(|it| elements(it.value))
        .flatten();
    let wanted = format!("CN={host}");
    let mut attributes = pairs.filter_map(attribute);
    attributes.any(|it| it.eq_ignore_ascii_case(&wanted))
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

    /// Names in DER, and what `new X500Principal(der).getName()` returns in Java 25.
    #[rustfmt::skip]
    const AS_IN_JAVA: &[(&str, &str)] = &[
        ("3010310e300c06035504030c05612c622b63", "CN=a\\,b\\+c"),
        ("30153113301106035504030c0a613d623b3c633e22645c", "CN=a\\=b\\;\\<c\\>\\\"d\\\\"),
        ("300f310d300b06035504030c0423612362", "CN=\\#a\\#b"),
        ("3010310e300c06035504030c052061206220", "CN=\\ a b\\ "),
        ("300d310b300906035504030c022020", "CN=\\ \\ "),
        ("300b3109300706035504030c00", "CN="),
        ("300f310d300b06035504030c040d610a0d", "CN=\\\u{d}a\u{a}\\\u{d}"),
        ("300e310c300a06035504030c03096109", "CN=\u{9}a\u{9}"),
        ("300e310c300a06035504030c03610062", "CN=a\\00b"),
        ("30173115301306035504030c0cc3a5e697a5e69cacf09f9880", "CN=\u{e5}\u{65e5}\u{672c}\u{1f600}"),
        ("300e310c300a06035504030c0365cc81", "CN=e\u{301}"),
        ("300f310d300b06035504031e0400610062", "CN=ab"),
        ("300f310d300b06035504031e0400e565e5", "CN=\u{e5}\u{65e5}"),
        ("300d310b3009060355040314026162", "CN=ab"),
        ("300c310a300806035504031401e5", "CN=\u{e5}"),
        ("300d310b300906035504031402c3a5", "CN=\u{c3}\u{a5}"),
        ("300d310b300906035504031b026162", "CN=ab"),
        ("300d310b300906035504031a026162", "CN=#1a026162"),
        ("300d310b3009060355040312023132", "CN=#12023132"),
        ("300f310d300b06035504031c0400000061", "CN=#1c0400000061"),
        ("300c310a30080603550403020101", "CN=#020101"),
        ("300f310d300b060355040313046140622a", "CN=a@b*"),
        ("300d310b300906035504031302c3a5", "CN=\u{c3}\u{a5}"),
        ("300d310b300906035504031602c3a5", "CN=\u{c3}\u{a5}"),
        ("300c310a300806035504031b01e5", "CN=\u{e5}"),
        ("300c310a30080603550403150161", "CN=#150161"),
        ("300c310a30080603550403190161", "CN=#190161"),
        ("301731153008060355040b0c0162300906035504030c026161", "OU=b+CN=aa"),
        ("30173115300906035504030c0261613008060355040b0c0162", "CN=aa+OU=b"),
        ("30143112301006092a864886f70d0109011603614062", "1.2.840.113549.1.9.1=#1603614062"),
        ("303b31133011060a0992268993f22c64011916036f72673111300f060a0992268993f22c6401191601783111300f060a0992\
          268993f22c6401010c0175",
         "UID=u,DC=x,DC=org"),
        ("3048310a30080603550406130178310a30080603550408130178310a30080603550407130178310a30080603550409130178\
          310a3008060355040a130178310a3008060355040b130178",
         "OU=x,O=x,STREET=x,L=x,ST=x,C=x"),
        ("300c310a30080603550405130137", "2.5.4.5=#130137"),
        ("300c310a300806035504610c0178", "2.5.4.97=#0c0178"),
        ("300b3109300706022a030c0178", "1.2.3=#0c0178"),
        ("300c310a300806038837010c0178", "2.999.1=#0c0178"),
        ("301d311b301906146983f09da7ebcfdee0c7a1a7b2c0948cc8f9d7760c0178",
         "2.25.329800735698586629295641978511506172918=#0c0178"),
        ("30133111300f060a2b0601040190808080000c0178", "1.3.6.1.4.1.4294967296=#0c0178"),
        ("301531133011060b2b0601040182373c02010313024e4f", "1.3.6.1.4.1.311.60.2.1.3=#13024e4f"),
        ("30133111300f060a2b060104018fffffff7f0c0178", "1.3.6.1.4.1.4294967295=#0c0178"),
        ("3000", ""),
        ("300e3100310a300806035504030c0161", "CN=a,"),
    ];

    fn name_of(hex: &str) -> Option<String> {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex");
        let der = Vec::from_iter((0..hex.len()).step_by(2).map(byte));
        distinguished_name(first_element(&der)?)
    }

    #[test]
    fn unusual_names_read_as_in_java() {
        let read = AS_IN_JAVA.iter().map(|(hex, java)| (java, name_of(hex)));
        let differing = Vec::from_iter(read.filter(|it| it.1.as_deref() != Some(it.0)));
        assert_eq!(differing, []);
    }

    /// Java replaces each invalid byte with U+FFFD, which gives different subjects one name.
    #[test]
    fn invalid_text_appears_in_hex() {
        let name = name_of("300c310a300806035504030c01ff");
        assert_eq!(name.as_deref(), Some("CN=#0c01ff"));
    }

    #[test]
    fn a_padded_length_and_a_padded_or_cut_oid_are_malformed() {
        for hex in [
            "30810c310a300806035504030c0161",
            "300d310b30090604558004030c0161",
            "300c310a300806035504830c0161",
        ] {
            assert_eq!(name_of(hex), None, "{hex}");
        }
    }
}
