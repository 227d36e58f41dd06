#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Runs a command beside a scratch PostgreSQL, which the simulator finds in SIM_POSTGRES. The server
# has only a socket in its own directory, and ends with this script, however that ends.
#   with_postgres.sh COMMAND ARG...
set -euo pipefail
postgres=$(dirname "$0")/../../lib/postgres.sh
[ -z "${SIM_POSTGRES:-}" ] || exec "$@"

# A socket's path has room for about 100 bytes, which TMPDIR may exceed.
dir=$(mktemp -d -p "$([ -w /dev/shm ] && echo /dev/shm || echo /tmp)" quorate-sim-postgres-XXXXXX)
trap 'rm -rf "$dir"' EXIT
"$postgres" create "$dir/data"
echo 'local all admin trust' >"$dir/data/pg_hba.conf"

# Autovacuum would change plans and take locks at times that no seed determines.
exec {alive}> >(exec "$postgres" serve "$dir/data" postgres -D "$dir/data" -k "$dir/data" \
    -c listen_addresses= -c autovacuum=off -c fsync=off -c full_page_writes=off \
    -c wal_level=minimal -c max_wal_senders=0 -c wal_keep_size=0 -c max_wal_size=16MB \
    -c max_connections=$((10 + 50 * $(nproc))) -c log_min_messages=fatal \
    -c log_min_error_statement=panic >/dev/null)
server=$!
trap 'exec {alive}>&-; wait "$server" || true; rm -rf "$dir"' EXIT

export SIM_POSTGRES="host=$dir/data user=admin"
until "$postgres" client "$dir/data" pg_isready -q -d "$SIM_POSTGRES dbname=postgres"; do
    if [ "$SECONDS" -gt 60 ] || ! kill -0 "$server" 2>/dev/null; then
        cat "$dir/data.log" >&2
        echo "with_postgres.sh: the server doesn't start" >&2
        exit 1
    fi
    sleep 0.05
done
"$@" {alive}>&-
