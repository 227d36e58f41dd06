#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Words that have no place in our sources. A line that must have one says
# `allowed: why` in a comment.
. "$(dirname "$0")/common.sh"

# banned WHY PATTERN FILE...: comments, character and string constants are
# taken out first, so that prose may name what code may not use.
banned() {
    local why=$1 pattern=$2 hit
    shift 2
    [ $# -gt 0 ] || return 0
    while IFS= read -r hit; do
        finding "$hit: $why"
    done < <(awk -v pattern="$pattern" '
        FNR == 1 { comment = 0 }
        /allowed: [a-z]/ { next }
        {
            code = $0
            if (FILENAME ~ /\.[ch]$/) {
                gsub(/"(\\.|[^"\\])*"/, "\"\"", code)
                if (comment) {
                    if (!sub(/^.*\*\//, "", code)) next
                    comment = 0
                }
                gsub(/\/\*([^*]|\*[^\/])*\*\//, "", code)
                if (sub(/\/\*.*/, "", code)) comment = 1
                sub(/\/\/.*/, "", code)
            } else if (FILENAME ~ /\.[eh]rl$/) {
                gsub(/"(\\.|[^"\\])*"/, "\"\"", code)
                sub(/%.*/, "", code)
            } else {
                gsub(/"(\\.|[^"\\])*"/, "\"\"", code)
                sub(/#.*/, "", code)
            }
            if (match(code, pattern)) {
                word = substr(code, RSTART, RLENGTH)
                gsub(/[^A-Za-z0-9_:]/, "", word)
                print FILENAME ":" FNR ": " word
            }
        }' "$@")
}

# A name with nothing of a name before it, and a parenthesis behind it.
calls() {
    echo "(^|[^A-Za-z0-9_.>])($1)[ ]*\\("
}

mapfile -t c_files < <(files_in "c h" c_src)
mapfile -t c_tests < <(files_in "c h" test)
mapfile -t erl_files < <(files_in "erl hrl" erl)
mapfile -t ex_files < <(files_in "ex" erl)
mapfile -t all < <(files_in "c h erl hrl ex exs sh" c_src erl test .ci |
    grep -v '^test/check/')
mapfile -t not_mem < <(printf '%s\n' "${c_files[@]}" |
    grep -v '^c_src/base/mem\.[ch]$')

banned "it writes or reads without a limit, or hides errors" \
    "$(calls 'sprintf|vsprintf|strcpy|strcat|strncpy|strncat|strtok|gets|atoi|atol|atoll|atof|alloca')" \
    "${c_files[@]}" "${c_tests[@]}"
banned "what it makes of a number that is too large is not defined" \
    "$(calls 'scanf|sscanf|fscanf')" "${c_files[@]}"
banned "use a pipe-free way, a seeded generator (base/rng.h), or OpenSSL" \
    "$(calls 'system|popen|rand|srand|random|srandom|drand48|tmpnam|mktemp')" \
    "${c_files[@]}"
banned "allocate through base/mem.h" \
    "$(calls 'malloc|calloc|realloc|reallocarray|strdup|strndup|asprintf|vasprintf|free')" \
    "${not_mem[@]}"
banned "use ensure() of base/ensure.h, which stays on in release builds" \
    "$(calls 'assert')" "${c_files[@]}"
mapfile -t not_etf < <(printf '%s\n' "${c_files[@]}" | grep -v '^c_src/etf/')
banned "use etf/build.h, which counts the pairs" "$(calls 'etf_put_map')" "${not_etf[@]}"
mapfile -t not_thread < <(printf '%s\n' "${c_files[@]}" | grep -v '^c_src/store/thread\.c$')
banned "its timeouts follow the wall clock; use the conditions of store/thread.h" \
    "$(calls 'pthread_cond_init|pthread_cond_timedwait|sem_timedwait')" "${not_thread[@]}"
mapfile -t not_deleting < <(printf '%s\n' "${c_files[@]}" |
    grep -v -E '^c_src/(store/state/|state/replica\.[ch]$|node/states/disk/deletion\.c$)')
banned "delete a state with states_delete(), which checks its reason" \
    "$(calls 'state_db_delete|state_db_retire|state_replica_forget|state_replica_retire')" \
    "${not_deleting[@]}"
