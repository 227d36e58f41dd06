/* SPDX-License-Identifier: Apache-2.0
 * There are many outcomes, so they are short: a number is stored as the
 * distance to the newest one, and a result as a code of its own, since the
 * codes of base/err.h change between versions. */
#include "command/sessions_record.h"

#include "base/ensure.h"
#include "base/err.h"
#include "command/apply.h"
#include "command/snapshot_record.h"

enum { OUTCOME_SIZE = 2 + 8 + 8 + 1, OUTCOMES_A_RECORD = 2048 };

static_assert(1 + OUTCOMES_A_RECORD * OUTCOME_SIZE <= SNAPSHOT_RECORD_SIZE_MAX,
              "a record has room for its outcomes");
static_assert(SESSION_WINDOW - 1 <= UINT16_MAX, "a distance fits");

/* The results of commands. New ones are added at the end. */
static const int codes[] = {
    0,
    ERR_EXISTS,
    ERR_NOT_FOUND,
    ERR_STALE_EPOCH,
    ERR_CLOSED,
    ERR_LIMIT,
    ERR_BUSY,
    ERR_NO_CAPACITY,
    ERR_BADARG,
    /* Since version 2. */
    ERR_UNSUPPORTED,
    ERR_IN_USE,
    ERR_STALE_VERSION,
    /* Since version 5. */
    ERR_NO_SPACE,
};

enum { CODE_COUNT = sizeof(codes) / sizeof(codes[0]) };

static uint8_t code_of(int rv)
{
    /* Version 4 has this result, but its members read no code for it. A
     * repeated command still fails, and changes nothing. */
    int stored = rv == ERR_REFUSED ? ERR_UNSUPPORTED : rv;

    for (size_t i = 0; i < CODE_COUNT; i++) {
        if (codes[i] == stored) {
            return (uint8_t)i;
        }
    }
    ensure_unreachable();
}

static const struct field session_fields[] = {
    FIELD_U64_IN(session, member, 1, UINT64_MAX),
    FIELD_U64_IN(session, index, 1, UINT64_MAX),
    FIELD_U64_IN(session, nonce, 1, UINT64_MAX),
    FIELD_U64(session, used_index),
    FIELD_U64(session, newest),
    {0},
};

/* Encodes outcomes from `position` on, and returns the next position. Skips
 * outcomes below the window, whose slots are still in use. */
static uint32_t put_outcomes(const struct session *session, uint32_t position,
                             struct buf *record)
{
    uint32_t count = 0;

    buf_put_u8(record, SNAPSHOT_OUTCOMES);
    for (; position < session->capacity && count < OUTCOMES_A_RECORD;
         position++) {
        const struct session_outcome *outcome = &session->window[position];

        if (outcome->number != 0 &&
            session->newest - outcome->number < SESSION_WINDOW) {
            buf_put_u16(record, (uint16_t)(session->newest - outcome->number));
            buf_put_u64(record, outcome->index);
            buf_put_u64(record, outcome->epoch);
            buf_put_u8(record, code_of(outcome->rv));
            count++;
        }
    }
    return position;
}

bool sessions_put_record(const struct sessions *sessions,
                         struct sessions_place *place, struct buf *record)
{
    const struct session *session;

    while (place->session < sessions->count) {
        session = &sessions->items[place->session];
        if (!place->is_begun) {
            buf_put_u8(record, SNAPSHOT_SESSION);
            fields_put(record, session_fields, session);
            place->is_begun = true;
            return true;
        }
        if (place->position < session->capacity) {
            place->position = put_outcomes(session, place->position, record);
            return true;
        }
        *place = (struct sessions_place){.session = place->session + 1};
    }
    return false;
}

int sessions_take_session(struct sessions *sessions, struct fields *fields,
                          uint64_t epoch_max)
{
    struct session session = {0};
    int rv = 0;

    fields_take(fields, session_fields, &session);
    if (!fields_end(fields) || session.used_index < session.index ||
        session.used_index > epoch_max || sessions->count == SESSIONS_MAX ||
        sessions_of(sessions, session.member) != NULL ||
        (sessions->count > 0 &&
         sessions->items[sessions->count - 1].index > session.index)) {
        return ERR_MALFORMED;
    }
    if (session.newest > 0) {
        rv = session_reserve(&session, session.newest);
    }
    if (rv == 0) {
        sessions->items[sessions->count] = session;
        sessions->count++;
    }
    return rv;
}

static int take_outcome(struct session *session, struct fields *fields)
{
    struct session_outcome outcome;
    const struct session_outcome *other;
    uint16_t behind = take_u16(fields);
    uint8_t code;

    outcome.index = take_u64(fields);
    outcome.epoch = take_u64(fields);
    code = take_u8(fields);
    if (fields->rv != 0 || behind >= SESSION_WINDOW ||
        behind >= session->newest || code >= CODE_COUNT ||
        outcome.index < session->index || outcome.index > session->used_index) {
        return ERR_MALFORMED;
    }
    outcome.number = session->newest - behind;
    outcome.rv = codes[code];
    if (session_look(session, outcome.number, &other) != ERR_NOT_FOUND) {
        return ERR_MALFORMED;
    }
    if (!COMMAND_IS_MUTATED(DEDUP_LOST)) {
        session->window[outcome.number % session->capacity] = outcome;
    }
    return 0;
}

int sessions_take_outcomes(struct sessions *sessions, struct fields *fields)
{
    int rv = 0;

    if (sessions->count == 0) {
        return ERR_MALFORMED;
    }
    while (rv == 0 && fields_more(fields)) {
        rv = take_outcome(&sessions->items[sessions->count - 1], fields);
    }
    return rv;
}
