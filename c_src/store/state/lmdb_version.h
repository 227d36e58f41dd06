/* SPDX-License-Identifier: Apache-2.0
 * The version of LMDB that runs, and the format of its files. As a shared
 * library it may differ from the version that the program was compiled with. */
#ifndef QUORATE_STORE_STATE_LMDB_VERSION_H
#define QUORATE_STORE_STATE_LMDB_VERSION_H

#include "base/buf.h"

enum { LMDB_VERSION_SIZE_MAX = 16 };

/* Returns the version in the form of MDB_VERINT(). */
int lmdb_version(void);

/* Writes it as text, such as "0.9.31". */
void lmdb_version_text(char ret_text[LMDB_VERSION_SIZE_MAX]);

/* Returns whether the file was written by a series of LMDB, 0.9 or 1.0, that
 * the running one can't read. LMDB itself takes such a file for a damaged one.
 * The cause and the remedy are then appended to `error`, which may be NULL. */
bool lmdb_has_other_format(const char *path, struct buf *error);

#endif
