-- Replicas start at the same time, and CREATE TABLE IF NOT EXISTS fails if two of them race.
SELECT pg_advisory_lock(1);

CREATE TABLE IF NOT EXISTS accounts (name text PRIMARY KEY, total bigint NOT NULL);
CREATE TABLE IF NOT EXISTS orders (id text PRIMARY KEY, account text NOT NULL, cents bigint NOT NULL);
CREATE TABLE IF NOT EXISTS invoices (id text PRIMARY KEY, cents bigint NOT NULL, booked boolean NOT NULL DEFAULT false);
-- A term is unsigned, so bigint does not hold every term.
CREATE TABLE IF NOT EXISTS ledger AS SELECT 0::bigint AS debit, 0::bigint AS credit, 0::numeric(20) AS term;

SELECT pg_advisory_unlock(1);
