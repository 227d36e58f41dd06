/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/export.h"

#include "api/backup_page.h"
#include "base/ensure.h"
#include "dist/frame.h"
#include "etf/match.h"
#include "registry/conflict_copies.h"
#include "registry/evicted.h"

/* Reads at a time. More would gain little, and delay the calls of users. */
enum { WINDOW = 16 };
/* The same for changed states, for which writes may be waiting. */
enum { KEYS_WINDOW = 128 };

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
                    struct bytes until, struct listed_record *last,
                    struct buf *page)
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
    for (size_t at = 0; take_record(buf_bytes(page), &offset, last);
         at = offset) {
        if (until.size > 0 && bytes_compare(last->record.id, until) > 0) {
            last->record.id = until;
            buf_truncate(page, at);
            return 0;
        }
    }
    return offset == page->size ? buf_error(page)
                                : session_unexpected(session, &answer);
}

static int each_page(struct member_session *session, enum backup_kind kind,
                     struct id_range range, page_cb *visit, void *arg)
{
    struct listed_record last = {.record = {.id = range.after}};
    struct buf page;
    int rv;

    if (kind == BACKUP_COPY && range.last.size > 0) {
        return 0;
    }
    buf_init(&page, FRAME_SIZE_MAX);
    do {
        rv = ask_page(session, kind, range.last, &last, &page);
        rv = rv != 0 ? rv : visit(session, buf_bytes(&page), arg);
    } while (rv == 0 && page.size > 0 &&
             !bytes_equal(last.record.id, range.last));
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

int backup_list_records(struct member_session *session, struct id_range range,
                        backup_record_cb *visit, void *arg)
{
    struct visitor visitor = {visit, arg};
    int rv = each_page(session, BACKUP_SANDBOX, range, visit_page, &visitor);

    return rv != 0
               ? rv
               : each_page(session, BACKUP_COPY, range, visit_page, &visitor);
}

/* --- States --------------------------------------------------------------- */

/* A sandbox that had no state may have saved and lost one since, and then has
 * its earlier version again. */
static bool find_known(const struct exporter *exporter, struct bytes record,
                       struct manifest_entry *ret_entry)
{
    struct manifest_entry entry;

