#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Proves that the checks can fail: each one sees a small clean tree, says
# nothing, then sees it with one fault, and must name it.
set -euo pipefail
cd "$(dirname "$0")/../.."

here=$PWD/test/check
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export CHECK_CACHE=$work/cache
passed=0
failed=0

# A tree with nothing to find.
fresh() {
    rm -rf "$work/tree"
    mkdir -p "$work/tree"/{c_src/base,c_src/raft,c_src/io,erl,test,priv,.ci}
    cp c_src/layers.txt "$work/tree/c_src/"
    cp .clang-format "$work/tree/"
    printf '%s\n' '/* SPDX-License-Identifier: Apache-2.0 */' \
        'int one(void);' >"$work/tree/c_src/base/one.h"
    printf '%s\n' '/* SPDX-License-Identifier: Apache-2.0 */' \
        '#include "base/one.h"' '' 'int one(void)' '{' '    return 1;' '}' \
        >"$work/tree/c_src/base/one.c"
    printf '%s\n' '%% SPDX-License-Identifier: Apache-2.0' '-module(one).' \
        >"$work/tree/erl/one.erl"
    printf '%s\n' '#!/bin/bash' '# SPDX-License-Identifier: Apache-2.0' \
        'echo one' >"$work/tree/test/one.sh"
}

# Appends lines to a file of the tree.
append() {
    local file=$work/tree/$1
    shift
    printf '%s\n' "$@" >>"$file"
}

core_archive() {
    (cd "$work/tree" && gcc -Ic_src -c c_src/base/one.c -o one.o &&
        ar rcs priv/core.a one.o)
}

note() {
    local verdict=$1
    shift
    if [ "$verdict" = ok ]; then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
        echo "FAILED: $*"
        sed 's/^/    /' "$work/output"
    fi
}

run() {
    local check=$1
    shift
    ROOT=$work/tree ALLOWED=$here/purity_allowed.txt "$here/$check.sh" "$@" \
        >"$work/output" 2>&1
}

# accepts CHECK [ARGUMENT...]
accepts() {
    if run "$@"; then note ok; else note bad "$1 refuses a clean tree"; fi
}

# refuses PATTERN CHECK [ARGUMENT...]: it fails, and says why.
refuses() {
    local pattern=$1
    shift
    if run "$@"; then
        note bad "$1 does not see: $pattern"
    elif ! grep -q -E "$pattern" "$work/output"; then
        note bad "$1 fails, but does not say: $pattern"
    else
        note ok
    fi
}

fresh
core_archive
accepts format
accepts ranks
accepts banned
accepts length
accepts shell
accepts purity priv/core.a

fresh
append c_src/base/one.c 'int  two ( void );'
refuses 'one.c:.*clang-format' format
fresh
append erl/one.erl "%$(printf '%0100d' 0)"
refuses 'one.erl:3: 101 columns' format
fresh
append erl/one.erl "$(printf 'one() ->\tok.')"
refuses 'one.erl:3: a tab' format
fresh
append erl/one.erl 'one() -> ok. '
refuses 'one.erl:3: blanks' format
fresh
printf '%s\n' 'int two(void);' >"$work/tree/c_src/base/two.h"
refuses 'two.h:1: .*SPDX' format
fresh
mkdir "$work/tree/erl/elixir"
append erl/elixir/one.ex '# SPDX-License-Identifier: Apache-2.0' 'x   =  1'
refuses 'one.ex' format

