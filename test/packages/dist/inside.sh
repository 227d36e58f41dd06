#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# One step of ./run, in the root file system without a compiler. Its nodes end with it.
set -euxo pipefail
bin=/shop/_build/prod/rel/shop/bin
export RELEASE_COOKIE=secret

unpack() { # DIR
    mkdir -p "$1"
    tar -xOf /quorate.tar contents.tar.gz | tar -xz -C "$1"
}

# Fails unless the command fails with this text.
refuses() { # PATTERN COMMAND...
    if "${@:2}" >/tmp/out 2>&1; then return 1; fi
    grep -e "$1" /tmp/out || { cat /tmp/out; return 1; }
}

start_nodes() { # COUNT
    local n
    XDG_DATA_HOME=$(mktemp -d)
    export XDG_DATA_HOME DNS_CLUSTER_QUERY=127.0.0.1 QUORATE_CLUSTER_SIZE=$1 QUORATE_FOUND=true
    for n in $(seq "$1"); do
        RELEASE_NODE=shop$n@127.0.0.1 "$bin/shop" start >&2 &
    done
    export RELEASE_NODE=shop1@127.0.0.1
    "$bin/quorate" wait --for replicas --timeout 120
}

mix_release() {
    local TIMEFORMAT='result, %U s of user and %S s of system CPU for the first build'
    if command -v cc gcc clang make; then return 1; fi
    [ "$(dpkg-query -W -f '${Package}\n' | grep -e '-dev$')" = erlang-dev ]
    unpack /quorate
    mix new /shop --sup
    cd /shop
    sed -i 's|# {:dep_from_hexpm.*|{:quorate, path: "/quorate"}|' mix.exs
    cat >lib/counter.ex <<END
defmodule Counter do
  use Quorate.Server
  def init(_), do: {:ok, 0}
  def handle_call(amount, _, sum), do: {:reply, sum + amount, sum + amount}
end

defmodule Guest do
  use Quorate.Server, isolation: %{priority: :normal}
  def init(_), do: {:ok, 0}
  def handle_call(:pid, _, sum), do: {:reply, System.pid(), sum + 1}
end
END
    export MIX_ENV=prod
    time mix deps.compile
    mix quorate.gen.release
    mix release
}

rebar3_release() {
    mkdir -p /relx/src
    cd /relx
    unpack _checkouts/quorate
    cp /shop.erl src/
    echo '{application, shop, [{description, "A shop"}, {vsn, "1"}, {mod, {shop, []}},
        {modules, []}, {applications, [kernel, stdlib, quorate]}]}.' >src/shop.app.src
    echo '{deps, [quorate]}. {relx, [{release, {shop, "1"}, [shop]}, {mode, prod}]}.' >rebar.config
    printf -- '-name relx@127.0.0.1\n-setcookie shop\n' >vm.args
    rebar3 release
    QUORATE_FOUND=true VMARGS_PATH=$PWD/vm.args _build/default/rel/shop/bin/shop foreground >out
    grep 'sandbox cart runs on relx@127.0.0.1' out
}

three_nodes() {
    start_nodes 3
    "$bin/quorate" version | grep -F "(commit $(cat /quorate/programs/COMMIT))"
    RELEASE_NODE=shop2@127.0.0.1 "$bin/shop" rpc 'for key <- 1..300, do: ^key = Counter.call!(key, key)'
    kill -9 "$(RELEASE_NODE=shop2@127.0.0.1 "$bin/shop" pid)"
    "$bin/shop" rpc 'for key <- 1..300,
        do: ^key = Counter.call!(key, 0, idempotent: true, timeout: 30_000)'
}

use_s3() {
    export AWS_ENDPOINT_URL=http://127.0.0.1:9000 AWS_REGION=test AWS_ACCESS_KEY_ID=tester \
        AWS_SECRET_ACCESS_KEY=secret AWS_EC2_METADATA_DISABLED=true
}

use_postgres() {
    export QUORATE_POSTGRES_URL=postgres://quorate:secret-4711@127.0.0.1/quorate
    export QUORATE_STATE_STORE=postgres
}

missing_libraries() {
    start_nodes 1
    "$bin/quorate" backup create /tmp/backups --unencrypted
    use_s3
    refuses libcurl4 "$bin/quorate" backup create s3://backups/shop
    use_postgres
    RELEASE_NODE=other@127.0.0.1 refuses libpq5 timeout 60 "$bin/shop" start
}

optional_features() {
    apt-get -qq install --no-install-recommends --no-download libcurl4 libpq5
    use_postgres
    start_nodes 1
    "$bin/shop" rpc '7 = Counter.call!(1, 7, timeout: 30_000)
        true = Guest.call!(1, :pid, timeout: 60_000) != System.pid()'
    "$bin/quorate" store status -o json | grep '"in_postgres": *2'
    use_s3
    "$bin/quorate" backup create s3://backups/shop --unencrypted
    "$bin/quorate" backup verify s3://backups/shop
}

"$1"
