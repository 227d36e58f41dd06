/* SPDX-License-Identifier: Apache-2.0
 * Encodes and decodes sessions as records of a snapshot (snapshot_record.h). */
#ifndef QUORATE_COMMAND_SESSIONS_RECORD_H
#define QUORATE_COMMAND_SESSIONS_RECORD_H

#include "base/fields.h"
#include "command/sessions.h"

/* The position in the sessions that are being written. All 0 at the start. */
struct sessions_place {
    uint32_t session;
    uint32_t position; /* in its window */
    bool is_begun;     /* the session's own record was written */
};

/* Appends the kind and the fields of the next record. False: all records were
 * written. */
[[nodiscard]] bool sessions_put_record(const struct sessions *sessions,
                                       struct sessions_place *place,
                                       struct buf *record);

/* Decode the fields of a SNAPSHOT_SESSION, or of a SNAPSHOT_OUTCOMES for the
 * last session. The fields are checked: after success sessions_check() holds,
 * and no epoch is above `epoch_max`. ERR_MALFORMED, ERR_NOMEM. */
[[nodiscard]] int sessions_take_session(struct sessions *sessions,
                                        struct fields *fields,
                                        uint64_t epoch_max);
[[nodiscard]] int sessions_take_outcomes(struct sessions *sessions,
                                         struct fields *fields);

#endif