fresh
printf '%s\n' '#include "raft/two.h"' >>"$work/tree/c_src/base/one.c"
touch "$work/tree/c_src/raft/two.h"
refuses 'base \(rank 0\) must not include raft' ranks
fresh
mkdir "$work/tree/c_src/dist"
touch "$work/tree/c_src/dist/two.h"
append c_src/raft/two.c '#include "dist/two.h"'
refuses 'raft \(rank 2\) must not include dist \(rank 2\)' ranks
fresh
append c_src/raft/two.c '#include <uv.h>'
refuses 'raft must not include <uv.h>' ranks
fresh
append c_src/raft/two.c '  #  include "base/two.h"'
refuses 'two.c:1: "base/two.h" is not below c_src' ranks
fresh
mkdir "$work/tree/c_src/extra"
append c_src/extra/two.c 'int two;'
refuses 'folder extra is not in' ranks
fresh
mkdir "$work/tree/c_src"/{cli,node,pki}
touch "$work/tree/c_src/node/two.h"
append c_src/pki/two.c '#include "node/two.h"'
refuses 'pki \(rank 5\) must not include node \(rank [0-9]+\)' ranks
mv "$work/tree/c_src"/{pki,cli}/two.c
accepts ranks
fresh
append c_src/io/two.c '#include <uv.h>' '#include "registry/two.h"'
mkdir "$work/tree/c_src/registry"
touch "$work/tree/c_src/registry/two.h"
accepts ranks
fresh
touch "$work/tree/c_src/raft/two.h"
append c_src/io/two.c '#include "raft/two.h"'
refuses 'only node/consensus store/wal recovery cli may include raft' ranks
fresh
mkdir -p "$work/tree/c_src/node"/{links,calls}
touch "$work/tree/c_src/node/links/internal.h"
append c_src/node/calls/two.c '#include "node/links/internal.h"'
refuses 'node/links/internal.h is private to its folder' ranks
fresh
mkdir -p "$work/tree/c_src/node"/{states/disk,workers}
touch "$work/tree/c_src/node/states/disk/disk.h"
append c_src/node/workers/two.c '#include "node/states/disk/disk.h"'
refuses 'node/states/disk is private to node/states' ranks

fresh
append c_src/base/one.c '#include <time.h>' \
    'long now(void);' 'long now(void) { return time(0); }'
core_archive
refuses 'one.o needs time' purity priv/core.a
fresh
append c_src/base/one.c '#include <stdlib.h>' \
    'void *get(void);' 'void *get(void) { return malloc(1); }'
core_archive
refuses 'one.o needs malloc' purity priv/core.a
fresh
refuses 'no such file' purity priv/core.a

for word in sprintf strcpy strtok atoi system malloc free assert rand \
    state_db_delete state_db_retire evicted_is_current pthread_cond_timedwait; do
    fresh
    append c_src/base/one.c "void two(void) { $word(0); }"
    refuses "one.c:8: $word" banned
done
fresh
append c_src/base/one.c '/* system(1), */ int two; /* and' \
    'malloc(2) */ int my_free(int), buf_free(int);' \
    'const char *text = "atoi(x)";'
accepts banned
fresh
mkdir -p "$work/tree/c_src/node/states/disk"
append c_src/node/states/disk/deletion.c 'void two(void) { state_db_delete(0); }'
accepts banned
for test in 'version >= COMMAND_VERSION_8' 'node->machine.version < 5'; do
    fresh
    append c_src/base/one.c "bool two = $test;"
    refuses 'one.c:8:.*FLOOR' banned
done
fresh
append c_src/base/one.c '/* TO''DO: more */'
refuses 'one.c:8:.*TO''DO' banned
fresh
append erl/one.erl 'one(X) -> list_to_atom(X).'
refuses 'one.erl:3: list_to_atom' banned
fresh
append erl/one.erl 'one(X) -> io:format(X).'
refuses 'one.erl:3: io:format' banned
fresh
append erl/one.erl 'one(X) -> io:format(X). % allowed: a demonstration'
accepts banned

