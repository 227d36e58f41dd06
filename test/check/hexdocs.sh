#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Whether ExDoc would render the manual and the API docs whole; see hexdocs.exs.
here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"

LC_ALL=C.UTF-8 exec elixir "$here/hexdocs.exs"
