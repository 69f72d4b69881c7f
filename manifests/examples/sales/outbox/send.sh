#!/bin/sh
# Sends the outbox in batches. Any step may fail or be repeated, because head office ignores the IDs that it has.
set -u
trap exit TERM

# Each call has its own connection: head office's site takes only 900 at once.
sql() { timeout 60 psql --no-psqlrc --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 "$@"; }

install_outbox() { sql --single-transaction --file "$(dirname "$0")/outbox.sql"; }

deliver() (
	export PGPASSWORD="$INBOX_PASSWORD"
	sql --set shop="$SHOP" "$INBOX" <<-'END'
		\set batch `cat batch.json`
		SELECT inbox_receive(:'shop', :'batch');
	END
)

settle() {
	sql --set keep="$KEEP_SENT" <<-'END'
		\set reply `cat reply.json`
		SELECT outbox_settle(:'reply', :'keep');
	END
}

until install_outbox; do sleep 2; done
touch ready
while :; do
	if ! sql --command 'SELECT outbox_batch()' >batch.json; then
		install_outbox # the database may be new, or restored from before the outbox
	elif ! deliver >reply.json; then
		echo "head office has not confirmed the batch; the sales stay in the outbox" >&2
	elif [ "$(settle)" = t ]; then
		continue
	fi
	sleep "$SEND_EVERY" &
	wait # unlike sleep, wait lets the trap run
done
