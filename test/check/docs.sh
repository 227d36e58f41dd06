#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Whether the documents agree with the sources, in both directions: settings,
# options, exit codes, log events, errors, limits, calls, folders, files, links, size.
# What both have is written down in the same form, then compared.
#   docs.sh          compares
#   docs.sh prove    before that, proves for each comparison that it can fail
#   PARTS="links paths" docs.sh    only these functions check_*
here=$(cd "$(dirname "$0")" && pwd)
if [ "${1:-}" = prove ]; then
    "$here/docs.prove.sh" || exit 1
fi
. "$(dirname "$0")/common.sh"

# Bytes are enough, and much faster; comm wants the order of sort.
export LC_ALL=C

# The manual, and the pages beside the code.
mapfile -t manual < <(files_in md docs)
mapfile -t beside_code < <(files_in md c_src erl test packaging deploy examples |
    grep -v -E '/(_build|deps|node_modules)/')
pages=("${manual[@]}" "${beside_code[@]}")
mapfile -t c_sources < <(files_in "c h" c_src)
mapfile -t erlang_sources < <(files_in erl erl)
architecture=docs/architecture.md

# same WHAT FIRST SECOND: two lists of lines (code, documents) must be equal,
# and must not be empty: that would be a pattern which finds nothing.
compared=0
same() {
    local what=$1 line code documented
    code=$(sort -u <<<"$2")
    documented=$(sort -u <<<"$3")
    compared=$((compared + $(wc -l <<<"$code")))
    if [ -z "$code" ]; then
        finding "$what: found none in the sources"
    fi
    if [ -z "$documented" ]; then
        finding "$what: found none in the documents"
    fi
    while IFS= read -r line; do
        [ -z "$line" ] || finding "$what: the documents do not have: $line"
    done < <(comm -23 <(echo "$code") <(echo "$documented"))
    while IFS= read -r line; do
        [ -z "$line" ] || finding "$what: the sources do not have: $line"
    done < <(comm -13 <(echo "$code") <(echo "$documented"))
}

# A file as one line, with single blanks.
flat() {
    tr -s '\n\t ' ' ' <"$1"
}

# The file of an Erlang module.
source_of() {
    find erl -name "$1.erl"
}

# table HEAD: the rows of all tables whose head begins so: cells with single tabs
# between them, code marks removed.
table() {
    awk -v head="$1" '
        index($0, head) == 1 { on = skip = 1; next }
        !/^\|/ { on = 0 }
        on && skip { skip = 0; next }
        on {
            gsub(/`/, "")
            sub(/^\| */, "")
            sub(/ *\|$/, "")
            gsub(/ *\| */, "\t")
            print
        }' "${pages[@]}"
}

check_tables() {
    # Those that `make docs` writes.
    while IFS= read -r line; do
        finding "$line"
    done < <(ROOT=$PWD "$here/tables.sh" 2>&1 | grep -v '^tables: ')
}

check_settings() {
    same "settings of the application" \
        "$(sed -n -E 's/^    .\{([a-z_]+), #\{.*/\1/p' "$(source_of quorate_setting_table)")" \
        "$(table '| name | meaning' | cut -f 1 | tr -s ', ' '\n')"

    same "exit codes" \
        "$({
            grep -h -o -E '(CLI_)?EXIT_[A-Z]+ = [0-9]+' c_src/cli/arguments/options.h
            grep -h -o -E '\bEXIT_[A-Z]+ = [0-9]+' c_src/node/*.c
        } | sed 's/.* = //')" \
        "$(table '| exit code' | cut -f 1)"

    # Every flag and variable that any document names.
    named=$(grep -h -o -E '(^|[ `])--[a-z][a-z-]+' README.md "${pages[@]}" |
        sed 's/^[ `]*//' | sort -u)
    known=$({
        table '| name | type' | cut -f 1 | tr '_' '-' | sed 's/^/--/'
        table '| option | in the environment' | cut -f 1 | cut -d , -f 1
    })
    while IFS= read -r flag; do
        finding "flags: the sources do not have: $flag"
    done < <(comm -23 <(echo "$named") <(sort -u <<<"$known") |
        # Those are flags of iex, Mix tasks, rebar3, apt, tar, tail and docker.
        grep -v -x -e '--node' -e '--cookie' -e '--no-ecto' -e '--docker' -e '--platform' \
            -e '--no-install-recommends' -e '--no-overwrite-dir' -e '--strip-components' \
            -e '--setcookie' -e '--no-halt' -e '--sys' -e '--init' -e '--pid' -e '--suite' || true)
}

