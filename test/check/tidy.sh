#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# clang-tidy (.clang-tidy) over all of c_src. A file that has passed is not
# looked at again, in any clone, until it, a header of it, or the rules change.
#   tidy.sh            without clang's static analyzer, which takes two thirds of the time
#   tidy.sh analyzer   all checks
. "$(dirname "$0")/../cache/common.sh"
. "$(dirname "$0")/common.sh"

# The start of clang-tidy takes a third of the time for one file. The analyzer still gets a process
# for each, because its checkers keep state from one file to the next.
case ${1:-} in
'') export CHECKS='-clang-analyzer-*' BATCH=16 ;;
analyzer) export CHECKS='' BATCH=1 ;;
*) echo "usage: $0 [analyzer]" >&2 && exit 64 ;;
esac
export ERL_INCLUDE=${ERL_ROOT:-/usr/lib/erlang}/usr/include
# shellcheck disable=SC2154 # from cache/common.sh
export CACHE=$cache/tidy OUTPUT=_build/tidy
mkdir -p "$CACHE" "$OUTPUT"
# States that the analyzer looks at in a function. The default, 225,000, takes
# six times as long for a few large functions.
export STATES_MAX=50000

# What the results of all files depend on: the rules, this script, and the system's headers.
COMMON_KEY=$({
    echo "$CHECKS"
    cat .clang-tidy test/check/tidy.sh
    find c_src -name .clang-tidy -print -exec cat {} +
    clang-tidy-22 --version
    system_headers_key
} | sha256sum)
export COMMON_KEY

# Prints a file and the headers of c_src that it includes, directly or not. A preprocessor
# would spend a tenth of the time of this check in the system's headers.
with_headers() {
    awk 'BEGIN {
        files[count = 1] = ARGV[1]
        for (i = 1; i <= count; i++) {
            print files[i]
            while ((getline line <files[i]) > 0) {
                print line
                if (line !~ /^[ \t]*#[ \t]*include[ \t]*"/) continue
                split(line, part, "\"")
                if (!seen[part[2]]++) files[++count] = "c_src/" part[2]
            }
            close(files[i])
        }
    }' "$1"
}

tidy_files() {
    local file key log changed=() marks=()
    local flags=(-std=c23 -D_GNU_SOURCE -Ic_src
        -isystem "$ERL_INCLUDE" -idirafter /usr/share/include/llhttp -DMEMBER_RESERVE_MIB=1)
    # The analyzer doesn't know the builtin behind C23's va_start, and would take it for missing.
    [ -n "$CHECKS" ] || flags+=('-D__builtin_c23_va_start=__builtin_va_start')
    local analyzer=(--extra-arg=-Xclang --extra-arg=-analyzer-config
        --extra-arg=-Xclang --extra-arg="max-nodes=$STATES_MAX")

    for file in "$@"; do
        key=$({ echo "$COMMON_KEY"; with_headers "$file"; } | sha256sum)
        key=${key%% *}
        if [ ! -e "$CACHE/$key" ]; then
            changed+=("$file")
            marks+=("$CACHE/$key")
        fi
    done
    [ ${#changed[@]} -gt 0 ] || return 0
    log=$OUTPUT/${marks[0]##*/}.log
    if clang-tidy-22 --quiet --checks="$CHECKS" "${analyzer[@]}" "${changed[@]}" -- "${flags[@]}" \
        >"$log" 2>"$log.err"; then
        touch "${marks[@]}"
    else
        # What failed may be a file that does not compile: errors go there.
        cat "$log"
        grep -v -E 'warnings? (generated|treated)|^Suppressed' "$log.err" || true
        return 1
    fi
}
export -f with_headers tidy_files

mapfile -t files < <(files_in "c" c_src)
if ! printf '%s\0' "${files[@]}" |
    xargs -0 -n "$BATCH" -P "$(nproc)" bash -c 'tidy_files "$@"' _; then
    finding "clang-tidy has something to say"
fi

conclude tidy "${#files[@]} files"
