-- start.sh applies this file in one transaction before shops can connect.
SET LOCAL client_min_messages = warning;

CREATE TABLE IF NOT EXISTS inbox (
    id          uuid PRIMARY KEY,
    shop        text NOT NULL,
    sold_at     timestamptz NOT NULL,
    received_at timestamptz NOT NULL DEFAULT now(),
    sale        jsonb NOT NULL
);

-- A shop presents its latest receipt with each batch. A database that lacks the receipt has lost sales, as in a restore.
CREATE TABLE IF NOT EXISTS receipts (
    id        uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    issued_at timestamptz NOT NULL DEFAULT now()
);

-- Shops also call without sales, so silence means a fault.
CREATE TABLE IF NOT EXISTS shops (name text PRIMARY KEY, last_seen timestamptz NOT NULL);

CREATE OR REPLACE FUNCTION inbox_receive(sender text, batch jsonb) RETURNS jsonb
LANGUAGE plpgsql SECURITY DEFINER SET search_path = public, pg_temp AS $$
DECLARE
    receipt uuid := batch->>'receipt';
BEGIN
    INSERT INTO shops VALUES (sender, now()) ON CONFLICT (name) DO UPDATE SET last_seen = now();
    IF receipt IS NOT NULL AND NOT EXISTS (SELECT FROM receipts WHERE id = receipt) THEN
        RETURN '{"resend": true}';
    END IF;
    IF batch->'sales' = '[]' THEN
        RETURN '{}';
    END IF;
    INSERT INTO inbox (id, shop, sold_at, sale)
        SELECT id, sender, sold_at, sale FROM jsonb_to_recordset(batch->'sales') AS (id uuid, sold_at timestamptz, sale jsonb)
        ON CONFLICT (id) DO NOTHING;
    INSERT INTO receipts DEFAULT VALUES RETURNING id INTO receipt;
    RETURN jsonb_build_object('receipt', receipt, 'stored', jsonb_path_query_array(batch, '$.sales[*].id'));
END $$;

-- The shops' login can call that function, and can neither read nor change a table.
SELECT 'CREATE ROLE shop' WHERE to_regrole('shop') IS NULL \gexec
\getenv password SHOP_PASSWORD
ALTER ROLE shop LOGIN PASSWORD :'password';
ALTER ROLE shop SET idle_session_timeout = '1min';
REVOKE ALL ON FUNCTION inbox_receive FROM PUBLIC;
GRANT EXECUTE ON FUNCTION inbox_receive TO shop;