fresh
for _ in {1..800}; do echo '/* line */'; done >>"$work/tree/c_src/base/one.c"
refuses 'one.c: 807 lines' length
fresh
mkdir "$work/tree/c_src/node"
mkdir "$work/tree/c_src/command"
append c_src/command/command.h '    COMMAND_VERSION_MAX = COMMAND_VERSION_8'
append erl/quorate.app.src '{application, quorate, [{vsn, "1.2.3"}]}.'
mkdir -p "$work/tree"/test/{check,compat/fixtures/{old,new}}
touch "$work/tree/test/compat/fixtures/old/one.tgz"
append test/compat/releases.txt '7 old'
append test/check/commands_released.txt '7 1 ONE'
# changelog HEADING...
changelog() { printf '## %s\n' "$@" >"$work/tree/CHANGELOG.md"; }
changelog '1.2.3 (cluster version 8), unreleased' '1.1 (cluster version 7)'
accepts version
changelog '1.2.3 (cluster version 8), unreleased' '1.1 (cluster version 7), unreleased'
refuses 'only the first entry may end with' version
changelog '1.2.3 (cluster version 8), unreleased' '1.2.2 (cluster version 8)'
refuses '1.2.2 is released, but cluster version 8 is open' version
changelog '1.2.3 (cluster version 8), unreleased' '1.0 (cluster version 6)'
refuses '1.0 is released, but cluster version 6 has no fixtures' version
changelog '1.2.3 (cluster version 8)' '1.1 (cluster version 7)'
refuses '1.2.3 is released, but cluster version 8 is open' version
append test/check/commands_released.txt '8 2 TWO'
append test/compat/releases.txt '8 new'
refuses '1.2.3 is released, but cluster version 8 has no fixtures' version
touch "$work/tree/test/compat/fixtures/new/one.tgz"
accepts version
append CHANGELOG.md '## 1.2.2 (cluster version 7)'
refuses 'version 1.2 has the cluster versions 7 and 8' version
echo '## 1.2.3 (cluster version 7)' >"$work/tree/CHANGELOG.md"
refuses 'must be "## 1.2.3 .cluster version 8."' version
(cd "$work/tree" && git init -q && git add CHANGELOG.md &&
    git -c user.name=test -c user.email=test@localhost commit -q -m released && git tag v1.2.3)
echo '## 1.2.3 (cluster version 8)' >"$work/tree/CHANGELOG.md"
refuses 'version 1.2 has the cluster versions 7 and 8' version
fresh
mkdir -p "$work/tree/test/erl/one"
append test/erl/one/one_SUITE.erl '-module(one_SUITE). % unlike two_SUITE' 'name() -> "two_SUITE".'
accepts suites
append test/erl/one/one_SUITE.erl 'run() -> spawn(two_SUITE, run, []).'
refuses 'one_SUITE.erl:3: it uses two_SUITE' suites
append test/erl/three_SUITE.erl '-module(three_SUITE).'
refuses 'three_SUITE.erl: it is not in' suites
# mutation_with EXPRESSION CASE: a script with this one mutation of one.erl.
mutation_with() {
    fresh
    mkdir -p "$work/tree"/test/{lib,erl/one}
    cp test/lib/mutation{s,_choice}.sh "$work/tree/test/lib/"
    sed '/^try /,$d' test/erl/mutations.sh >"$work/tree/test/erl/mutations.sh"
    append test/erl/mutations.sh "try planted erl/one.erl $1 one_SUITE $2" conclude
    chmod +x "$work/tree/test/erl/mutations.sh"
    append test/erl/one/one_SUITE.erl 'finds_it(_) -> ok.'
}

# Before a release, a mutation runs only if its file or its test has changed.
#   chooses yes|no CHANGED-FILE
chooses() {
    local is_chosen=no
    mutation_with s/one/two/ finds_it
    cp --parents test/compat/commit "$work/tree"
    append test/compat/commits.txt '1.0 HEAD'
    sed -i 's/^try /prepare() { echo chosen; exit; }\n&/' "$work/tree/test/erl/mutations.sh"
    (cd "$work/tree" && git init -q && git add . &&
        git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -q -m one)
    append "$2" ''
    MUTATIONS=changed "$work/tree/test/erl/mutations.sh" >"$work/output" 2>&1
    if grep -q -x chosen "$work/output"; then is_chosen=yes; fi
    if [ $is_chosen = "$1" ]; then note ok; else note bad "chosen after a change of $2: $is_chosen"; fi
}
chooses yes erl/one.erl
chooses yes test/erl/one/one_SUITE.erl
chooses no test/one.sh

