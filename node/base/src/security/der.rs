//! Splits and builds values in DER, the encoding of certificates and keys.

pub const SEQUENCE: u8 = 0x30;

/// One value in DER.
#[derive(Clone, Copy)]
pub struct Element<'a> {
    pub tag: u8,
    pub value: &'a [u8],
    /// The tag, the length and the value.
    pub encoded: &'a [u8],
}

pub fn first_element(bytes: &[u8]) -> Option<Element<'_>> {
    // TLS limits a certificate to three bytes of length.
    let (tag, header, length) = match *bytes {
        [tag, ..] if tag & 0x1f == 0x1f => return None,
        [tag, short @ 0..=0x7f, ..] => (tag, 2, [0, 0, 0, short]),
        [tag, 0x81, a @ 0x80..=0xff, ..] => (tag, 3, [0, 0, 0, a]),
        [tag, 0x82, a @ 1..=0xff, b, ..] => (tag, 4, [0, 0, a, b]),
        [tag, 0x83, a @ 1..=0xff, b, c, ..] => (tag, 5, [0, a, b, c]),
        _ => return None,
    };
    let encoded = bytes.get(..header + u32::from_be_bytes(length) as usize)?;
    Some(Element {
        tag,
        value: &encoded[header..],
        encoded,
    })
}

/// Splits the value of a SEQUENCE or a SET.
pub fn elements(mut bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let element = first_element(bytes)?;
        bytes = &bytes[element.encoded.len()..];
        all.push(element);
    }
    Some(all)
}

/// A value with its tag and length.
pub fn encoded(tag: u8, value: &[u8]) -> Vec<u8> {
    let length = value.len().to_be_bytes();
    let header = match &length[value.len().leading_zeros() as usize / 8..] {
        _ if value.len() < 0x80 => vec![tag, value.len() as u8],
        long => [&[tag, 0x80 | long.len() as u8], long].concat(),
    };
    [&header, value].concat()
}
