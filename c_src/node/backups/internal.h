/* SPDX-License-Identifier: Apache-2.0
 * Private to node/backups/. */
#ifndef QUORATE_NODE_BACKUPS_INTERNAL_H
#define QUORATE_NODE_BACKUPS_INTERNAL_H

#include "base/fields.h"
#include "command/backup_record.h"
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
    struct list export_pages;
    struct list import_pages;
    struct list watches; /* watch.c */
    struct list reports; /* reports.c */
    bool is_closed;
    struct list alarm_reads;   /* alarms.c */
    size_t alarms_reserved;    /* bytes of their states */
    uint64_t hand_back_ms;     /* next request to the workers */
    enum backups_phase logged; /* the phase in the last log line */
};

extern const struct handler backups_listing_handlers[];
extern const struct handler backups_export_handlers[];
extern const struct handler backups_import_handlers[];
extern const struct handler backups_export_page_handlers[];
extern const struct handler backups_import_page_handlers[];
extern const struct handler backups_table_handlers[];
extern const struct handler backups_verify_handlers[];
extern const struct handler backups_watch_handlers[];

/* alarms.c */
void alarm_reads_turn(struct node *node);
void alarm_reads_close(struct node *node);

/* Returns whether unread alarms are to be read now. */
bool alarms_are_wanted(const struct node *node);

/* Proposes the alarm that a sandbox's stored value has. */
void alarms_set(struct node *node, const struct backup_record *record,
                struct bytes value);

/* export.c */
void exports_open(struct node *node);
void exports_close(struct node *node);
void exports_start_waiting(struct node *node);
void exports_note_size(struct node *node, size_t size);

/* Keeps the value of a read, if it has one, in a blob that the caller releases.
 * ERR_NOMEM. */
[[nodiscard]] int exports_keep_value(struct node *node,
                                     const struct state_completion *done,
                                     struct blob **ret_blob,
                                     struct bytes *ret_value);

/* export_page.c */
void export_pages_turn(struct node *node);
void export_pages_event(struct node *node, const struct command_event *event);
void export_pages_spoil(struct node *node);
void export_pages_close(struct node *node);

/* listing.c: gives a call without a `birth` that of the sandbox which a list
 * would have under its id, if there is one. */
void listing_find_birth(const struct registry *registry,
                        struct api_request *api);

/* verify.c: returns whether the stamps of all evicted sandboxes have this sum.
 */
bool verify_has_digest(const struct evicted *evicted, uint64_t digest);

/* import.c */
/* Decodes a record, and checks its terms. A brief one needs no specification.
 */
bool import_decode(struct node *node, struct bytes bytes, bool is_brief,
                   struct backup_record *record);
void import_choose_replicas(const struct node *node,
                            const struct api_request *api,
                            const struct backup_record *record,
                            struct command *command);

/* Makes `write` the one write of a restored state, under the key of its sandbox
 * or copy. False: that is gone, or has another creation epoch. */
bool import_address_write(const struct node *node, struct bytes key,
                          uint64_t created_epoch, struct state_request *write);

/* Tells the log of a written state, so that its loss is noticed. Call it before
 * IMPORTED. */
void import_note_saved(struct node *node, const struct backup_record *record);

/* import_page.c */
void import_pages_turn(struct node *node);
void import_pages_close(struct node *node);

#endif
