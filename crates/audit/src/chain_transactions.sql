-- The Ethereum transaction that carried each of the account's transactions. `tx_hash` is the
-- Safe's own hash, as in blockchain_submissions. This table has no schema version, because
-- older nodes refuse a newer version and must be able to share the database.
CREATE TABLE IF NOT EXISTS chain_transactions (
    tx_hash BYTEA PRIMARY KEY,
    chain_tx_hash BYTEA NOT NULL,
    block_number BIGINT NOT NULL
);
