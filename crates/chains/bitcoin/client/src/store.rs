//! Keeps a [`Scan`] in one file, which is replaced atomically and ends with a checksum.

use std::io::{self, ErrorKind};
use std::path::Path;

use bitcoin::consensus::{Decodable, serialize};
use bitcoin::hashes::{Hash as _, sha256};
use quorate_bitcoin_rules::{Coin, Mined, View};
use quorate_crypto::file::{SECRET, write_atomic};

use crate::scan::Scan;

const FORMAT: &[u8] = b"quorate.bitcoin-scan.v1\0";

/// Writes a count, and then the items. An optional value is a list of at most one item.
fn list<T>(items: impl IntoIterator<Item = T>, write: impl Fn(T) -> Vec<u8>) -> Vec<u8> {
    let items: Vec<_> = items.into_iter().map(write).collect();
    [serialize(&(items.len() as u64)), items.concat()].concat()
}

fn encode(scan: &Scan) -> Vec<u8> {
    let coin = |(at, it): (&bitcoin::OutPoint, &Coin)| {
        let fixed = (
            at,
            it.satoshis,
            &it.script,
            it.mined.height,
            it.mined.hash,
            it.is_coinbase,
        );
        [serialize(&fixed), list(&it.spent, serialize)].concat()
    };
    let mut bytes = [
        FORMAT.to_vec(),
        serialize(&scan.view.height),
        list(&scan.view.coins, coin),
        serialize(&(scan.view.is_complete, scan.from)),
        list(&scan.scan_from, serialize),
        list(&scan.scripts, serialize),
        list(&scan.hashes, |it| serialize(&it)),
        list(scan.last_final, |it| serialize(&(it.height, it.hash))),
        list(&scan.doubted, serialize),
        list(&scan.dropped_from, serialize),
        serialize(&scan.active_from),
        list(&scan.active, serialize),
    ]
    .concat();
    bytes.extend(sha256::Hash::hash(&bytes).to_byte_array());
    bytes
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn one<T: Decodable>(&mut self) -> Option<T> {
        T::consensus_decode(&mut self.0).ok()
    }

    fn list<T>(&mut self, read: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.one::<u64>()?).map(|_| read(self)).collect()
    }

    fn mined(&mut self) -> Option<Mined> {
        self.one().map(|(height, hash)| Mined { height, hash })
    }

    fn coin(&mut self) -> Option<Coin> {
        Some(Coin {
            satoshis: self.one()?,
            script: self.one()?,
            mined: self.mined()?,
            is_coinbase: self.one()?,
            spent: self.list(Self::one)?.pop(),
        })
    }
}

fn decode(bytes: &[u8]) -> Option<Scan> {
    let (bytes, sum) = bytes.split_last_chunk()?;
    (sha256::Hash::hash(bytes).as_byte_array() == sum).then_some(())?;
    let mut from = Reader(bytes.strip_prefix(FORMAT)?);
    let mut scan = Scan {
        view: View {
            height: from.one()?,
            coins: from
                .list(|it| it.one().zip(it.coin()))?
                .into_iter()
                .collect(),
            is_complete: from.one()?,
        },
        from: from.one()?,
        scan_from: from.list(Reader::one)?.pop(),
        scripts: from.list(Reader::one)?,
        hashes: from.list(Reader::one)?.into_iter().collect(),
        last_final: from.list(Reader::mined)?.pop(),
        doubted: from.list(Reader::one)?.into_iter().collect(),
        dropped_from: from.list(Reader::one)?.pop(),
        ..Scan::default()
    };
    // The file of an earlier version ends here, and such a version ignores the rest.
    (scan.active_from, scan.active) = match from.0.is_empty() {
        true => {
            let mined = scan.view.coins.values().map(|it| it.mined.height);
            (scan.view.height + 1, mined.collect())
        }
        false => (from.one()?, from.list(Reader::one)?.into_iter().collect()),
    };
    Some(scan)
}

pub(crate) fn read(dir: &Path) -> io::Result<Scan> {
    let damaged = "it is damaged";
    match std::fs::read(dir.join(quorate_files::BITCOIN_SCAN)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Scan::default()),
        bytes => decode(&bytes?).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, damaged)),
    }
}

pub(crate) fn write(dir: &Path, scan: &Scan) -> io::Result<()> {
    write_atomic(
        &dir.join(quorate_files::BITCOIN_SCAN),
        &encode(scan),
        SECRET,
    )
    .map_err(io::Error::other)
}

/// Lets the node follow a reorganisation of final blocks. The coins stay, because a new scan can
/// take hours.
pub(crate) fn forget_final_block(dir: &Path) -> io::Result<()> {
    match read(dir) {
        Ok(scan) if scan.last_final.is_none() => Ok(()),
        Ok(scan) => write(
            dir,
            &Scan {
                last_final: None,
                ..scan
            },
        ),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            std::fs::remove_file(dir.join(quorate_files::BITCOIN_SCAN))
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_an_earlier_version_leaves_its_blocks_to_be_read_again() {
        let mut scan = Scan {
            active: [7].into(),
            active_from: 5,
            ..Scan::default()
        };
        scan.view.height = 9;
        let bytes = encode(&scan);
        assert_eq!(decode(&bytes), Some(scan));
        let earlier = &bytes[..bytes.len() - 32 - 3 * 8];
        let sum = sha256::Hash::hash(earlier).to_byte_array();
        let scan = decode(&[earlier, &sum].concat()).unwrap();
        assert_eq!((scan.active_from, scan.active.len()), (10, 0));
    }
}
