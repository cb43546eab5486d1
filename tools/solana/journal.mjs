// Keeps the chain in a file with one JSON record on each line. The file survives `kill -9`. It is not
// synced, so a power failure can lose its end.
import fs from "node:fs";
import path from "node:path";

/** Writes a BigInt as an exact JSON number. @param {unknown} value */
export function toJson(value) {
  const marked = JSON.stringify(value, (_, it) => (typeof it === "bigint" ? { $integer: `${it}` } : it));
  return marked.replace(/\{"\$integer":"(\d+)"\}/g, "$1");
}

export class Journal {
  /** @param {string} home */
  constructor(home) {
    fs.mkdirSync(home, { recursive: true });
    this.file = fs.openSync(path.join(home, "journal.jsonl"), "a+");
  }

  /** Returns all records, and removes a last line that a crash has left incomplete. */
  *read() {
    const bytes = fs.readFileSync(this.file);
    let start = 0;
    for (let end; (end = bytes.indexOf("\n", start)) >= 0; start = end + 1) {
      yield JSON.parse(bytes.toString("utf8", start, end));
    }
    fs.ftruncateSync(this.file, start);
  }

  /** @param {object} record */
  append(record) {
    fs.appendFileSync(this.file, `${JSON.stringify(record)}\n`);
  }
}
