#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# check-api.sh [--base-port N] PRODUCT_DIR: whether programs written against the surface in
# surface/exports.txt and surface/answers.txt find it in PRODUCT_DIR.
set -eu
# shellcheck source-path=SCRIPTDIR source=lib/common.sh
. "$(dirname "$0")/lib/common.sh"
begin "$@"
drive compat_api compat_shape compat_exports compat_moves
