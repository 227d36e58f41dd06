#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Debian's PostgreSQL for tests, the demo and benchmarks (test_postgres.erl).
#   postgres.sh create DIR           a data directory: database and user `quorate`, password
#                                    `secret-4711`; the superuser `admin` needs none
#   postgres.sh initdb DIR           the same, with its own system identifier
#   postgres.sh as DIR PROGRAM ARG...  runs a program of PostgreSQL, or pgbouncer, on DIR
#   postgres.sh serve DIR PROGRAM ARG...  the same, until standard input is closed
#   postgres.sh client DIR PROGRAM ARG...  runs a program that doesn't touch DIR
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
bin=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
[ -x "$bin/postgres" ] || { echo "postgres.sh: install the package postgresql" >&2; exit 2; }
export PATH=$bin:$PATH:/usr/sbin LC_ALL=C

# The servers refuse to run as root. In a user namespace they still reach root's directories.
as() {
    local dir=$1
    shift
    if [ "$(id -u)" != 0 ]; then
        exec "$@"
    elif unshare --map-user=65534 --map-group=65534 true 2>/dev/null; then
        exec unshare --map-user=65534 --map-group=65534 "$@"
    fi
    chown -R 65534:65534 "$dir"
    exec setpriv --reuid=65534 --regid=65534 --clear-groups --inh-caps=+dac_override \
        --ambient-caps=+dac_override "$@"
}

# initdb takes a second, and a copy of its result a twentieth.
make_template() {
    local new=$1.new
    rm -rf "$new"
    mkdir "$new"
    (as "$new" initdb -D "$new" -U admin -A trust -E UTF8 --no-sync --wal-segsize=1) >/dev/null
    printf '%s\n' "CREATE ROLE quorate LOGIN PASSWORD 'secret-4711'" \
        "CREATE DATABASE quorate OWNER quorate" |
        (as "$new" postgres --single -F -D "$new" postgres) >/dev/null
    printf '%s\n' "host all,replication admin all trust" "host all all all scram-sha-256" \
        >"$new/pg_hba.conf"
    printf '%s\n' "unix_socket_directories = ''" "shared_buffers = 32MB" \
        "dynamic_shared_memory_type = mmap" "wal_keep_size = 64MB" >>"$new/postgresql.conf"
    mv "$new" "$1"
}

verb=$1 dir=$2
shift 2
case $verb in
create)
    template=$top/_build/postgres-$(basename "$(dirname "$bin")")
    mkdir -p "$top/_build" "$(dirname "$dir")"
    { flock 9; [ -d "$template" ] || make_template "$template"; } 9>"$template.lock"
    cp -r --preserve=mode "$template" "$dir"
    ;;
initdb) make_template "$dir" ;;
as) as "$dir" "$@" ;;
client) exec "$@" ;;
serve)
    exec 9<&0
    (as "$dir" "$@") >>"$dir.log" 2>&1 </dev/null 9<&- &
    server=$!
    echo "$server"
    { read -r _ <&9 || kill -QUIT "$server"; } >/dev/null 2>&1 &
    wait "$server" || true
    kill $! 2>/dev/null || true
    ;;
*) echo "postgres.sh: unknown command $verb" >&2; exit 64 ;;
esac
