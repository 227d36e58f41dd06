#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Prints the code blocks of a page that have this language and name. The name is in a comment above
# the block, since ExDoc accepts only one word after a fence: <!-- example: NAME -->
#   example.sh PAGE "LANGUAGE [NAME]"
exec awk -v wanted="$2" '
    /^```/ { on = substr($0, 4) name == wanted; name = ""; next }
    /^<!-- example: .* -->$/ { name = substr($0, 14, length($0) - 17) }
    on' "$1"
