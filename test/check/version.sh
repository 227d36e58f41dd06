#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The changelog begins with this version and its cluster version, and a new cluster version has a
# new minor version: its number tells an operator that there is no way back after the upgrade.
# Each released version is guarded: its cluster version is closed, and it has fixtures.
. "$(dirname "$0")/common.sh"

version=$(sed -n 's/.*{vsn, "\([^"]*\)"}.*/\1/p' erl/quorate.app.src)
cluster=$(sed -n 's/.*COMMAND_VERSION_MAX = COMMAND_VERSION_\([0-9]*\).*/\1/p' \
    c_src/command/command.h)
heading="## $version (cluster version $cluster)"
first=$(grep -m 1 '^## ' CHANGELOG.md)
if [ "${first%, unreleased}" != "$heading" ]; then
    finding "CHANGELOG.md: the first entry must be \"$heading\""
fi

# With those of the released changelogs, so that rewriting a heading doesn't satisfy this check.
headings() {
    local tag
    cat CHANGELOG.md
    for tag in $(git tag --list 'v[0-9]*' 2>/dev/null); do
        git show "$tag:CHANGELOG.md"
    done
}

declare -A known
while read -r minor cluster; do
    if [ "${known[$minor]:=$cluster}" != "$cluster" ]; then
        finding "CHANGELOG.md: version $minor has the cluster versions $cluster and" \
            "${known[$minor]}; raise the minor version in erl/quorate.app.src"
    fi
done < <(headings | sed -n -E 's/^## ([0-9]+\.[0-9]+)[^ ]* \(cluster version ([0-9]+)\).*/\1 \2/p')

closed=$(cut -d' ' -f1 test/check/commands_released.txt | sort -n | tail -n 1)
while IFS= read -r released; do
    if [[ ! $released =~ ^##\ ([^ ]+)\ \(cluster\ version\ ([0-9]+)\)$ ]]; then
        finding "CHANGELOG.md: \"$released\" must be \"## VERSION (cluster version N)\";" \
            "only the first entry may end with \", unreleased\""
        continue
    fi
    name=${BASH_REMATCH[1]} cluster=${BASH_REMATCH[2]}
    if [ "$cluster" -gt "$closed" ]; then
        finding "CHANGELOG.md: $name is released, but cluster version $cluster is open; run" \
            "test/check/commands.sh print >test/check/commands_released.txt"
    fi
    folder=$(awk -v cluster="$cluster" '$1 == cluster { print $2; exit }' test/compat/releases.txt)
    if ! compgen -G "test/compat/fixtures/$folder/*.tgz" >/dev/null; then
        finding "CHANGELOG.md: $name is released, but cluster version $cluster has no fixtures;" \
            "run test/compat/make-fixtures.sh, and add their folder to test/compat/releases.txt"
    fi
done < <(grep '^## ' CHANGELOG.md | sed '1{/, unreleased$/d}')

conclude version "version $version"
