/* SPDX-License-Identifier: Apache-2.0
 * Private to node/journal/. */
#ifndef QUORATE_NODE_JOURNAL_INTERNAL_H
#define QUORATE_NODE_JOURNAL_INTERNAL_H

#include "io/sys.h"
#include "journal/record.h"
#include "node/journal/recorder.h"

struct recorder {
    struct journal *journal; /* NULL: no journal */
    struct sys_lock lock;    /* on the journal's own directory */
    bool is_locked;
    uint8_t run[JOURNAL_RUN_SIZE];
    uint64_t cluster;      /* that its records name */
    uint64_t dropped_told; /* lost records that were logged */
    bool is_failing;       /* the failure was logged */
};

#endif
