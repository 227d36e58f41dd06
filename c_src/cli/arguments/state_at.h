/* SPDX-License-Identifier: Apache-2.0
 * The word by which `quorate state` names a version of a state. */
#ifndef QUORATE_CLI_ARGUMENTS_STATE_AT_H
#define QUORATE_CLI_ARGUMENTS_STATE_AT_H

#include "base/buf.h"

#include <stdint.h>

/* Appends the argument At (api/stored.h) for `latest`, `previous`, EPOCH.SEQ, a
 * time (settings/timestamp.h), or an age such as `10m`. ERR_BADARG, with a
 * sentence in `error`. */
[[nodiscard]] int state_at_put(struct buf *out, struct bytes word,
                               uint64_t now_ms, struct buf *error);

/* EPOCH.SEQ for the raw term {Epoch, Seq}; empty for any other term. */
struct version_text {
    char text[48];
};
struct version_text state_version_text(struct bytes version);

#endif
