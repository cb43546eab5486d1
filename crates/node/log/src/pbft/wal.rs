//! Implements the write-ahead log of one PBFT instance, which also holds the instance's segments.
//!
//! Each file is named after the last segment before it. It begins with an image of the replica, so
//! a restart reads only one file. The file holds [`MAGIC`], followed by groups of records. A group
//! consists of its length, the complement of the length and a CRC-32 (four bytes each,
//! little-endian), and then length-delimited `PbftRecord`s. A group is applied completely or not at
//! all. The content of a batch is compressed.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use quorate_pbft::{Archive, Digest, Record, Replica};
use quorate_protocol::wire::{PbftRecord, PbftVotes, Segment, SegmentHeader};

use crate::packed::{pack, unpack};

const MAGIC: &[u8] = b"quorate.pbft.wal.v1\n";
const GROUP_HEAD: usize = 12;

/// Beyond this size the next file is begun.
const FILE_LEN: u64 = 64 << 20;

/// Where things are in one file.
struct Index {
    file: File,
    /// The last segment before it.
    behind: u64,
    len: u64,
    parts: HashMap<Vec<u8>, Range<u64>>,
    commits: BTreeMap<u64, Range<u64>>,
    /// Digests of the segments that were delivered in it.
    segments: Vec<Vec<u8>>,
}

fn path_of(dir: &Path, behind: u64) -> PathBuf {
    dir.join(format!("{behind:020}.wal"))
}

/// The file that holds a segment, if any does.
fn file_for(dir: &Path, number: u64) -> io::Result<Option<u64>> {
    let mut found = None;
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let behind = name
            .to_str()
            .and_then(|it| it.strip_suffix(".wal")?.parse::<u64>().ok());
        found = found.max(behind.filter(|behind| *behind < number));
    }
    Ok(found)
}

impl Index {
    fn open(dir: &Path, behind: u64) -> io::Result<Self> {
        let file = File::open(path_of(dir, behind))?;
        let mut magic = [0; MAGIC.len()];
        file.read_exact_at(&mut magic, 0)?;
        if magic != MAGIC {
            return Err(io::Error::other(format!(
                "{behind:020}.wal is damaged, or was written by a newer version"
            )));
        }
        let len = MAGIC.len() as u64;
        Ok(Self {
            file,
            behind,
            len,
            parts: HashMap::new(),
            commits: BTreeMap::new(),
            segments: Vec::new(),
        })
    }

    fn whole(dir: &Path, behind: u64) -> io::Result<Self> {
        let mut index = Self::open(dir, behind)?;
        while index.read_on()?.is_some() {}
        Ok(index)
    }

    /// The next group; none at the end, or where a power cut has torn the last one.
    fn read_on(&mut self) -> io::Result<Option<Vec<Record>>> {
        let (size, begins) = (self.file.metadata()?.len(), self.len + GROUP_HEAD as u64);
        let damaged = || {
            io::Error::other(format!(
                "{:020}.wal is damaged at byte {}",
                self.behind, self.len
            ))
        };
        let mut head = [[0; 4]; 3];
        if begins > size {
            return Ok(None);
        }
        self.file.read_exact_at(head.as_flattened_mut(), self.len)?;
        let [len, complement, sum] = head.map(u32::from_le_bytes);
        let ends = begins + u64::from(len);
        if len != !complement {
            // A sector that was not written reads as zeros. Only the last group can be torn,
            // because the next one is written after it is durable.
            return if (len == 0 || sum == 0) && !self.has_later_group(size)? {
                Ok(None)
            } else {
                Err(damaged())
            };
        }
        if ends > size {
            return Ok(None);
        }
        let mut bytes = vec![0; len as usize];
        self.file.read_exact_at(&mut bytes, begins)?;
        if crc32fast::hash(&bytes) != sum {
            return if ends == size {
                Ok(None)
            } else {
                Err(damaged())
            };
        }
        let (mut rest, mut records) = (&bytes[..], Vec::new());
        while !rest.is_empty() {
            records.push(PbftRecord::decode_length_delimited(&mut rest)?);
        }
        self.note(&records);
        let known = records.into_iter().filter(|it| it.kind.is_some());
        let records = known.map(unpacked).collect::<Option<_>>();
        records
            .map(Some)
            .ok_or_else(|| io::Error::other("a batch cannot be decompressed"))
    }

