-- Version 3: the log itself, so that the board's store can forget what is old. NULL for
-- entries that an older version has projected.
ALTER TABLE projected_entries ADD COLUMN time_ms NUMERIC(20, 0)
    CHECK (time_ms BETWEEN 0 AND 18446744073709551615);
ALTER TABLE projected_entries ADD COLUMN operation BYTEA;
