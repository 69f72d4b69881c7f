#!/bin/sh
# Starts PostgreSQL with the current schema and password. The superuser can log in only from inside the pod.
set -eu

# The rename keeps a power cut from leaving half a database.
if [ ! -d "$PGDATA" ]; then
	rm -rf "$PGDATA.new"
	initdb --data-checksums --encoding UTF8 --auth-local trust --auth-host scram-sha-256 --no-sync "$PGDATA.new"
	echo 'host all all all scram-sha-256' >>"$PGDATA.new/pg_hba.conf"
	sync -f "$PGDATA.new"
	mv "$PGDATA.new" "$PGDATA"
	sync -f "$PGDATA"
fi
chmod 700 "$PGDATA"

pg_ctl start --timeout 3600 --options "-k $PGHOST -c listen_addresses="
psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 --single-transaction --file "$(dirname "$0")/inbox.sql"
pg_ctl stop
exec postgres -k "$PGHOST" -c listen_addresses='*'
