/* SPDX-License-Identifier: Apache-2.0
 * Private to node/backups/. */
#ifndef QUORATE_NODE_BACKUPS_INTERNAL_H
#define QUORATE_NODE_BACKUPS_INTERNAL_H

#include "base/fields.h"
#include "node/backups/backups.h"
#include "node/calls/requests.h"
#include "node/states/states.h"

struct backups_part {
    struct map exports;  /* of struct state_export, by request number */
    struct list waiting; /* exports that wait for memory, the oldest first */
    size_t reserved;     /* bytes of the values being read or held */
    size_t recent_size;  /* the largest of the recent values */
    uint64_t exported;   /* states, since the start */
    uint64_t imported;
    struct list alarm_reads;   /* alarms.c */
    size_t alarms_reserved;    /* bytes of their states */
    uint64_t hand_back_ms;     /* next request to the workers */
    enum backups_phase logged; /* the phase in the last log line */
};

extern const struct handler backups_listing_handlers[];
extern const struct handler backups_export_handlers[];
extern const struct handler backups_import_handlers[];
extern const struct handler backups_table_handlers[];

/* alarms.c */
void alarm_reads_close(struct node *node);

/* export.c */
void exports_open(struct node *node);
void exports_close(struct node *node);
void exports_start_waiting(struct node *node);

#endif
