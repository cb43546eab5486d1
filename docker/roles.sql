-- Creates the database and its two roles, and can be repeated. The nodes do not own the tables,
-- so they cannot change or delete a violation.
\set ON_ERROR_STOP on
\set owner_password `cat /cluster/quorate_owner.password`
\set node_password `cat /cluster/quorate_node.password`

SELECT format('CREATE ROLE %I LOGIN', name) FROM unnest(ARRAY['quorate_owner', 'quorate_node']) AS name
WHERE to_regrole(name) IS NULL \gexec
ALTER ROLE quorate_owner PASSWORD :'owner_password';
ALTER ROLE quorate_node PASSWORD :'node_password';

SELECT 'CREATE DATABASE quorate OWNER quorate_owner'
WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = 'quorate') \gexec
