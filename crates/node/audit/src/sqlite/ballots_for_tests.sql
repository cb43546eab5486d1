-- The large rows of 1,200 ballots of five trustees, with the lengths that a real cluster gives them.
-- The test kit's own statements are shorter, because their signatures are fake.
CREATE TEMP TABLE steps AS
    WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers LIMIT 1200 * 8)
    SELECT n + 1 AS revision, printf('%027d', n / 8) AS tx_id, n % 8 AS step FROM numbers;

-- A ballot has five votes, its threshold, its reservation and its decision certificate.
INSERT INTO projected_entries (revision, digest, tx_ids, time_ms, operation)
    SELECT printf('%020d', revision), zeroblob(32), tx_id, printf('%020d', revision),
        zeroblob(CASE step WHEN 5 THEN 33 WHEN 6 THEN 114 WHEN 7 THEN 1084 ELSE 189 END)
    FROM steps;

INSERT INTO vote_history (tx_id, node_id, peer_id, public_key, value, abstained, late, statement,
        signature, received_at)
    SELECT tx_id, 'node' || step, CAST(printf('%032d', step) AS BLOB), zeroblob(32),
        printf('%020d', 42), 0, 0, zeroblob(115), zeroblob(64), '2026-11-21T12:59:00.123Z'
    FROM steps WHERE step < 5;

INSERT INTO decisions (tx_id, value, participating_nodes, total_votes, threshold_reached,
        certificate)
    SELECT tx_id, printf('%020d', 42), '["node0","node1","node2","node3","node4"]', 5, 1,
        zeroblob(2962)
    FROM steps WHERE step = 7;
