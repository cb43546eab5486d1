-- Version 4: the log itself, so that the board's store can forget what is old. NULL for
-- entries that an older version has projected.
ALTER TABLE projected_entries ADD COLUMN time_ms TEXT CHECK (length(time_ms) = 20
    AND time_ms NOT GLOB '*[^0-9]*' AND time_ms <= '18446744073709551615');
ALTER TABLE projected_entries ADD COLUMN operation BLOB;
