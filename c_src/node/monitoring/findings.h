/* SPDX-License-Identifier: Apache-2.0
 * The findings of one run of all checks. A finding that the previous run had
 * for the same node keeps its start time. */
#ifndef QUORATE_NODE_MONITORING_FINDINGS_H
#define QUORATE_NODE_MONITORING_FINDINGS_H

#include "base/attr.h"
#include "base/bytes.h"
#include "cluster/health_message.h"

#include <stddef.h>
#include <stdint.h>

enum {
    FINDINGS_MAX = 96,
    FINDINGS_NOTES_MAX = 32,    /* in addition, so notes displace no finding */
    FINDINGS_OF_CHECK_MAX = 12, /* so that no check uses up the list */
    FINDINGS_NODE_SIZE_MAX = 255,
    FINDINGS_WINDOW_MS = 60000, /* the default of `health_window_ms` */
};

struct node;
struct findings;

enum check_scope { CHECK_CLUSTER, CHECK_MEMBER, CHECK_BOTH };
enum check_severity { CHECK_WARNING, CHECK_CRITICAL, CHECK_NOTE };

/* A row of check_table.h. */
struct check {
    const char *name;
    enum check_scope scope;
    enum check_severity severity;
    uint32_t patience_ms; /* minimum duration before it is reported */
    const char *meaning;
    const char *action;
    const char *advice;
    /* Runs the check. Calls findings_add() for each problem. */
    void (*look)(const struct node *node, struct findings *findings);
};

struct finding {
    const struct check *check;
    bool is_note;
    uint64_t first_ms; /* time of the first run with it */
    size_t about_size;
    uint8_t
        about[FINDINGS_NODE_SIZE_MAX]; /* affected node; empty: the cluster */
    char detail[HEALTH_DETAIL_SIZE_MAX + 1];
};

struct findings {
    uint64_t now_ms;
    uint32_t window_ms;            /* scales the long patiences */
    const struct check *check;     /* the current check */
    const struct findings *before; /* the previous run; NULL: none */
    size_t of_check;
    bool is_noting; /* the current check adds notes */
    size_t count;   /* with the notes */
    size_t note_count;
    uint64_t left_out; /* findings that did not fit, without notes */
    struct finding list[FINDINGS_MAX + FINDINGS_NOTES_MAX];
};

/* Begins a new run. `before` is borrowed until its end. */
void findings_begin(struct findings *findings, const struct findings *before,
                    uint64_t now_ms);

/* Sets the check that findings_add() adds findings for. */
void findings_of(struct findings *findings, const struct check *check);

/* Makes the current check add notes, whatever the severity of its row. */
void findings_as_notes(struct findings *findings);

/* Adds a finding. `format` gives its details, or is "". */
void findings_add(struct findings *findings, struct bytes about,
                  const char *format, ...) PRINTF_LIKE(3, 4);

/* Returns whether a finding has lasted long enough to be reported. */
bool finding_is_told(const struct findings *findings,
                     const struct finding *finding);

#endif
