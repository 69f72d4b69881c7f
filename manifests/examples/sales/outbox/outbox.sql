-- The sender applies this file in one transaction whenever it starts.
SET LOCAL client_min_messages = warning;
SET LOCAL lock_timeout = '500ms'; -- tills would queue behind a statement that waits for a lock
LOCK sales IN SHARE ROW EXCLUSIVE MODE; -- before the outbox, in the order in which a sale takes its locks

CREATE TABLE IF NOT EXISTS outbox (
    id      uuid PRIMARY KEY DEFAULT gen_random_uuid(), -- a sequence would repeat its numbers after a restore
    sold_at timestamptz NOT NULL DEFAULT now(),
    sale    jsonb NOT NULL,
    sent_at timestamptz -- a high-water mark would skip a transaction that commits late
);
CREATE INDEX IF NOT EXISTS outbox_unsent ON outbox (sold_at) WHERE sent_at IS NULL;
CREATE INDEX IF NOT EXISTS outbox_sent ON outbox (sent_at) WHERE sent_at IS NOT NULL;

-- One row, with head office's receipt for the latest batch.
CREATE TABLE IF NOT EXISTS outbox_receipt AS SELECT NULL::uuid AS id;

-- SECURITY DEFINER spares the till's role any rights to the outbox.
CREATE OR REPLACE FUNCTION outbox_add() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = public, pg_temp AS $$
BEGIN
    -- Sale 0 is the trade check's. In the trigger's WHEN, this condition would block migrations of the column.
    INSERT INTO outbox (sale) SELECT to_jsonb(NEW) WHERE to_jsonb(NEW)->>'n' IS DISTINCT FROM '0';
    RETURN NULL;
END $$;

-- Name your till's table here, in the LOCK above and in outbox_batch.
CREATE OR REPLACE TRIGGER outbox AFTER INSERT ON sales FOR EACH ROW EXECUTE FUNCTION outbox_add();

CREATE OR REPLACE FUNCTION outbox_batch() RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    -- A migration that replaces the table drops the trigger. After this error, the sender installs the trigger again.
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'sales'::regclass AND tgname = 'outbox') THEN
        RAISE 'the trigger is gone: sales since the last batch may be missing from the outbox';
    END IF;
    RETURN (SELECT jsonb_build_object('receipt', (SELECT id FROM outbox_receipt), 'sales', coalesce(jsonb_agg(oldest), '[]'))
        FROM (SELECT id, sold_at, sale FROM outbox WHERE sent_at IS NULL ORDER BY sold_at LIMIT 200) oldest);
END $$;

-- Records head office's reply, and returns whether the next batch should follow at once.
CREATE OR REPLACE FUNCTION outbox_settle(reply jsonb, keep interval) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF reply ? 'resend' THEN
        RAISE WARNING 'head office has lost sales that it had confirmed: sending the whole outbox again';
        UPDATE outbox SET sent_at = NULL;
        UPDATE outbox_receipt SET id = NULL;
        RETURN true;
    END IF;
    IF reply ? 'receipt' THEN
        UPDATE outbox SET sent_at = now() WHERE id IN (SELECT jsonb_array_elements_text(reply->'stored')::uuid);
        UPDATE outbox_receipt SET id = (reply->>'receipt')::uuid;
    END IF;
    DELETE FROM outbox WHERE sent_at < now() - keep;
    RETURN EXISTS (SELECT FROM outbox WHERE sent_at IS NULL OFFSET 199);
END $$;

-- Fails the CronJob unsent-sales.
CREATE OR REPLACE PROCEDURE outbox_check(allowed interval) LANGUAGE plpgsql AS $$
DECLARE
    late bigint := (SELECT count(*) FROM outbox WHERE sent_at IS NULL AND sold_at < now() - allowed);
BEGIN
    IF late > 0 THEN
        RAISE '% sales have waited for more than %', late, allowed USING HINT = 'Read the log of deployment/outbox.';
    END IF;
END $$;
