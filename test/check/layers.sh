#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Which Erlang module calls which, against erl/layers.txt; also the owners of the fields of a
# server, and the stand-ins of isolation. Only changed modules are compiled.
here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"

exec escript "$here/layers.escript" _build/check/layers
