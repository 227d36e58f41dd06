/* SPDX-License-Identifier: Apache-2.0
 * The table of registry/releases.h as bytes, for snapshots and backups. */
#ifndef QUORATE_COMMAND_RELEASES_RECORD_H
#define QUORATE_COMMAND_RELEASES_RECORD_H

#include "base/buf.h"
#include "registry/releases.h"

/* Appends at most RELEASE_TABLE_SIZE_MAX bytes; nothing for NULL. */
void releases_encode(struct buf *out, const struct releases *releases);

/* Returns a new table, for mem_free(). ERR_MALFORMED, ERR_NOMEM. */
[[nodiscard]] int releases_decode(struct bytes bytes,
                                  struct releases **ret_releases);

/* Appends a release as a part of an offer. */
void release_encode(struct buf *out, const char *app,
                    const struct release *release);

#endif
