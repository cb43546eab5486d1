-- The view as release 0.3.0 creates it.
CREATE OR REPLACE VIEW payment_outcomes AS
WITH submissions AS NOT MATERIALIZED (
    SELECT tx_id, state, tx_hash, submitted_at, confirmed_at FROM blockchain_submissions
    UNION ALL
    SELECT tx_id, state, tx_hash, submitted_at, confirmed_at FROM blockchain_submissions_archive AS archived
    WHERE NOT EXISTS (SELECT 1 FROM blockchain_submissions WHERE tx_id = archived.tx_id)
)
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
    AND substr(tx_id, 1, 12) <> 'request-try:' AND substr(tx_id, 1, 6) <> 'rules:';
