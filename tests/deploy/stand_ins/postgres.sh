#!/bin/sh
# Starts PostgreSQL as its official image does: the first start runs the SQL files before it accepts TCP connections.
set -eu
if [ -z "$(ls "$PGDATA")" ]; then
    sleep 15 # as on a slow machine, which the health checks must allow for
    echo "$POSTGRES_PASSWORD" >/tmp/password
    initdb --no-sync --pwfile /tmp/password
    echo 'host all postgres samenet scram-sha-256' >>"$PGDATA/pg_hba.conf"
    pg_ctl start --options "-h ''"
    for file in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$file" ] || psql --set ON_ERROR_STOP=1 --file "$file"
    done
    pg_ctl stop
fi
exec postgres -h 0.0.0.0
