/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/export.h"

#include "base/ensure.h"
#include "dist/frame.h"
#include "etf/match.h"

/* Reads at a time. More would gain little, and delay the calls of users. */
enum { WINDOW = 16 };

/* --- Pages ---------------------------------------------------------------- */

/* Handles the valid records of a page. */
typedef int page_cb(struct member_session *session, struct bytes page,
                    void *arg);

/* Reads the record at `*offset`, and moves past it. */
static bool take_record(struct bytes page, size_t *offset,
                        struct listed_record *ret_listed)
{
    struct cursor cursor;

    if (*offset >= page.size) {
        return false;
    }
    cursor = cursor_of(bytes_of(page.data + *offset, page.size - *offset));
    if (cursor_block(&cursor, &ret_listed->bytes) != 0 ||
        backup_record_decode(ret_listed->bytes, &ret_listed->record) != 0) {
        return false;
    }
    *offset = page.size - cursor_left(&cursor);
    return true;
}

/* Replaces the page by the one after `last`, which may point into it. */
static int ask_page(struct member_session *session, enum backup_kind kind,
                    struct listed_record *last, struct buf *page)
{
    struct term_map *call = session_begin_backup(
        session, kind == BACKUP_COPY ? "list_copies" : "list_sandboxes", 1);
    struct session_answer answer;
    struct bytes records = {0};
    size_t offset = 0;
    int rv;

    if (kind == BACKUP_COPY) {
        pair_u64(call, "copy", last->record.created_epoch);
    } else {
        pair_binary(call, "after", last->record.id);
    }
    rv = session_call(session, &answer);
    if (rv != 0) {
        return rv;
    }
    if (TERM_MATCH_TUPLE(answer.term, IS_ATOM("ok"), AS_BINARY(&records)) !=
        0) {
        return session_unexpected(session, &answer);
    }
    buf_clear(page);
    buf_put_bytes(page, records);
    while (take_record(buf_bytes(page), &offset, last)) {
    }
    return offset == page->size ? buf_error(page)
                                : session_unexpected(session, &answer);
}

static int each_page(struct member_session *session, page_cb *visit, void *arg)
{
    struct buf page;
    int rv = 0;

    buf_init(&page, FRAME_SIZE_MAX);
    for (int kind = BACKUP_SANDBOX; rv == 0 && kind <= BACKUP_COPY; kind++) {
        struct listed_record last = {.record = {.id = bytes_of("", 0)}};

        do {
            rv = ask_page(session, (enum backup_kind)kind, &last, &page);
            rv = rv != 0 ? rv : visit(session, buf_bytes(&page), arg);
        } while (rv == 0 && page.size > 0);
    }
    buf_close(&page);
    return rv;
}

struct visitor {
    backup_record_cb *visit;
    void *arg;
};

static int visit_page(struct member_session *session, struct bytes page,
                      void *arg)
{
    const struct visitor *visitor = (const struct visitor *)arg;
    struct listed_record listed;
    struct session_answer answer;
    size_t offset = 0;
    int rv = 0;

    while (rv == 0 && take_record(page, &offset, &listed)) {
        rv = visitor->visit(visitor->arg, &listed);
    }
    while (rv == 0 && session_pending(session) > 0) {
        rv = session_take(session, &answer);
    }
    return rv;
}

int backup_list_records(struct member_session *session, backup_record_cb *visit,
                        void *arg)
{
    return each_page(session, visit_page, &(struct visitor){visit, arg});
}

/* --- States --------------------------------------------------------------- */

static int ask_state(struct member_session *session,
                     const struct exporter *exporter,
                     const struct listed_record *listed, size_t offset)
{
    const struct backup_record *record = &listed->record;
    struct state_version known = {0};
    struct term_map *call = session_begin_backup(session, "export", 1);

    if (exporter->known != NULL) {
        known = exporter->known(exporter->arg, listed->bytes);
    }
    pair_binary(call, "id", record->id);
    pair_u64(call, record->kind == BACKUP_COPY ? "copy" : "birth",
             record->created_epoch);
    pair_u64(call, "epoch", known.epoch);
    pair_u64(call, "seq", known.seq);
    pair_bool(call, "seal", exporter->seals);
    return session_send(session, offset);
}

/* False: the answer is about more than this state. */
static bool read_answer(const struct session_answer *answer,
                        struct exported *exported)
{
    struct bytes error = answer->error;
    struct listed_record *listed = &exported->listed;

    if (term_is(answer->term, "unchanged")) {
        exported->outcome = EXPORT_UNCHANGED;
        return true;
    }
    if (bytes_is(error, "not_found")) {
        exported->outcome = EXPORT_REMOVED;
        return true;
    }
    if (bytes_is(error, "unreachable") || bytes_is(error, "corrupt") ||
        bytes_is(error, "io") || bytes_is(error, "no_space")) {
        exported->outcome = EXPORT_UNREADABLE;
        exported->error = error;
        return true;
    }
    exported->outcome = EXPORT_READ;
    return TERM_MATCH_TUPLE(
               answer->term, IS_ATOM("ok"), AS_U64(&exported->version.epoch),
               AS_U64(&exported->version.seq), AS_BINARY(&listed->bytes),
               AS_BINARY(&exported->state)) == 0 &&
           backup_record_decode(listed->bytes, &listed->record) == 0;
}

static int take_state(struct member_session *session,
                      const struct exporter *exporter, struct bytes page)
{
    struct exported exported = {.outcome = EXPORT_READ};
    struct session_answer answer;
    size_t offset;
    int rv = session_take(session, &answer);

    if (rv != 0) {
        return rv;
    }
    offset = answer.user;
    ensure(take_record(page, &offset, &exported.listed));
    return read_answer(&answer, &exported)
               ? exporter->take(exporter->arg, &exported)
               : session_unexpected(session, &answer);
}

static int export_page(struct member_session *session, struct bytes page,
                       void *arg)
{
    const struct exporter *exporter = (const struct exporter *)arg;
    struct listed_record listed;
    size_t next = 0;
    int rv = 0;

    while (rv == 0 && (next < page.size || session_pending(session) > 0)) {
        size_t offset = next;

        if (session_pending(session) == WINDOW ||
            !take_record(page, &next, &listed)) {
            rv = take_state(session, exporter, page);
        } else if (listed.record.sandbox.status != BACKUP_IMPORTING) {
            rv = ask_state(session, exporter, &listed, offset);
        }
    }
    return rv;
}

int backup_export(struct member_session *session,
                  const struct exporter *exporter)
{
    struct exporter copy = *exporter;

    return each_page(session, export_page, &copy);
}
