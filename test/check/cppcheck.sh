#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# cppcheck over all of c_src. A false alarm is silenced in place, with
# `cppcheck-suppress` and the reason. Uninitialized variables are left to clang's analyzer (tidy.sh),
# since cppcheck doesn't follow the pointers in the patterns of etf/match.h. The structs of
# read_ahead.c and lmdb_*.c describe LMDB's data, so they have members that nothing reads.
. "$(dirname "$0")/common.sh"

cache=_build/cppcheck
mkdir -p "$cache"
if ! cppcheck --quiet --std=c11 -j "$(nproc)" --cppcheck-build-dir="$cache" \
    --enable=warning,style,performance,portability --inline-suppr \
    --error-exitcode=1 --suppress=missingIncludeSystem \
    --suppress=unmatchedSuppression --suppress=variableScope --suppress=normalCheckLevelMaxBranches \
    --suppress=uninitvar --suppress=ctuuninitvar --suppress=legacyUninitvar \
    --suppress=unusedStructMember:c_src/store/state/read_ahead.c \
    --suppress='unusedStructMember:c_src/store/state/lmdb_*.c' \
    -D_GNU_SOURCE -I c_src c_src; then
    finding "cppcheck has something to say"
fi

conclude cppcheck "$(files_in "c" c_src | wc -l) files"
