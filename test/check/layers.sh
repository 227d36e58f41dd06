#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Which Erlang module calls which, against erl/layers.txt. Only changed modules are compiled.
here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"

exec escript "$here/layers.escript" _build/check/layers
