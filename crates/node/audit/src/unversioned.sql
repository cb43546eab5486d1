-- These tables have no schema version, because older nodes refuse a newer version and must be
-- able to share the database.

-- The Ethereum transaction that carried each of the account's transactions. `tx_hash` is the
-- Safe's own hash, as in blockchain_submissions.
CREATE TABLE IF NOT EXISTS chain_transactions (
    tx_hash BYTEA PRIMARY KEY,
    chain_tx_hash BYTEA NOT NULL,
    block_number BIGINT NOT NULL
);

-- Which client certificate asked a node for a vote, and when it first did. Requests that the node
-- refused are here too. vote_history says which choice was recorded.
CREATE TABLE IF NOT EXISTS vote_requests (
    tx_id TEXT NOT NULL,
    node_id TEXT NOT NULL,
    client TEXT NOT NULL,
    serial TEXT NOT NULL,
    choice TEXT NOT NULL,
    requested_ms BIGINT NOT NULL,
    PRIMARY KEY (tx_id, node_id, serial, choice)
);

-- What each trustee's own policy said about a value, and when it first said so.
CREATE TABLE IF NOT EXISTS policy_results (
    tx_id TEXT NOT NULL,
    node_id TEXT NOT NULL,
    occasion TEXT NOT NULL,
    client TEXT NOT NULL,
    choice TEXT NOT NULL,
    result TEXT NOT NULL,
    rule TEXT NOT NULL,
    message TEXT NOT NULL,
    mode TEXT NOT NULL,
    fingerprint TEXT NOT NULL,
    -- A hash of all columns above, so that a repeated write adds no row.
    row_key TEXT NOT NULL,
    ruled_ms BIGINT NOT NULL,
    PRIMARY KEY (tx_id, row_key)
);

-- The passkey assertions with which a trustee's people have approved requests. `challenge` names the
-- requests, and `client_data` contains its SHA-256.
CREATE TABLE IF NOT EXISTS passkey_approvals (
    node_id TEXT NOT NULL,
    person TEXT NOT NULL,
    challenge TEXT NOT NULL,
    client_data BYTEA NOT NULL,
    authenticator_data BYTEA NOT NULL,
    signature BYTEA NOT NULL,
    public_key BYTEA NOT NULL,
    approved_ms BIGINT NOT NULL,
    PRIMARY KEY (node_id, signature)
);

-- Every step of the payees that a trustee's people have proposed. A proposal and a confirmation have
-- an assertion, as in passkey_approvals.
CREATE TABLE IF NOT EXISTS payee_steps (
    node_id TEXT NOT NULL,
    id TEXT NOT NULL,
    step TEXT NOT NULL,
    name TEXT NOT NULL,
    address TEXT NOT NULL,
    actor TEXT NOT NULL,
    detail TEXT NOT NULL,
    challenge TEXT NOT NULL,
    client_data BYTEA NOT NULL,
    authenticator_data BYTEA NOT NULL,
    signature BYTEA NOT NULL,
    public_key BYTEA NOT NULL,
    time_ms BIGINT NOT NULL,
    PRIMARY KEY (node_id, id, step, time_ms)
);

-- What has become of each id that was requested, as a node has resolved it.
CREATE TABLE IF NOT EXISTS request_outcomes (
    tx_id TEXT COLLATE "C" PRIMARY KEY,
    status TEXT NOT NULL,
    ended BOOLEAN NOT NULL,
    digest BYTEA NOT NULL,
    ballot_id TEXT COLLATE "C"
);

-- request_outcomes covers the entries up to `revision`, whose time is `logged_at`. No row knows of an
-- entry after `seen`, and the log's digest there reveals a fork.
CREATE TABLE IF NOT EXISTS request_outcomes_cursor (
    only_row BIGINT PRIMARY KEY CHECK (only_row = 1),
    revision BIGINT NOT NULL,
    logged_at TIMESTAMPTZ NOT NULL,
    seen BIGINT NOT NULL,
    digest BYTEA NOT NULL
);