mutation_with s/one/two/ finds_it
accepts mutations
mutation_with s/three/two/ finds_it
refuses 'planted: FAILED: it changes nothing' mutations
mutation_with s/one/two/ renamed
refuses 'planted: FAILED: there is no case one_SUITE:renamed' mutations
# commands_with EXPRESSION FILE: the real headers, with a change by sed.
commands_with() {
    fresh
    cp -r c_src "$work/tree/"
    sed -i "$1" "$work/tree/c_src/command/$2"
}
commands_with '' command_table.h
accepts commands
commands_with 's/ROW(WAKE, 51, 3, wake, (ID)/ROW(WAKE, 51, 3, wake, (ID, EPOCH)/' command_table.h
refuses 'WAKE is new or has changed' commands
commands_with 's/ROW(WAKE, 51, 3,/ROW(MORE, 120, 4, more, (ID), NOTHING, ENDS) &/' command_table.h
refuses 'MORE is new or has changed' commands
commands_with 's/ROW(WAKE, 51, 3,/ROW(WAKE, 51, 99,/' command_table.h
refuses 'WAKE has left' commands
commands_with 's/U8(sandbox.is_pinned, 0, 1)/U8(sandbox.is_pinned, 0, 2)/' command_fields.h
refuses 'PIN is new or has changed' commands
commands_with 's/ROW(TRIAL, 88, 6, trial, (ID, EPOCH)/ROW(TRIAL, 88, 6, trial, (ID)/' command_table.h
refuses 'TRIAL is new or has changed, but cluster version 6' commands
commands_with 's/ROW(ADOPT_OPEN, 91, 7, adopt_open, (EPOCH)/ROW(ADOPT_OPEN, 91, 7, adopt_open, (ID)/' \
    command_table.h
refuses 'ADOPT_OPEN is new or has changed, but cluster version 7' commands
# module PATH CALLED...: an internal module that calls the given modules.
module() {
    local path=$1 called
    shift
    mkdir -p "$work/tree/erl/${path%/*}"
    printf '%s\n' '%% A module.' '%% @private' "-module(${path#*/})." '-export([f/0]).' 'f() ->' \
        >"$work/tree/erl/$path.erl"
    for called in "$@"; do append "erl/$path.erl" "$called:f(),"; done
    append "erl/$path.erl" 'ok.'
}
fresh
append erl/layers.txt low high '. one'
module low/a b && module low/b c && module low/c a && module high/d a
accepts layers
module low/c e && module low/e a d && module other/g
append erl/two.erl '-module(two).'
refuses 'a cycle of 5 modules' layers
refuses 'low/e.erl: must not call d:f/0' layers
refuses 'folder other is not in' layers
refuses 'two.erl: needs `%% @private`' layers
# A stand-in that lacks a callback, a call that bypasses it, and a field of another folder.
fresh
append erl/layers.txt base server
mkdir -p "$work/tree/erl/server/jobs"
module base/real && module base/stand_in
sed -i 's/^-export.*/&\n-callback g() -> ok./' "$work/tree/erl/base/real.erl"
append erl/base/quorate_host.erl '%% A module.' '%% @private' '-module(quorate_host).' \
    '-export([stand_ins/0, real/0]).' 'stand_ins() -> [{real, stand_in}].' 'real() -> real.'
append erl/server/quorate_server_process.hrl '-record(server, {%% process/ writes:' \
    '                 id :: term()}).'
append erl/server/jobs/quorate_server_run.erl '%% A module.' '%% @private' \
    '-module(quorate_server_run).' '-include("../quorate_server_process.hrl").' '-export([f/1]).' \
    'f(S) -> real:f(), (quorate_host:real()):h(), S#server{id = 1}.'
