//! Compresses what a node stores for good or sends to all peers, with LZ4. Statements repeat the
//! cluster id, the digest of the rules and their payloads, so only about a third of their bytes remain.

/// LZ4 cannot expand its input by more than this factor.
const MOST_RATIO: usize = 255;

/// The length of `bytes` (four bytes, little-endian), followed by one LZ4 block.
pub fn pack(bytes: &[u8]) -> Vec<u8> {
    lz4_flex::block::compress_prepend_size(bytes)
}

/// Reverses [`pack`]. Returns `None` for damaged bytes, without allocating what they claim.
pub fn unpack(packed: &[u8]) -> Option<Vec<u8>> {
    unpack_up_to(packed, usize::MAX)
}

/// Like [`unpack`], for bytes from a peer, which may unpack to at most `limit` bytes.
pub fn unpack_up_to(packed: &[u8], limit: usize) -> Option<Vec<u8>> {
    let (len, block) = lz4_flex::block::uncompressed_size(packed).ok()?;
    let fits = len <= block.len().saturating_mul(MOST_RATIO).min(limit);
    let bytes = fits.then(|| lz4_flex::block::decompress(block, len).ok())??;
    (bytes.len() == len).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_come_back_and_damage_is_noticed() {
        for bytes in [Vec::new(), vec![0; 1 << 20], (0..=255).collect()] {
            let packed = pack(&bytes);
            assert_eq!(unpack(&packed), Some(bytes));
            assert_eq!(unpack(&packed[..packed.len() - 1]), None);
            assert_eq!(unpack(&[&[0xff; 4], &packed[4..]].concat()), None);
        }
    }
}