    /// Whether a whole group follows the unreadable one at `self.len`.
    fn has_later_group(&self, size: u64) -> io::Result<bool> {
        let mut rest = vec![0; usize::try_from(size - self.len).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut rest, self.len)?;
        let is_group = |at: usize| {
            let (head, body) = rest[at..].split_first_chunk::<GROUP_HEAD>()?;
            let (words, _) = head.as_chunks::<4>();
            let [len, complement, sum] = [0, 1, 2].map(|i| u32::from_le_bytes(words[i]));
            let body = body
                .get(..len as usize)
                .filter(|_| len > 0 && len == !complement)?;
            (crc32fast::hash(body) == sum).then_some(())
        };
        Ok((1..rest.len()).any(|at| is_group(at).is_some()))
    }

    fn note(&mut self, group: &[PbftRecord]) {
        self.len += GROUP_HEAD as u64;
        for record in group {
            let len = record.encoded_len();
            let begins = self.len + prost::length_delimiter_len(len) as u64;
            self.len = begins + len as u64;
            match &record.kind {
                Some(Record::Batch(part) | Record::Header(part)) => {
                    self.parts.insert(part.digest.to_vec(), begins..self.len);
                }
                Some(Record::Goal(commits)) => {
                    self.commits.insert(commits.number, begins..self.len);
                }
                Some(Record::Delivered(it)) if it.number > self.behind => {
                    self.segments.push(it.digest.to_vec())
                }
                _ => {}
            }
        }
    }

    fn head(&self) -> u64 {
        self.behind + self.segments.len() as u64
    }

    /// The last segment that it can prove to others.
    fn proven(&self) -> u64 {
        self.commits
            .range(..=self.head())
            .next_back()
            .map_or(self.behind, |(number, _)| *number)
    }

    fn record(&self, at: &Range<u64>) -> Option<Record> {
        let mut bytes = vec![0; (at.end - at.start) as usize];
        self.file.read_exact_at(&mut bytes, at.start).ok()?;
        unpacked(PbftRecord::decode(Bytes::from(bytes)).ok()?)
    }

    fn part(&self, digest: &[u8]) -> Option<Bytes> {
        match self.record(self.parts.get(digest)?)? {
            Record::Batch(part) | Record::Header(part) => Some(part.content),
            _ => None,
        }
    }

    fn segment(&self, number: u64) -> Option<Vec<u8>> {
        let header = { self }.header(number)?;
        let batches = SegmentHeader::decode(&*header).ok()?.batches;
        let batches = batches
            .iter()
            .map(|it| self.part(it).map(Vec::from))
            .collect::<Option<_>>()?;
        Some(
            Segment {
                header: header.into(),
                batches,
            }
            .encode_to_vec(),
        )
    }
}

impl Archive for &Index {
    fn header(&mut self, number: u64) -> Option<Bytes> {
        self.part(
            self.segments
                .get(usize::try_from(number.checked_sub(self.behind + 1)?).ok()?)?,
        )
    }

    fn batch(&mut self, _: u64, digest: &Digest) -> Option<Bytes> {
        self.part(digest)
    }

    fn commits(&mut self, number: u64) -> Option<PbftVotes> {
        match self.record(self.commits.get(&number)?)? {
            Record::Goal(commits) => Some(commits),
            _ => None,
        }
    }
}

/// Reads what is durable, beside the writer or without one.
pub(super) struct Reader {
    pub(super) dir: PathBuf,
    /// The file that is being written.
    tail: Mutex<Option<Index>>,
    /// The other one that was read last.
    older: Mutex<Option<Index>>,
}

impl Reader {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            tail: Mutex::default(),
            older: Mutex::default(),
        }
    }

    fn with<T: Default>(&self, number: u64, read: impl FnOnce(&Index) -> T) -> io::Result<T> {
        if let Some(tail) = self.tail.lock().as_ref().filter(|it| number > it.behind) {
            return Ok(read(tail));
        }
        let Some(behind) = file_for(&self.dir, number)? else {
            return Ok(T::default());
        };
        let mut older = self.older.lock();
        let index = older.take().filter(|it| it.behind == behind);
        Ok(read(older.insert(
            index.map_or_else(|| Index::whole(&self.dir, behind), Ok)?,
        )))
    }

    pub(super) fn serve(
        &self,
        fetch: &quorate_protocol::wire::PbftFetch,
    ) -> io::Result<Vec<quorate_pbft::Message>> {
        self.with(fetch.number, |mut index| {
            quorate_pbft::serve(&mut index, fetch)
        })
    }

    /// About a megabyte of segments. None beyond the last certificate: whoever reads the end of an
    /// instance must be able to prove it to those who have not.
    pub(super) fn segments(&self, from: u64) -> io::Result<Vec<Vec<u8>>> {
        let mut len = 0;
        let read = self.with(from, |index| {
            let segments = (from..=index.proven()).map(|number| index.segment(number));
            let fits = |it: &Option<Vec<u8>>| {
                let before = len;
                len += it.as_ref().map_or(0, Vec::len);
                before < 1 << 20
            };
            segments.take_while(fits).collect::<Option<_>>()
        })?;
        read.ok_or_else(|| io::Error::other(format!("the segments from {from} on cannot be read")))
    }

    pub(super) fn proven(&self) -> u64 {
        self.tail.lock().as_ref().map_or(0, Index::proven)
    }
}

