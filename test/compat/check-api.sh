#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# check-api.sh [--base-port N] PRODUCT_DIR: whether programs written against the surface in
# surface/exports.txt, functions.txt and answers.txt find it in PRODUCT_DIR.
set -eu
# shellcheck source-path=SCRIPTDIR source=lib/common.sh
. "$(dirname "$0")/lib/common.sh"
begin "$@"
drive compat_api compat_shape compat_exports compat_moves compat_features compat_functions \
    compat_cart compat_server compat_shop compat_telemetry telemetry compat_outbox compat_work \
    compat_counter compat_jobs compat_workflow compat_order compat_tree compat_trees compat_room \
    compat_durable compat_lock_calls
