-- Makes ANALYZE sample 3,000 rows of each audit table instead of 30,000. Under load, the
-- tables grow so fast that autovacuum analyses them every minute, and sorting the full sample of
-- each column takes seconds of CPU time. The nodes look rows up by key, state or time, and the
-- planner needs no finer statistics for that.
--
-- This is only an optimisation, so it must not keep a node from starting. It skips the tables that
-- this role does not own, the columns that have a target already, and the tables that are being
-- vacuumed. The next start tries those tables again.
DO $$
DECLARE
    busy RECORD;
BEGIN
    FOR busy IN
        SELECT it.oid::regclass AS name,
            string_agg(format('ALTER %I SET STATISTICS 10', attname), ', ') AS changes
        FROM pg_catalog.pg_class AS it JOIN pg_catalog.pg_attribute ON attrelid = it.oid
        WHERE relname = ANY (string_to_array('{tables}', ',')) AND relkind = 'r' AND pg_table_is_visible(it.oid)
            AND pg_has_role(relowner, 'USAGE')
            -- "No target" is -1 before PostgreSQL 17, and NULL since.
            AND attnum > 0 AND NOT attisdropped AND coalesce(attstattarget, -1) = -1
        GROUP BY it.oid
    LOOP
        BEGIN
            EXECUTE format('LOCK %s IN SHARE UPDATE EXCLUSIVE MODE NOWAIT', busy.name);
            EXECUTE format('ALTER TABLE %s %s', busy.name, busy.changes);
        EXCEPTION WHEN lock_not_available OR read_only_sql_transaction THEN
            NULL;
        END;
    END LOOP;
END $$
