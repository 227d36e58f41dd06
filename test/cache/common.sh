# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# The caches of compilers and clang-tidy, which all clones share (test/README.md). The name of an
# entry is the hash of all that it was made from, so an entry is never out of date.

cache=${CHECK_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate-checks}

# Prints the hash of standard input.
cache_key() { sha256sum | cut -d' ' -f1; }

# Changes whenever a header of the system or of erl_interface comes, goes or changes.
system_headers_key() {
    { find /usr/include /usr/local/include /usr/share/include \
        "${ERL_ROOT:-/usr/lib/erlang}/usr/include/" ! -type d -printf '%p %s %T@\n' \
        2>/dev/null || true; } | LC_ALL=C sort | cache_key
}

erlang_version() {
    erl -noshell -noinput -eval \
        'io:format("~p~n", [[code:lib_dir(App) || App <- [compiler, stdlib, kernel]]]), halt().'
}

# cache_put FILE ENTRY: renamed into place, since another clone may be reading it.
cache_put() {
    local new
    new=$(mktemp "$2.XXXXXX") && cp "$1" "$new" && mv "$new" "$2"
}

# Makes each later `make` compile C through ccache. In its depend mode a miss costs no second run
# of the preprocessor, but it sees only the project's headers. The namespace stands for the others.
use_ccache() {
    CC_LAUNCHER=$(command -v ccache) || return 0
    CCACHE_NAMESPACE=$(system_headers_key)
    export CC_LAUNCHER CCACHE_NAMESPACE CCACHE_DIR=$cache/c CCACHE_TEMPDIR=$cache/c/tmp \
        CCACHE_DEPEND=1 CCACHE_NOHASHDIR=1 CCACHE_MAXSIZE=2G
}

# ccache limits its own folder.
cache_prune() {
    find "$cache"/{beams,releases,tidy} -type f -mtime +30 -delete 2>/dev/null || true
}
