/* SPDX-License-Identifier: Apache-2.0
 * Lists and deletes the subdirectories `before-...` of a data directory, which
 * a rejoin (rejoin.h) or a recovery leaves. The functions use only the disk, so
 * any thread may call them. node/states/set_aside.c decides what to delete. */
#ifndef QUORATE_NODE_MEMBERSHIP_ASIDE_FILES_H
#define QUORATE_NODE_MEMBERSHIP_ASIDE_FILES_H

#include "cluster/health_message.h"

#include <stdint.h>

/* Marks in a data directory, which are set aside with its other files. */
#define ASIDE_REDUNDANT_FILE "state.redundant" /* no vote and no replica */
#define ASIDE_SUCCEEDED_FILE "state.succeeded" /* no state, and a successor */
#define ASIDE_DROPPED_FILE   "dropped"         /* the member was removed */

enum { ASIDE_MARKED_MAX = 16 };

/* A subdirectory with a mark, and the identity that its member had. */
struct aside_folder {
    uint64_t instance; /* in the name of the subdirectory */
    uint64_t id;
    uint64_t cluster;
    uint64_t index; /* of its directory of members */
    bool was_alone; /* in its cluster */
    bool is_redundant;
    bool is_dropped;
    bool is_succeeded;
};

struct aside_files {
    /* Paths and sizes of all subdirectories that have data; "": none. */
    char text[HEALTH_DETAIL_SIZE_MAX + 1];
    uint32_t count;
    struct aside_folder marked[ASIDE_MARKED_MAX];
};

void aside_files_list(const char *dir, struct aside_files *ret_files);

/* Can be repeated after an interruption. The next list shows what is left. */
void aside_files_delete(const char *dir, uint64_t instance);

#endif
