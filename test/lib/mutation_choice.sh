# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Which mutations run; read this at the top of the repository. With MUTATIONS=changed, a mutation
# is left out if it, its file and its test are the same as in the last release, which found it.
case ${MUTATIONS:=all} in
all | changed) ;;
*) echo "MUTATIONS must be all or changed, not '$MUTATIONS'" >&2 && exit 64 ;;
esac
if [ "${DRY:-}" = 1 ]; then MUTATIONS=all; fi

if [ "$MUTATIONS" = changed ]; then
    last_release=$(test/compat/commit --list | tail -n 1)
    last_commit=$(test/compat/commit "$last_release")
    changed_files=$(git diff --name-only "$last_commit" && git ls-files --others --exclude-standard)
    # The lines of context have the name of a mutation whose later lines have changed.
    changed_mutations=$(git diff -U4 "$last_commit" -- 'test/*mutations.sh')
fi

# is_chosen NAME PATTERN...: the patterns match the beginning of the paths that it depends on.
is_chosen() {
    local IFS='|'
    if [ "$MUTATIONS" = changed ] && ! grep -q -E "^(${*:2})" <<<"$changed_files" &&
        ! grep -q -w -F -e "$1" <<<"$changed_mutations"; then
        echo "mutation $1: left out, unchanged since $last_release"
        return 1
    fi
}
