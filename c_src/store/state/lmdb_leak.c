/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/lmdb_leak.h"

#include "store/state/lmdb_version.h"

#include <lmdb.h>
#include <stdlib.h>

#if MDB_VERSION_MAJOR == 0 && MDB_VERSION_MINOR == 9 && MDB_VERSION_PATCH == 24

/* The beginning of MDB_txn. */
struct leaking_txn {
    void *relatives[2];
    size_t next_page;
    size_t id;
    MDB_env *env;
    void *page_lists[2];
    int loose_count;
    size_t *spilled; /* from malloc(), after a word for its capacity */
};

const char *lmdb_leak_workaround(void)
{
    return "workaround for ITS#9155";
}

/* Without the list, LMDB takes spilled pages for those of an earlier commit: it
 * copies a page that it changes, and frees the old page. */
void lmdb_leak_free(struct MDB_txn *txn)
{
    struct leaking_txn *inside = (struct leaking_txn *)txn;

    if (lmdb_version() == MDB_VERSION_FULL && inside->id == mdb_txn_id(txn) &&
        inside->env == mdb_txn_env(txn) && inside->spilled != NULL) {
        free(inside->spilled - 1); /* allowed: it is LMDB's */
        inside->spilled = NULL;
    }
}

#else

const char *lmdb_leak_workaround(void)
{
    return NULL;
}

void lmdb_leak_free(struct MDB_txn *txn)
{
    (void)txn;
}

#endif