pub(super) struct Writer {
    pub(super) reader: Arc<Reader>,
    file: File,
    buffer: Vec<u8>,
    /// Keeps a second process out.
    dir: File,
}

fn packed(mut record: Record) -> PbftRecord {
    let packed = matches!(record, Record::Batch(_));
    if let Record::Batch(part) = &mut record {
        part.content = pack(&part.content).into();
    }
    PbftRecord {
        kind: Some(record),
        packed,
    }
}

fn unpacked(mut record: PbftRecord) -> Option<Record> {
    if let (Some(Record::Batch(part)), true) = (&mut record.kind, record.packed) {
        part.content = unpack(&part.content)?.into();
    }
    record.kind
}

fn encode(records: Vec<Record>, buffer: &mut Vec<u8>) -> io::Result<Vec<PbftRecord>> {
    let group: Vec<_> = records.into_iter().map(packed).collect();
    buffer.resize(GROUP_HEAD, 0);
    for record in &group {
        record.encode_length_delimited(buffer)?;
    }
    let (head, body) = buffer.split_at_mut(GROUP_HEAD);
    let len = u32::try_from(body.len()).map_err(io::Error::other)?;
    head.copy_from_slice(
        [len, !len, crc32fast::hash(body)]
            .map(u32::to_le_bytes)
            .as_flattened(),
    );
    Ok(group)
}

/// Makes a file that begins with a replica's image.
fn begin(dir: &Path, replica: &Replica) -> io::Result<File> {
    let (partial, mut image) = (dir.join("partial"), Vec::new());
    encode(replica.image(), &mut image)?;
    let mut file = File::create(&partial)?;
    file.write_all(MAGIC)?;
    file.write_all(&image)?;
    file.sync_all()?;
    fs::rename(partial, path_of(dir, replica.head().number))?;
    Ok(file)
}

impl Writer {
    /// Opens or makes the files, and replays them into a new replica.
    pub(super) fn open(path: &Path, replica: &mut Replica) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        let dir = File::open(path)?;
        dir.try_lock()
            .map_err(|_| io::Error::other("another process is already running as this member"))?;
        let behind = match file_for(path, u64::MAX)? {
            Some(behind) => behind,
            None => begin(path, replica).map(|_| replica.head().number)?,
        };
        for dir in path.canonicalize()?.ancestors().take(3) {
            File::open(dir)?.sync_all()?;
        }
        let (mut index, mut read) = (Index::open(path, behind)?, Ok(()));
        let groups =
            std::iter::from_fn(|| index.read_on().map_err(|error| read = Err(error)).ok()?);
        replica.replay(groups.flatten());
        read?;
        if index.len == MAGIC.len() as u64 {
            return Err(io::Error::other(format!(
                "{behind:020}.wal is damaged at its beginning"
            )));
        }
        let file = File::options().append(true).open(path_of(path, behind))?;
        file.set_len(index.len)?;
        // Sync what a killed process may have left unsynced, because the replica is about to send
        // it.
        file.sync_all()?;
        let reader = Arc::new(Reader::new(path.to_owned()));
        *reader.tail.lock() = Some(index);
        Ok(Self {
            reader,
            file,
            buffer: Vec::new(),
            dir,
        })
    }

    /// Makes durable what a replica has just asked for.
    pub(super) fn write(&mut self, records: Vec<Record>, replica: &Replica) -> io::Result<()> {
        let group = encode(records, &mut self.buffer)?;
        let written = self
            .file
            .write_all(&self.buffer)
            .and_then(|()| self.file.sync_data());
        if let Err(error) = written {
            // After a failed fsync, Linux keeps the pages readable and calls them clean. The
            // next start would take this group for durable, so it is cut off.
            if let Some(tail) = self.reader.tail.lock().as_ref() {
                let _ = self.file.set_len(tail.len);
            }
            return Err(error);
        }
        let is_full = self.reader.tail.lock().as_mut().is_some_and(|tail| {
            tail.note(&group);
            // A page of headers never spans two files.
            tail.len > FILE_LEN && tail.head() > tail.behind && tail.proven() == tail.head()
        });
        if is_full {
            self.file = begin(&self.reader.dir, replica)?;
            self.dir.sync_all()?;
            let index = Index::whole(&self.reader.dir, replica.head().number)?;
            // Readers are still at its end.
            let mut older = self.reader.older.lock();
            *older = self.reader.tail.lock().replace(index);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
