#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# No Erlang comprehension in place of `case`, no `case` that mixes booleans with data, and no old
# `catch Expr`.
here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"

mapfile -t files < <(files_in erl erl)
exec escript "$here/idioms.escript" "${files[@]}"
