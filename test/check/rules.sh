#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The alert rules for Prometheus: they are sound, and each has a test that makes it
# fire, and not fire.
. "$(dirname "$0")/common.sh"

rules=deploy/prometheus/quorate.rules.yml
tests=deploy/prometheus/quorate.rules.test.yml
tools=$(test/lib/prometheus.sh)

if ! "$tools/promtool" check rules "$rules"; then
    finding "$rules: promtool finds faults"
elif ! "$tools/promtool" test rules "$tests"; then
    finding "$tests: an alert fires when it should not, or does not when it should"
fi
alerts=$(sed -n 's/^ *- alert: //p' "$rules")
for alert in $alerts; do
    grep -q -x "  - name: $alert" "$tests" || finding "$tests: there is no test of $alert"
done
while IFS='#' read -r page anchor; do
    grep -q "id=\"$anchor\"" "$page" || finding "$rules: $page has no anchor $anchor"
done < <(sed -n 's/^ *runbook: \(.*#.*\)/\1/p' "$rules")

conclude rules "$(wc -w <<<"$alerts") alerts"
