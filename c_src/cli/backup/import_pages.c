/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/import_pages.h"

#include "api/backup_page.h"
#include "state/coordinator.h"

enum {
    WINDOW = 8, /* pages under way */
    SMALL_SIZE_MAX = 64 * 1024,
    /* One more sandbox fits, even if dropping timers enlarges its state. */
    PAGE_FULL =
        IMPORT_PAGE_SIZE_MAX - BACKUP_RECORD_SIZE_MAX - 2 * SMALL_SIZE_MAX,
};

struct pager {
    struct import *import;
    struct member_session *session;
    struct buf page;
    struct buf state;
    uint32_t count; /* in `page` */
};

static int take_answer(struct pager *pager)
{
    struct import *import = pager->import;
    struct session_answer answer;
    int rv = session_take(pager->session, &answer);

    if (rv != 0) {
        return rv;
    }
    if (bytes_is(answer.error, "in_use")) {
        return backup_fail(import->job, ERR_REFUSED,
                           "another restore has begun in this cluster");
    }
    if (!term_is(answer.term, "ok")) {
        return session_unexpected(pager->session, &answer);
    }
    import->done += answer.user;
    backup_progress(import->job, "restored", import->earlier + import->done,
                    import->sandboxes + import->copies);
    return 0;
}

static int send_page(struct pager *pager)
{
    struct term_map *call =
        session_begin_backup(pager->session, "import_page", 1);
    int rv;

    pair_u64(call, "run", pager->import->run);
    pair_bool(call, "wake",
              !pager->import->is_lossless &&
                  pager->import->job->options->local.copy == 0);
    pair_binary(call, "bytes", buf_bytes(&pager->page));
    rv = session_send(pager->session, pager->count);
    buf_clear(&pager->page);
    pager->count = 0;
    return rv == 0 && session_pending(pager->session) >= WINDOW
               ? take_answer(pager)
               : rv;
}

static int put_sandbox(struct pager *pager, struct backup_record *record,
                       struct bytes state)
{
    struct import *import = pager->import;
    enum backup_status status = record->sandbox.status;
    struct buf options;
    size_t start = block_begin(&pager->page);
    int rv = import_hold_work(import, import->job->options->local.copy != 0,
                              record, &options);

    record->sandbox.status = status; /* the key `wake` takes its place */
    backup_record_encode(&pager->page, record);
    block_end(&pager->page, start);
    buf_close(&options);
    rv = rv != 0 ? rv
                 : import_copy_state(import, record->id, state, &pager->state);
    buf_put_block(&pager->page, buf_bytes(&pager->state));
    pager->count++;
    return rv != 0 ? rv : buf_error(&pager->page);
}

/* A page ends with its pack, so that its ids are close together. */
static int add_entry(struct pager *pager, size_t index)
{
    struct import *import = pager->import;
    struct backup_record record;
    const struct manifest_entry entry = import_entry(import, index, &record);
    struct bytes state = {0};
    int rv = 0;

    if (record.kind == BACKUP_COPY || entry.is_unreadable ||
        entry.size > SMALL_SIZE_MAX) {
        return 0;
    }
    if (pager->count == IMPORT_PAGE_COUNT_MAX ||
        pager->page.size >= PAGE_FULL ||
        (pager->count > 0 && entry.size > 0 &&
         entry.pack != import->reader.pack_index)) {
        rv = send_page(pager);
    }
    import->progress[index] = IMPORT_DONE;
    rv = rv != 0 ? rv : backup_reader_state(&import->reader, &entry, &state);
    return rv != 0 ? rv : put_sandbox(pager, &record, state);
}

int import_pages(struct import *import, struct member_session *session)
{
    struct pager pager = {.import = import, .session = session};
    int rv = 0;

    buf_init(&pager.page, IMPORT_PAGE_SIZE_MAX);
    buf_init(&pager.state, STATE_SIZE_MAX);
    for (size_t i = 0; rv == 0 && i < import->reader.part->entry_count; i++) {
        rv = import->progress[i] == IMPORT_DUE ? add_entry(&pager, i) : 0;
    }
    rv = rv == 0 && pager.count > 0 ? send_page(&pager) : rv;
    /* What precedes a damaged pack is restored, and a repetition keeps it. */
    while ((rv == 0 || rv == ERR_CORRUPT) && session_pending(session) > 0) {
        int answered = take_answer(&pager);

        rv = answered != 0 ? answered : rv;
    }
    buf_close(&pager.page);
    buf_close(&pager.state);
    return rv;
}