-- Whether each id in request_outcomes will be paid, and each id whose direct votes have ended unpaid.
-- A row holds only while the id has that `status`.
CREATE TABLE IF NOT EXISTS payment_prospects (
    tx_id TEXT COLLATE "C" PRIMARY KEY,
    status TEXT NOT NULL,
    prospect TEXT NOT NULL,
    refund TEXT NOT NULL,
    failure TEXT NOT NULL,
    summary TEXT NOT NULL
);

-- Who has given an id up before its nonce, and whose node has promised never to decide it.
CREATE TABLE IF NOT EXISTS ending_statements (
    tx_id TEXT COLLATE "C" NOT NULL,
    revision BIGINT NOT NULL,
    node_id TEXT NOT NULL,
    act TEXT NOT NULL,
    logged_at TIMESTAMPTZ NOT NULL,
    PRIMARY KEY (tx_id, revision)
);

-- The position of those two tables. Nodes of release 0.3.0 move only request_outcomes_cursor, so the
-- prospects are out of date whenever the two cursors differ.
CREATE TABLE IF NOT EXISTS payment_prospects_cursor (
    only_row BIGINT PRIMARY KEY CHECK (only_row = 1),
    revision BIGINT NOT NULL,
    seen BIGINT NOT NULL,
    digest BYTEA NOT NULL
);

-- One row for each id. A submission after the cursor is left out, because it may be a request's try.
-- PostgreSQL replaces a view only if the new columns come last.
CREATE OR REPLACE VIEW payment_outcomes AS
WITH submissions AS NOT MATERIALIZED (
    SELECT tx_id, state, tx_hash, submitted_at, confirmed_at FROM blockchain_submissions
    UNION ALL
    SELECT tx_id, state, tx_hash, submitted_at, confirmed_at FROM blockchain_submissions_archive AS archived
    WHERE NOT EXISTS (SELECT 1 FROM blockchain_submissions WHERE tx_id = archived.tx_id)
), outcomes AS NOT MATERIALIZED (
    SELECT outcome.tx_id, outcome.status, outcome.ended, outcome.digest, outcome.ballot_id,
        coalesce(live.tx_hash, archived.tx_hash) AS tx_hash,
        CASE WHEN outcome.status = 'CONFIRMED' THEN coalesce(live.confirmed_at, archived.confirmed_at) END
            AS confirmed_at
    FROM request_outcomes AS outcome
        LEFT JOIN blockchain_submissions AS live ON live.tx_id = outcome.ballot_id
        LEFT JOIN blockchain_submissions_archive AS archived ON archived.tx_id = outcome.ballot_id
    UNION ALL
    SELECT tx_id, CASE state WHEN 'PENDING' THEN 'SUBMITTED' ELSE state END, state <> 'PENDING', NULL, tx_id,
        tx_hash, CASE state WHEN 'CONFIRMED' THEN confirmed_at END
    FROM submissions
    WHERE submitted_at <= (SELECT logged_at FROM request_outcomes_cursor)
        AND NOT EXISTS (SELECT 1 FROM request_outcomes WHERE tx_id = submissions.tx_id)
        AND substr(tx_id, 1, 12) <> 'request-try:' AND substr(tx_id, 1, 6) <> 'rules:'
)
SELECT outcomes.tx_id, outcomes.status, ended, digest, ballot_id, tx_hash, confirmed_at,
    coalesce(recorded.prospect,
        CASE outcomes.status WHEN 'CONFIRMED' THEN 'PAID' WHEN 'SUBMITTED' THEN 'UNDER_WAY' ELSE 'UNKNOWN' END)
        AS prospect,
    coalesce(recorded.refund, 'UNSAFE') AS refund,
    coalesce(recorded.failure, 'UNSPECIFIED') AS failure,
    coalesce(recorded.summary, '') AS summary
FROM outcomes
    LEFT JOIN payment_prospects AS recorded
        ON recorded.tx_id = outcomes.tx_id AND recorded.status = outcomes.status
            AND EXISTS (
                SELECT 1 FROM payment_prospects_cursor JOIN request_outcomes_cursor USING (revision, seen, digest)
            );
