#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# What the documents have of the sources' tables. Between the lines
#     <!-- NAME: written by `make docs` -->
#     <!-- end of NAME -->
# of a document stands what the command of NAME prints.
#   tables.sh          says which are out of date
#   tables.sh write    brings them up to date
. "$(dirname "$0")/common.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The commands that print the tables, by the names in the marks.
declare -A prints=(
    [settings]="$work/tables settings"
    [commands]="$work/tables commands"
    [options]="$work/tables options"
    [metrics]="test/check/metrics.sh"
    [checks]="$work/tables checks"
)

# Rows that headers of c_src have need no more of the program than these.
"${CC:-cc}" -std=c23 -D_GNU_SOURCE -Ic_src -o "$work/tables" test/check/tables.c

# The sources link to a page by its file name alone; the tables are in docs/reference.
links=$(files_in md docs | sed -E 's,^docs/((.*/)?([^/]+))$,s|](\3|](../\1|g,')

for name in "${!prints[@]}"; do
    # The words of the command are meant to be split.
    # shellcheck disable=SC2086
    ${prints[$name]} | sed "$links" >"$work/$name.md"
done

# The page says once how to name the member.
sed -i -E 's/ +-t q1@10\.0\.0\.1( |$)/\1/' "$work/commands.md"

# The tables of docs/guides/server-api.md come from the rows of two Erlang modules.
escript test/check/server_tables.escript "$work"
for file in "$work"/server_*.md; do
    prints[$(basename "$file" .md)]=test/check/server_tables.escript
done

declare -A seen=()
for document in README.md $(grep -r -l "^<!-- " docs); do
    while IFS= read -r name; do
        if [ -z "${prints[$name]:-}" ]; then
            finding "$document: no command prints the table $name"
        fi
        seen[$name]=1
    done < <(sed -n -E 's/^<!-- ([a-z_]+): written by `make docs` -->$/\1/p' "$document")
    awk -v work="$work" '
        $0 == "<!-- end of " name " -->" { name = "" }
        name == "" { print }
        name == "" && /^<!-- [a-z_]+: written by `make docs` -->$/ {
            name = substr($2, 1, length($2) - 1)
            file = work "/" name ".md"
            while ((getline line <file) > 0) print line
            close(file)
        }
        END { exit name != "" }' "$document" >"$work/document" || {
        finding "$document: a table has no end"
        continue
    }
    if cmp -s "$work/document" "$document"; then
        continue
    elif [ "${1:-}" = write ] && [ "${findings:-0}" = 0 ]; then
        cat "$work/document" >"$document"
        echo "$document: written"
    else
        finding "$document: out of date; \`make docs\` writes:" \
            "$(diff "$document" "$work/document" | grep '^[<>]' | sort -r -s -k 1,1 | sed 1q)"
    fi
done
for name in "${!prints[@]}"; do
    [ -n "${seen[$name]:-}" ] || finding "$name: no document has this table"
done

conclude tables "${#prints[@]} tables"
