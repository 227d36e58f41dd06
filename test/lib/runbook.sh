#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Prints the commands that the manual has for alerts, each one once.
#   runbook.sh PAGE program    those of quorate that ask a member
#   runbook.sh PAGE host       all others
# A section without a command is an error.
set -euo pipefail

awk -v which="$2" '
    /^## / {
        if (alert != "" && !has[alert]) missing = missing " " alert
        alert = $2
        alerts++
    }
    alert != "" && /^    [a-z]/ {
        has[alert] = 1
        sub(/^ +/, "")
        if (seen[$0]++) next
        is_host = !/^quorate / || /\/etc\//
        if (is_host == (which == "host")) print
    }
    END {
        if (!has[alert]) missing = missing " " alert
        if (missing != "" || alerts < 1) {
            print "no command for:" missing >"/dev/stderr"
            exit 1
        }
    }' "$1"