    if (exporter->known == NULL ||
        !exporter->known(exporter->arg, record, &entry) ||
        entry.is_unreadable ||
        (entry.size == 0 && !bytes_equal(entry.record, record))) {
        return false;
    }
    *ret_entry = entry;
    return true;
}

static int ask_state(struct member_session *session,
                     const struct exporter *exporter,
                     const struct listed_record *listed, size_t offset)
{
    const struct backup_record *record = &listed->record;
    struct manifest_entry known = {.size = 0};
    struct term_map *call = session_begin_backup(session, "export", 1);

    (void)find_known(exporter, listed->bytes, &known);
    pair_binary(call, "id", record->id);
    pair_u64(call, record->kind == BACKUP_COPY ? "copy" : "birth",
             record->created_epoch);
    pair_u64(call, "epoch", known.version.epoch);
    pair_u64(call, "seq", known.version.seq);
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
        return exported->known.version.epoch != 0;
    }
    if (bytes_is(error, "not_found")) {
        exported->outcome = EXPORT_REMOVED;
        return true;
    }
    if (bytes_is(error, "unreachable") || bytes_is(error, "corrupt") ||
        bytes_is(error, "io") || bytes_is(error, "no_space") ||
        bytes_is(error, "state_lost")) {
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
    (void)find_known(exporter, exported.listed.bytes, &exported.known);
    return read_answer(&answer, &exported)
               ? exporter->take(exporter->arg, &exported)
               : session_unexpected(session, &answer);
}

static int export_each(struct member_session *session, struct bytes page,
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

static int ask_key(struct member_session *session, struct bytes key,
                   size_t offset)
{
    struct term_map *call = session_begin_backup(session, "export", 1);

    if (key.size == REGISTRY_COPY_KEY_SIZE && registry_id_is_reserved(key)) {
        pair_u64(call, "copy", big_endian_get(key.data + key.size - 8, 8));
    } else {
        pair_binary(call, "id", key);
    }
    return session_send(session, offset);
}

static int take_key(struct member_session *session, struct bytes keys,
                    backup_key_cb *take, void *arg)
{
    struct exported exported = {.outcome = EXPORT_READ};
    struct fields fields = fields_of(keys);
    struct session_answer answer;
    int rv = session_take(session, &answer);

    if (rv != 0) {
        return rv;
    }
    (void)take_bytes(&fields, answer.user);
    return read_answer(&answer, &exported)
               ? take(arg, take_block(&fields, 1, SIZE_MAX), &exported)
               : session_unexpected(session, &answer);
}

int backup_export_keys(struct member_session *session, struct bytes keys,
                       backup_key_cb *take, void *arg)
{
    struct fields rest = fields_of(keys);
    int rv = 0;

    while (rv == 0 && (fields_more(&rest) || session_pending(session) > 0)) {
        if (fields_more(&rest) && session_pending(session) < KEYS_WINDOW) {
            size_t offset = keys.size - cursor_left(&rest.cursor);
            struct bytes key = take_block(&rest, 1, REGISTRY_ID_SIZE_MAX);

            rv = rest.rv != 0 ? rest.rv : ask_key(session, key, offset);
        } else {
            rv = take_key(session, keys, take, arg);
        }
    }
    return rv;
}

/* --- Pages with states ---------------------------------------------------- */

/* The answer of `export_page`. */
struct state_page {
    struct bytes rows; /* borrowed from the session */
    uint8_t last[REGISTRY_ID_SIZE_MAX];
    bool is_last;
};

static struct term_map *begin_page(struct member_session *session,
                                   struct id_range range, uint64_t known_epoch)
{
    struct term_map *call = session_begin_backup(session, "export_page", 1);

    pair_binary(call, "after", range.after);
    pair_binary(call, "last", range.last);
    pair_u64(call, "epoch", known_epoch);
    return call;
}

/* Moves the beginning of the range past the page. */
static int read_page(struct member_session *session,
                     const struct session_answer *answer,
                     struct id_range *range, struct state_page *page)
{
    struct bytes last = {0};
    uint8_t *room = page->last;

    if (TERM_MATCH_TUPLE(answer->term, IS_ATOM("ok"),
                         AS_BINARY_IN(&last, 0, REGISTRY_ID_SIZE_MAX),
                         AS_BINARY(&page->rows)) != 0 ||
        !(bytes_equal(last, range->last) || id_range_has(*range, last))) {
        return session_unexpected(session, answer);
    }
    page->is_last = bytes_equal(last, range->last);
    range->after = bytes_copy_to(&room, last);
    return 0;
}

/* Returns whether the previous backup (`known`) already has the state of a row.
 * The version {0, 0} is ambiguous: in a row it means that there is no state,
 * but in a manifest it can also mean that the version is unknown. So it matches
 * only if the manifest's state is empty. */
static bool is_unchanged(const struct backup_row *row,
                         const struct manifest_entry *known)
{
    if (row->content == ROW_VERSION) {
        return state_version_compare(row->version, known->version) == 0 &&
               (known->version.epoch != 0 || known->size == 0);
    }
    return row->stamp != 0 && row->stamp == known->stamp;
}

/* Appends the records whose states need calls of their own to `rest`. */
static int take_rows(const struct exporter *exporter, struct bytes page,
                     struct buf *rest)
{
    struct fields rows = fields_of(page);
    int rv = 0;

    while (rv == 0 && fields_more(&rows)) {
        struct exported exported = {.outcome = EXPORT_READ};
        struct backup_row row;

        if (!backup_row_take(&rows, &row) ||
            backup_record_decode(row.record, &exported.listed.record) != 0) {
            return ERR_MALFORMED;
        }
        exported.listed.bytes = row.record;
        exported.version = row.version;
        exported.state = row.state;
        exported.stamp = row.stamp;
        if (row.content == ROW_STATE) {
            rv = exporter->take(exporter->arg, &exported);
        } else if (find_known(exporter, row.record, &exported.known) &&
                   is_unchanged(&row, &exported.known)) {
            exported.outcome = EXPORT_UNCHANGED;
            rv = exporter->take(exporter->arg, &exported);
        } else {
            buf_put_block(rest, row.record);
        }
    }
    return rv != 0 ? rv : buf_error(rest);
}

static int export_pages(struct member_session *session, struct id_range range,
                        struct exporter *exporter)
{
    struct state_page page = {.is_last = false};
    struct session_answer answer;
    struct buf rest;
    int rv = 0;

    buf_init(&rest, FRAME_SIZE_MAX);
    while (rv == 0 && !page.is_last) {
        buf_clear(&rest);
        pair_bool(begin_page(session, range, exporter->known_epoch), "seal",
                  exporter->seals);
        rv = session_call(session, &answer);
        rv = rv != 0 ? rv : read_page(session, &answer, &range, &page);
        rv = rv != 0 ? rv : take_rows(exporter, page.rows, &rest);
        rv = rv != 0 ? rv : export_each(session, buf_bytes(&rest), exporter);
        if (rv == 0 && exporter->reach != NULL && range.after.size > 0) {
            rv = exporter->reach(exporter->arg, range.after);
        }
    }
    buf_close(&rest);
    return rv;
}

int backup_export(struct member_session *session, struct id_range range,
                  const struct exporter *exporter)
{
    struct exporter copy = *exporter;
    int rv = export_pages(session, range, &copy);

    return rv != 0 ? rv
                   : each_page(session, BACKUP_COPY, range, export_each, &copy);
}

/* False: a version is unknown. */
static bool add_fingerprints(struct bytes page, uint64_t *sum)
{
    struct fields rows = fields_of(page);
    struct backup_row row;

    while (fields_more(&rows)) {
        if (!backup_row_take(&rows, &row) || row.content != ROW_VERSION) {
            return false;
        }
        *sum += manifest_fingerprint(&(struct manifest_entry){
            .record = row.record, .version = row.version});
    }
    return true;
}

int backup_compare_part(struct member_session *session,
                        const struct manifest *manifest, size_t index,
                        enum export_change *ret_change)
{
    struct id_range range = manifest_range(manifest, index);
    struct state_page page = {.is_last = false};
    struct session_answer answer;
    uint64_t sum = 0;

    *ret_change = CHANGED_PART;
    while (!page.is_last) {
        struct term_map *call = begin_page(session, range, INT64_MAX);
        int rv;

        pair_bool(call, "compare", true);
        pair_u64(call, "digest", manifest->basis.stamps);
        rv = session_call(session, &answer);
        if (rv == 0 && term_is(answer.term, "changed")) {
            *ret_change = CHANGED_EVICTED;
            return 0;
        }
        rv = rv != 0 ? rv : read_page(session, &answer, &range, &page);
        if (rv != 0 || !add_fingerprints(page.rows, &sum)) {
            return rv;
        }
    }
    if (sum == manifest->parts[index].fingerprint) {
        *ret_change = CHANGED_NOTHING;
    }
    return 0;
}

int backup_verify_evicted(struct member_session *session, uint64_t stamps)
{
    uint64_t bucket = 0;

    while (bucket < EVICTED_BUCKETS) {
        struct term_map *call =
            session_begin_backup(session, "verify_evicted", 1);
        struct session_answer answer;
        uint64_t next = 0;
        int rv;

        pair_u64(call, "digest", stamps);
        pair_u64(call, "bucket", bucket);
        rv = session_call(session, &answer);
        if (rv != 0) {
            return rv;
        }
        if (TERM_MATCH_TUPLE(answer.term, IS_ATOM("ok"), AS_U64(&next)) != 0 ||
            next <= bucket) {
            return session_unexpected(session, &answer);
        }
        bucket = next;
    }
    return 0;
}