check_events() {
    # "event level" for each log line. A level or an event may be a choice between
    # two, in the same order; node_fail() logs errors of the given name.
    events() {
        # shellcheck disable=SC2046 # a list
        awk 'FNR == 1 { printf ";" } { printf "%s ", $0 }' $(files_in c c_src) |
            tr -s '\t ' ' ' |
            grep -o -E '\b(log_line|node_fail)\([^;{]*[;{]' |
            awk '
                /\{$/ { next } # a definition
                /^node_fail/ {
                    sub(/^[^"]*"/, "")
                    sub(/".*/, "")
                    print $0 "\terror"
                    next
                }
                {
                    whole = $0
                    sub(/^log_line\(/, "")
                    levels = names = $0
                    sub(/,.*/, "", levels)
                    sub(/^[^,]*, */, "", names)
                    sub(/,.*/, "", names)
                    if (names == "event") next # node_fail() itself
                    n = m = 0
                    while (match(levels, /LOG_[A-Z]+/)) {
                        level[++n] = tolower(substr(levels, RSTART + 4, RLENGTH - 4))
                        levels = substr(levels, RSTART + RLENGTH)
                    }
                    while (match(names, /"[a-z_]+"/)) {
                        name = substr(names, RSTART + 1, RLENGTH - 2)
                        names = substr(names, RSTART + RLENGTH)
                        print name "\t" level[n == 1 ? 1 : ++m]
                        seen = whole
                    }
                    if (seen != whole) print "not readable: " whole
                }'
    }
    same "log events" "$(events)" \
        "$(table '| event | level' | cut -f 1-2)"
}

check_calls() {
    same "calls" \
        "$({ cat c_src/api/functions.c && tr -d '\134' <c_src/api/function_table.h; } |
            tr -s '\n\t ' ' ' |
            awk '
                {
                    while (match($0, /#define [A-Z]+ NAME\("[a-z_]+"\)/)) {
                        split(substr($0, RSTART, RLENGTH), word, /[ "]/)
                        module[word[2]] = word[4]
                        $0 = substr($0, RSTART + RLENGTH)
                    }
                    while (match($0, /(ONE|BOTH|ALSO)\([A-Z_]+, [A-Z]+, "[a-z_]+", [0-9]+/)) {
                        split(substr($0, RSTART, RLENGTH), word, /[(,"]+ *"?/)
                        print module[word[3]] ":" word[4] "/" word[5]
                        if (word[1] != "ONE") print module[word[3]] ":" word[4] "/" word[5] + 1
                        $0 = substr($0, RSTART + RLENGTH)
                    }
                }')" \
        "$(awk -F ' [|] ' '
            /^\| `[a-z_]+:[a-z_]+\(/ {
                cell = $1
                while (match(cell, /`[^`]+`/)) {
                    span = substr(cell, RSTART + 1, RLENGTH - 2)
                    cell = substr(cell, RSTART + RLENGTH)
                    args = span
                    sub(/^[^(]*\(/, "", args); sub(/\)$/, "", args)
                    if (span ~ /^[a-z]/) { name = span; sub(/\(.*/, "", name) }
                    if (sub(/^…, /, "", args)) arity += split(args, part, ",")
                    else arity = split(args, part, ",")
                    print name "/" arity
                    if (index(cell, "†") == 1) print name "/" arity + 1
                }
            }' docs/reference/calls.md c_src/api/README.md)"

    # What a member understands (of agents and of members), and what it tells an
    # agent.
    same "kinds of messages to a member" \
        "$(grep -h -o -E 'bytes_is\(kind, "[a-z_]+"\)|^ *\{"[a-z_]+", [a-z]+_|\{\.kind = "[a-z_]+"' \
            c_src/node/*/*.c c_src/node/*/*/*.c | sed 's/.*"\(.*\)".*/\1/')" \
        "$(table '| from the agent' | cut -f 1
            table '| between members' | cut -f 1)"
    same "kinds of messages to an agent" \
        "$(cat c_src/*/*/*.c c_src/node/*/*/*.c c_src/dist/call.c | tr -s '\n\t ' ' ' |
            grep -o -E '(agent_send|agent_order|links_send_pid|outbox_begin_pid|send_plain)\([^;{]*"[a-z_]+"' |
            sed 's/.*"\([a-z_]*\)"$/\1/')" \
        "$(table '| from the member' | cut -f 1)"
}

check_errors() {
    # The type of the application must be explained, and what is explained must be
    # something that somebody answers.
    reasons=$(table '| reason |' | cut -f 1)
    while IFS= read -r reason; do
        grep -q -x "$reason" <<<"$reasons" ||
            finding "errors: the documents do not have: $reason"
    done < <(flat "$(source_of quorate)" | sed 's/.*-type reason() :: \([^.]*\)\..*/\1/' |
        sed -E 's/\{([a-z_]+),[^}]*\}/\1/g' | tr '|' '\n' | tr -d ' ' | sort -u)
    answered=$(grep -h -o -E '"[a-z_]+"|\{error, \{?[a-z_]+[,}]' "${c_sources[@]}" "${erlang_sources[@]}" |
        sed -E 's/.* //' | tr -d '"{},' | sort -u)
    while IFS= read -r reason; do
        finding "errors: the sources do not have: $reason"
    done < <(comm -23 <(sort -u <<<"$reasons") <(echo "$answered"))
}

# The tables of docs/guides/server-api.md, which the module docs include. tables.sh writes those
# of the actions and the options.
check_servers() {
    local api=docs/guides/server-api.md server unknown
    server=$(source_of quorate_server)

    # The first word of each row below a heading.
    rows() {
        awk -v heading="$1" '/^#/ { on = $0 == heading } on' $api |
            sed -n -E 's/^\| `[{:]*([a-z_]+).*/\1/p'
    }

    # In Elixir `use` defines options/0.
    same "callbacks of servers" \
        "$(sed -n -E 's/^ *[-@]callback ([a-z_]+)\(.*/\1/p' "$server" \
            erl/elixir/quorate/{server,view,projection}.ex | grep -v -x options)" \
        "$(rows '## Callbacks')"

    # The errors that only servers have, and all that may have had an effect. The other rows are
    # errors of the cluster.
    unknown=$(sed -n -E 's/^outcome\(\{?([a-z][a-z_]*).*/\1/p' "$(source_of quorate_server_errors)")
    same "errors of servers" \
        "$(sed -n '/^-type reason()/,/\.$/p' "$server" | tr -d '\n' |
            sed -E 's/^[^:]*:://; s/,[^}]*\}//g; s/quorate:reason.*//' | grep -o -E '[a-z_]+'
            echo "$unknown"
            comm -12 <(rows '## Errors' | sort) <(table '| reason |' | cut -f 1 | sort))" \
        "$(rows '## Errors')"
}

check_limits() {
    # `NAME = 64 * 1024,`
    local -A constants
    while IFS= read -r line; do
        constants[${line%% = *}]=${line#* = }
    done < <(grep -h -o -E '\b[A-Z_]+_MAX(_MS)? = [0-9][0-9 *]*|\b[A-Z_]+_MS = [0-9]+' \
        c_src/*/*.h c_src/*/*/*.[ch] c_src/node/*/*/*.[ch])
    rows=0
    while IFS=$'\t' read -r what limit name; do
        rows=$((rows + 1))
        number=${limit%% *}
        number=${number//,/}
        case $limit in
        *KiB) number=$((number * 1024)) ;;
        *MiB) number=$((number * 1024 * 1024)) ;;
        esac
        value=${constants[$name]:-}
        if [ -z "$value" ]; then
            finding "limits: the sources do not have: $name"
        elif [ $((value)) != "$number" ]; then
            finding "limits: $what is $((value)) ($name), not $limit"
        fi
    done < <(table '| what | limit')
    [ "$rows" -gt 0 ] || finding "limits: found none in the documents"
}

check_folders() {
    # The folders that are there, and their ranks, as the drawing shows them.
    same "folders of c_src" \
        "$(sed -n 's,^\([a-z_/]\+\) \+\([0-9]\+\).*,\1 \2,p' c_src/layers.txt |
            while read -r folder rank; do
                ! compgen -G "c_src/$folder/*.c" >/dev/null || echo "$folder $rank"
            done)" \
        "$(awk '
            /^```/ { on = !on; next }
            on && /^(│ | ?)[0-9]/ {
                sub(/^│ /, "")
                rank = $1
                while (match($0, /[a-z]+\/([a-z_]+\/)*/)) {
                    print substr($0, RSTART, RLENGTH - 1), rank
                    $0 = substr($0, RSTART + RLENGTH)
                }
            }' $architecture)"

    same "systems in c_src/README.md" "$(table '| module by `rpc`' | cut -d , -f 1)" \
        "$(table '| system | entry' | cut -f 1 | tr -d '*')"

    same "folders of test" \
        "$(find test -mindepth 1 -maxdepth 1 -type d)" \
        "$(grep -h -o -E '`test/[a-z0-9]+/?`' test/README.md | tr -d '`' | sed 's,/$,,')"
}

check_proofs() {
    # What proves a promise: SUITE:case and name_test:test, which exist.
    proofs() {
        local name file
        while IFS=: read -r file name; do
            case $file in
            *_SUITE) file=$(find test/erl -name "$file.erl") ;;
            *) file=$(find test/unit -name "$file.c") ;;
            esac
            [ -f "$file" ] || continue
            if grep -q -E "^(static void )?$name\(" "$file" &&
                [ "$(grep -c -w "$name" "$file")" -ge 2 ]; then
                echo "$(basename "${file%.*}"):$name"
            fi
        done
    }

    promised=$(grep -o -E '`[a-zA-Z0-9_]+_(SUITE|test):[a-z0-9_]+`' -h "${pages[@]}" |
        tr -d '`')
    same proofs "$(proofs <<<"$promised")" "$promised"
}

check_paths() {
    # Code in the text that looks like a path below the top, c_src, or docs. Paths
    # of a data directory are not ours.
    while IFS=: read -r document path; do
        case $path in
        priv/* | *_build/* | */NODE | [A-Za-z]*/[0-9]) continue ;;
        quorate.limits/NAME) continue ;;                    # the id of a server
        bin/quorate | env.sh | releases/COOKIE) continue ;; # of a release
        esac
        # A pattern names something if it matches something.
        # shellcheck disable=SC2086
        if ! compgen -G "$path" >/dev/null && ! compgen -G "c_src/$path" >/dev/null &&
            ! compgen -G "${document%/*}/$path" >/dev/null; then
            finding "$document: there is no $path"
        fi
    done < <(grep -H -o -E '`[A-Za-z0-9_.*-]+(/[A-Za-z0-9_.*-]*)*`' "${pages[@]}" \
        README.md | tr -d '`' |
        grep -E ':(.*/|.*\.(c|h|erl|ex|md|sh|txt|src)$)' || true)

    # Modules of the application by their name alone.
    while IFS=: read -r document module; do
        [ -n "$(source_of "$module")" ] || finding "$document: there is no module $module"
    done < <(grep -o -E '`quorate_[a-z_]+`' $architecture erl/README.md | tr -d '`' |
        grep -v 'quorate_member$' || true)
}

check_links() {
    # What a link behind # names: a heading in small letters, with `-` for blanks.
    headings() {
        awk '/^```/ { on = !on; next }
            !on && sub(/^#+ /, "") {
                $0 = tolower($0)
                gsub(/[^a-z0-9_ -]/, "")
                gsub(/ /, "-")
                print
            }' "$1"
    }

    same "pages in docs/README.md" \
        "$(printf '%s\n' "${manual[@]#docs/}" |
            grep -v -x -e README.md -e operations.md -e architecture.md -e contributing.md)" \
        "$(grep -o -E '\]\([a-z][^)#]+\.md' docs/README.md | cut -c 3-)"

    same "pages beside the code that $architecture or test/README.md links to" \
        "$(printf '%s\n' "${beside_code[@]}" | grep -E '^(c_src|erl|test|packaging)/')" \
        "$(grep -o -P '\]\(\.\./\K(c_src|erl|test|packaging)/[^)#]+\.md' $architecture
            grep -o -P '\]\(\K[a-z][^):#]+\.md' test/README.md | sed 's,^,test/,')"

    local -A anchors
    while IFS=: read -r document link; do
        target=${link%%#*}
        target=${target:+${document%"${document##*/}"}$target}
        target=${target:-$document}
        if [ ! -e "$target" ]; then
            finding "$document: the link leads nowhere: ${link%%#*}"
        elif [[ $link = *#* ]]; then
            [ -n "${anchors[$target]:-}" ] || anchors[$target]=$'\n'$(headings "$target")$'\n'
            [[ ${anchors[$target]} = *$'\n'"${link#*#}"$'\n'* ]] ||
                finding "$document: there is no such heading: $link"
        fi
    done < <(grep -o -E '\]\([^)]+\)' README.md CHANGELOG.md CONTRIBUTING.md "${pages[@]}" |
        sed -E 's/:\]\((.*)\)$/:\1/' | grep -v -E ':(https?|mailto):' || true)

    # Comments and messages name pages too: below the top, c_src, or their own folder. The checks'
    # own tests name pages that don't exist, and test/compat those of earlier releases.
    while IFS=: read -r source page; do
        [ -e "$page" ] || [ -e "c_src/$page" ] || [ -e "${source%/*}/$page" ] ||
            finding "$source: there is no $page"
    done < <(grep -r -I -o -P --exclude='*.md' --exclude-dir={check,compat} \
        '\bdocs/[a-z/-]+\.md|(?<![\w$/.-])([a-z_]+/)+README\.md' \
        c_src erl test packaging deploy Makefile | sort -u)
}

# The text that a link of the index leads to: a page, or a section with its subsections.
linked_text() {
    local anchor=
    [[ $1 != *#* ]] || anchor=${1#*#}
    awk -v anchor="$anchor" '
        /^```/ { code = !code }
        !code && /^#+ / {
            if (length($1) <= level) exit
            name = tolower(substr($0, length($1) + 2))
            gsub(/[^a-z0-9_ -]/, "", name)
            gsub(/ /, "-", name)
            if (name == anchor) level = length($1)
        }
        level || anchor == ""' "docs/${1%%#*}"
}

# reading_path TITLE: a path of the index leads to the promises and the checklist. Counts its words.
reading_path() {
    local links link words
    links=$(awk -v title="### $1" '/^#/ { on = $0 == title } on' docs/README.md |
        grep -o -P '\]\(\K[^)]+' || true)
    for link in guarantees.md#the-promises start/production-checklist.md; do
        grep -q -x -F "$link" <<<"$links" || finding "the path \"$1\" lacks $link"
    done
    words=$(for link in $links; do linked_text "$link"; done | LC_ALL=C.UTF-8 wc -w)
    lengths+=", $words on the path ${1,}"
}

check_words() {
    reading_path "For servers"
    reading_path "For existing OTP code"
    reading_path "For an Erlang team"
}

# The README's size counts all lines of the product, without its tests. It is rounded, so it may be
# off by 3 %.
check_size() {
    # size WHAT ENDINGS FOLDER: WHAT follows the number in the README.
    size() {
        local stated lines
        stated=$(flat README.md | grep -o -P "[0-9,]+(?= $1)" | tr -d , || true)
        lines=$(files_in "$2" "$3" | xargs cat | wc -l)
        if [ -z "$stated" ]; then
            finding "size: README.md has no number before \"$1\""
        elif [ $((stated * 100)) -lt $((lines * 97)) ] || [ $((stated * 100)) -gt $((lines * 103)) ]; then
            finding "size: README.md says $stated $1, but $3 has $lines lines"
        fi
    }
    size "lines of C" "c h" c_src
    size "of Erlang and Elixir" "erl hrl ex" erl
}

all="tables settings events calls errors servers limits folders proofs paths links words size"
for part in ${PARTS:-$all}; do
    "check_$part"
done
conclude docs "$compared facts, $(cat "${manual[@]}" | LC_ALL=C.UTF-8 wc -w) words in docs/${lengths:-}"
