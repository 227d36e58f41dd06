# shellcheck shell=sh
# SPDX-License-Identifier: Apache-2.0
# free_epmd_port: prints a port that no socket has. It is below those that the kernel
# gives to connections, which stay taken for a minute after their end.
free_epmd_port() (
    port=$((20000 + $$ % 10000))
    while grep -q -s ":$(printf %04X "$port") " /proc/net/tcp /proc/net/tcp6; do
        port=$((port + 1))
    done
    echo "$port"
)

# start_epmd PORT: an epmd on the loopback that answers when this returns; the
# daemon's own exit code comes before it listens.
start_epmd() {
    epmd -port "$1" -address 127.0.0.1 -daemon
    tries=0
    until epmd -port "$1" -names >/dev/null 2>&1; do
        tries=$((tries + 1))
        if [ "$tries" -gt 100 ]; then
            echo "epmd does not answer at port $1" >&2
            return 1
        fi
        sleep 0.1
    done
}
