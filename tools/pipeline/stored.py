"""Reads a node's data directory: what its replicated log holds, and how much space each table takes."""

import contextlib
import ctypes
import functools
import sqlite3
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# The numbers of fields in proto/quorate/v1.
SEGMENT_BATCHES = 2
BATCH_MESSAGES = 1
BATCH_TAKER = 2
MESSAGES_ITEM = 1
MESSAGE_VOTE = 1
SIGNED_STATEMENT = 1
TAKER_NODE_ID = 3

LENGTH_DELIMITED = 2


@dataclass
class Batch:
    writer: str
    votes: int


def database(file: Path) -> contextlib.closing[sqlite3.Connection]:
    return contextlib.closing(sqlite3.connect(f"{file.as_uri()}?mode=ro", uri=True, timeout=60))


def fields(message: bytes, number: int, *deeper: int) -> Iterator[bytes]:
    """The values at a path of field numbers, in a protobuf message that has no fixed-width fields."""
    at = 0

    def varint() -> int:
        nonlocal at
        value = shift = 0
        while True:
            byte = message[at]
            at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    while at < len(message):
        key = varint()
        length = varint()
        if key & 7 == LENGTH_DELIMITED:
            value = message[at : at + length]
            at += length
            if key >> 3 == number:
                yield from fields(value, *deeper) if deeper else [value]


@functools.cache
def lz4() -> ctypes.CDLL:
    return ctypes.CDLL("liblz4.so.1")


def unpack(packed: bytes) -> bytes:
    """Reverses `pack` of crates/node/log/src/packed.rs."""
    plain = ctypes.create_string_buffer(int.from_bytes(packed[:4], "little"))
    if lz4().LZ4_decompress_safe(packed[4:], plain, len(packed) - 4, len(plain)) != len(plain):
        raise ValueError("A segment in the journal is not valid LZ4. Has the journal's format changed?")
    return plain.raw


def batches(data_dir: Path, tx_id_prefix: str) -> list[Batch]:
    """The batches from the first to the last that mentions a ballot of one load, with the votes of that load."""
    prefix = tx_id_prefix.encode()
    found: list[Batch] = []
    end = 0
    with database(data_dir / "journal.db") as journal:
        for segment, is_packed in journal.execute("SELECT segment, packed FROM segment ORDER BY number"):
            for batch in fields(unpack(segment) if is_packed else segment, SEGMENT_BATCHES):
                if prefix in batch:
                    end = len(found) + 1
                if end:
                    (writer,) = fields(batch, BATCH_TAKER, SIGNED_STATEMENT, TAKER_NODE_ID)
                    votes = fields(batch, BATCH_MESSAGES, MESSAGES_ITEM, MESSAGE_VOTE)
                    found.append(Batch(writer.decode(), sum(prefix in vote for vote in votes)))
    if not found:
        raise ValueError(f"The journal in {data_dir} has no ballot whose id begins with {tx_id_prefix}.")
    return found[:end]


def sizes(data_dir: Path) -> Counter[str]:
    """The bytes of each table with its indexes, and of PBFT's files.

    SQLite's free pages and write-ahead logs are left out, because that space is used again.
    """
    found: Counter[str] = Counter()
    query = "SELECT tbl_name, sum(pgsize) FROM dbstat JOIN sqlite_master USING (name) GROUP BY tbl_name"
    for file in data_dir.glob("*.db"):
        with database(file) as tables:
            found.update({f"{file.name} {table}": size for table, size in tables.execute(query)})
    for file in (data_dir / "pbft").rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            # Zeros at the end are space for later records.
            found["PBFT's files"] += len(file.read_bytes().rstrip(b"\0"))
    return found