# evicted_compare.c asks about an entry that it has, and so concludes no absence.
# postgres/evicted.c only decides whether to repeat a read.
mapfile -t not_reading < <(printf '%s\n' "${c_files[@]}" |
    grep -v -E '^c_src/(registry|command|node/eviction)/' |
    grep -v -x -e c_src/node/states/entries/evicted_compare.c -e c_src/node/postgres/evicted.c)
banned "ask registry_presence() whether an id is absent; that may be unknown" \
    "$(calls 'evicted_is_current')" "${not_reading[@]}"

# Only the replay of old logs, and the recovery of old directories, meet an earlier version.
mapfile -t not_replaying < <(printf '%s\n' "${c_files[@]}" | grep -v -E '^c_src/(command|recovery)/')
banned "members serve only from COMMAND_VERSION_FLOOR on" \
    'COMMAND_VERSION_[2-8]([^0-9]|$)|(machine(\\.|->)version|version\\.known) *[<>=!]+ *[1-8]([^0-9]|$)' \
    "${not_replaying[@]}"

banned "atoms are never freed; make no atom of what somebody sends" \
    "$(calls 'list_to_atom|binary_to_atom')" "${erl_files[@]}"
mapfile -t decoders < <(printf '%s\n' "${erl_files[@]}" "${ex_files[@]}" |
    grep -v '^erl/base/quorate_etf\.erl$')
banned "it can crash the virtual machine; use quorate_etf:decode" \
    'binary_to_term[ ]*[(/]' "${decoders[@]}"
# Sends and monitors by a pid look like local ones, so only a review finds those.
mapfile -t not_remote < <(printf '%s\n' "${erl_files[@]}" |
    grep -v '^erl/base/quorate_remote\.erl$')
blocking='(^|[^a-z_])e?rpc:(call|cast|multicall|multicast|send_request)[(]([^n]|node[(][^)]|nodes)'
blocking+='|gen_server:(multi_call|abcast)|gen_server:(call|cast|send_request)[(][{]'
blocking+='|monitor[(]process, [{]|[}] ! |erlang:send[(][^[]*([)][,.;]?$|[[]noconnect[]])'
banned "it blocks on a full connection, whatever its timeout; use quorate_remote" \
    "$blocking" "${not_remote[@]}"
# To balance such a process, a scheduler walks the whole queue of normal processes, again and again.
banned "killing many sandboxes would take quadratic time; use pauses" \
    'priority[,:] *:?low' "${erl_files[@]}" "${ex_files[@]}"
# An explored test prints what it has covered, and a suite its hints, whatever the level of the log.
mapfile -t quiet_erl < <(printf '%s\n' "${erl_files[@]}" |
    grep -v -e '^$' -e '/quorate_explore\.erl$' -e '/quorate_tree_after_suite\.erl$')
mapfile -t quiet_ex < <(printf '%s\n' "${ex_files[@]}" | grep -v -e '^$' -e '/explore\.ex$')
banned "use logger" "$(calls 'io:format|io:fwrite|erlang:display')" \
    "${quiet_erl[@]}"
banned "atoms are never freed; make no atom of what somebody sends" \
    '(String\.to_atom|binary_to_atom|List\.to_atom)' "${ex_files[@]}"
banned "use Logger" '(IO\.(puts|inspect))' "${quiet_ex[@]}"

# The arguments of a call of logger end where its parentheses close.
while IFS= read -r hit; do
    finding "$hit: an id may contain line ends; log quorate_log:text(Id)"
done < <([ ${#erl_files[@]} = 0 ] || awk '
    FNR == 1 { depth = 0 }
    {
        code = $0
        gsub(/"(\\.|[^"\\])*"/, "", code)
        sub(/%.*/, "", code)
        if (depth <= 0) {
            if (!match(code, /logger:(error|warning|notice|info|debug|log)\(/)) next
            code = substr(code, RSTART)
            depth = 0
        }
        if (code ~ /[[ ](Id|Receiver)[],]/) print FILENAME ":" FNR
        depth += gsub(/\(/, "", code) - gsub(/\)/, "", code)
    }' "${erl_files[@]}")

while IFS= read -r hit; do
    finding "$hit"
done < <([ ${#all[@]} = 0 ] || grep -n -H -w -E 'TODO|FIXME|XXX|HACK' \
    "${all[@]}" || true)

conclude banned "${#all[@]} files"
