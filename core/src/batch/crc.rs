//! Updates a batch's CRC-32C after a change to its header, without reading the records.
//!
//! A CRC is linear, so the change can be carried over the remaining bytes by arithmetic alone (RFC 3720, B.4). zlib's
//! `crc32_combine` does the same with matrices.

/// The CRC-32C polynomial, bit-reversed like the checksums: the highest bit is the lowest power.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Multiplies two polynomials modulo [`POLYNOMIAL`].
const fn multiply(a: u32, mut b: u32) -> u32 {
    let mut product = 0;
    let mut power = 0;
    while power < 32 {
        // No branches: half of them would be mispredicted.
        product ^= b & (a >> (31 - power) & 1).wrapping_neg();
        b = (b >> 1) ^ (POLYNOMIAL & (b & 1).wrapping_neg());
        power += 1;
    }
    product
}

/// The factors that advance a checksum over 1, 2, 4 ... following bytes.
const FACTORS: [u32; 32] = {
    let mut factors = [1 << (31 - 8); 32];
    let mut at = 1;
    while at < 32 {
        factors[at] = multiply(factors[at - 1], factors[at - 1]);
        at += 1;
    }
    factors
};

/// Advances `change`, the XOR of the old and the new checksum of a prefix, over `len` following bytes (under 4 GiB).
/// The XOR of the result and the old checksum of all bytes is their new checksum.
pub fn advance(change: u32, len: usize) -> u32 {
    let set = |bit: &usize| len >> bit & 1 == 1;
    (0..32)
        .filter(set)
        .fold(change, |crc, bit| multiply(FACTORS[bit], crc))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_moves_over_what_follows() {
        let mut bytes: Vec<u8> = (0..70_000u64).map(|at| ((at * at) >> 3) as u8).collect();
        for len in [0, 1, 2, 7, 8, 255, 4096, 65_535, 69_990] {
            let whole = crc32c::crc32c(&bytes[..10 + len]);
            let before = crc32c::crc32c(&bytes[..10]);
            bytes[4] ^= 0x51;
            let change = before ^ crc32c::crc32c(&bytes[..10]);
            let after = crc32c::crc32c(&bytes[..10 + len]);
            assert_eq!(whole ^ advance(change, len), after, "over {len}");
            assert_ne!(whole, after);
        }
    }
}
