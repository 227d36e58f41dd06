#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# No C file has more than 800 lines. Above 500 there is a warning, except for unit
# tests, which are mostly tables of cases. (clang-tidy checks functions.) The table of
# health checks has no limit, because it is text, in the order of their severity.
. "$(dirname "$0")/common.sh"

count=0
while IFS= read -r file; do
    count=$((count + 1))
    lines=$(wc -l <"$file")
    if [ "$lines" -gt 800 ] && [[ $file != */check_table.h ]]; then
        finding "$file: $lines lines, 800 allowed; split it by concept"
    elif [ "$lines" -gt 500 ] && [[ $file != test/unit/* ]]; then
        echo "warning: $file has $lines lines; does it still have one job?"
    fi
done < <(files_in "c h" c_src test)

conclude length "$count files"
