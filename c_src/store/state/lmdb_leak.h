/* SPDX-License-Identifier: Apache-2.0
 * LMDB 0.9.24, which Debian 12 and Ubuntu 22.04 have, never frees a
 * transaction's list of spilled pages, of 1 MiB. The workaround reaches into a
 * private struct of LMDB, so it is compiled only with that version's header. */
#ifndef QUORATE_STORE_STATE_LMDB_LEAK_H
#define QUORATE_STORE_STATE_LMDB_LEAK_H

struct MDB_txn;

/* Returns the name of the workaround, or NULL if the program doesn't have it.
 * packaging/dist.sh checks that this text is not in a published program. */
const char *lmdb_leak_workaround(void);

/* Frees the list, just before the commit or the abort. With other versions of
 * LMDB it does nothing. */
void lmdb_leak_free(struct MDB_txn *txn);

#endif