refuses 'stand_in.erl: lacks g/0' layers
refuses 'must call real:f/0 through quorate_host' layers
refuses 'h/0 is no callback of real' layers
refuses 'must not write the field id' layers

fresh
append erl/quorate.app.src '{application, quorate, [{applications, [kernel, stdlib]}]}.'
append erl/applications.txt 'ssl | secure | TLS'
module low/plain lists && module low/secure ssl plain
erlc +debug_info -o "$work/tree" "$work"/tree/erl/low/*.erl
accepts applications .
module low/plain crypto ssl unheard_of && module low/secure
erlc +debug_info -o "$work/tree" "$work"/tree/erl/low/*.erl
refuses 'plain calls crypto ' applications .
refuses 'plain calls ssl ' applications .
refuses 'plain calls unheard_of ' applications .
refuses 'secure no longer calls ssl' applications .

fresh
(cd "$work/tree" && gcc -Ic_src -c c_src/base/one.c -o c_src/base/one.o)
append c_src/base/one.h '    /* one() */'
refuses 'nothing calls one' unused .
append test/one_test.c '    one();'
refuses 'only tests call one' unused .
append c_src/base/one.h '    return one();'
accepts unused .

fresh
mkdir "$work/tree/test/elixir"
append test/elixir/a_test.exs 'defmodule A do' '  use Quorate.Case, async: false' 'end'
accepts suites
append test/elixir/a_test.exs 'defmodule B do' '  use Quorate.Case,' '    clock: :manual,' \
    '    async: true' 'end'
refuses 'a_test.exs: it calls servers' suites

# erlang_with EXPRESSION: a module with a function that has this body.
erlang_with() {
    fresh
    append erl/one.erl "one(A, B) -> $1."
}
for plain in '[X || X <- A, {ok, Y} <- [B(X)], Y > 0]' '[X || {X, true} <- [{a, A}, {b, B}]]' \
    '[X || <<X>> <= A]' 'case A andalso B() of true -> 1; false -> 2 end'; do
    erlang_with "$plain"
    accepts idioms
done
erlang_with 'try A() catch _:_ -> B end'
accepts idioms
for condition in '[B || A]' '[X || {ok, X} <- [A]]' '[X || A, {ok, Xs} <- [B], X <- Xs]' \
    '<< <<B>> || A >>' 'fun() -> {ok, [[X || B] || X <- A]} end'; do
    erlang_with "$condition"
    refuses 'one.erl:3: a comprehension in place of' idioms
done
for mixed in 'case A andalso B() of {ok, X} -> X; false -> 2 end' \
    'case A orelse B() of true -> 1; _ -> 2 end' 'case A orelse {B} of true -> 1 end'; do
    erlang_with "$mixed"
    refuses 'one.erl:3: a .case. that mixes booleans with data' idioms
done
fresh
mkdir "$work/tree/erl/server"
append erl/server/one.erl 'one(A, B) -> _ = A orelse B(), ok.'
refuses 'one.erl:1: .andalso. or .orelse. in place of' idioms
erlang_with '{B, catch A()}'
refuses 'one.erl:3: the old .catch Expr.' idioms
erlang_with 'case A of'
refuses 'one.erl:3: syntax error' idioms

# One process checks several files, and a failed file must not count as passed afterwards.
fresh
cp --parents .clang-tidy test/check/tidy.sh "$work/tree"
append c_src/io/two.c 'int Two(void);'
append c_src/raft/three.c 'int three(void);'
refuses 'two.c:1:.*Two' tidy
refuses 'two.c:1:.*Two' tidy
rm "$work/tree/c_src/io/two.c"
accepts tidy

fresh
append test/one.sh 'if'
refuses 'one.sh: syntax' shell

echo "selftest: $passed passed, $failed failed"
[ "$failed" = 0 ]
