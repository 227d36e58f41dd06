/* SPDX-License-Identifier: Apache-2.0
 * Reads a date and a time, as Quorate and other programs print them. */
#ifndef QUORATE_SETTINGS_TIMESTAMP_H
#define QUORATE_SETTINGS_TIMESTAMP_H

#include "base/attr.h"
#include "base/bytes.h"

/* Converts ISO 8601, with or without its separators, to Unix time. A blank may
 * replace the T, and precede the zone: Z, UTC, GMT or an offset. A time without
 * a zone is refused, since it could be local time or UTC. */
bool timestamp_read(struct bytes text, uint64_t *ret_ms) MUST_USE;

#endif
