/* SPDX-License-Identifier: Apache-2.0
 * Reads a page of sandboxes with their states, and loads no evicted sandbox.
 *
 *   linearizable read ─> list ─> sizes ─> states ─> linearizable read ─> answer
 *
 * The list is of one moment, so it has each sandbox once, wherever that is. As
 * in export.c, what the replicas showed counts only if the log agrees
 * afterwards. In any doubt a row has only its record, and the caller asks for
 * that state with `export`.
 *
 * This file has the call, the order of the steps, and the answer. export_list.c
 * makes the list, and export_reads.c reads the sizes and the states. */
#include "node/backups/export_page.h"

#include "api/results.h"
#include "base/mem.h"
#include "etf/writer.h"
#include "node/postgres/postgres.h"

#include <stdlib.h>

enum { PAGES_MAX = 8 };

static void free_page(struct export_page *page)
{
    for (size_t i = 0; i < page->count; i++) {
        blob_release(page->rows[i].blob);
    }
    list_remove(&page->link);
    buf_close(&page->records);
    buf_close(&page->ids);
    mem_free(page->rows);
    mem_free(page);
}

/* --- The answer ----------------------------------------------------------- */

/* Returns how many rows fit. A huge state needs a frame for itself. */
static size_t count_fitting(const struct export_page *page)
{
    size_t count = 0;

    for (size_t size = 0; count < page->started && size < STATES_SIZE;
         count++) {
        size += page->rows[count].found.state.size;
        if (count > 0 && size > STATE_SIZE_MAX / 2) {
            break;
        }
    }
    return count;
}

/* The options say how to read the state, and the other two how to start. */
static bool has_record(const struct registry *registry, const struct row *row)
{
    const struct backup_record now =
        backup_record_of_sandbox(registry, registry_sandbox(registry, row->id));
    struct backup_record listed;

    return backup_record_decode(row->found.record, &listed) == 0 &&
           bytes_equal(listed.sandbox.options, now.sandbox.options) &&
           listed.sandbox.status == now.sandbox.status &&
           listed.sandbox.has_run == now.sandbox.has_run;
}

static struct backup_row confirm(struct node *node, const struct row *row)
{
    struct state_request read;

    if (row->found.content == ROW_RECORD) {
        return row->found;
    }
    if (!export_reads_address(node, row, &read) ||
        (row->set == 0 && !has_record(&node->machine.registry, row))) {
        return (struct backup_row){.record = row->found.record};
    }
    node->backups->exported += row->found.content == ROW_STATE;
    return row->found;
}

/* Answers {ok, Last, Rows}. */
static void answer(struct node *node, struct request *request,
                   const struct export_page *page)
{
    struct buf *result = result_begin(node);
    size_t count = count_fitting(page);
    size_t spliced = 0;
    size_t start;

    results_put_ok_tuple(result, 3);
    etf_put_binary(result,
                   count < page->count ? page->rows[count - 1].id : page->last);
    etf_put_binary_head(result, 0);
    start = result->size;
    for (size_t i = 0; i < count; i++) {
        const struct backup_row row = confirm(node, &page->rows[i]);

        backup_row_put_head(result, &row);
        if (i + 1 == count && row.state.size >= STATE_SHARED_MIN) {
            result_splice(node, row.state, page->rows[i].blob);
            spliced = row.state.size;
        } else {
            buf_put_bytes(result, row.state);
        }
    }
    if (buf_error(result) == 0) {
        buf_patch_u32(result, start - 4,
                      (uint32_t)(result->size - start + spliced));
    }
    request_finish(node, request);
}

/* --- The call ------------------------------------------------------------- */

static void begin(struct node *node, struct request *request,
                  struct export_page *page)
{
    const struct api_request *api = &request->api;

    page->number = request->number;
    page->rows = mem_alloc_array(ROWS_MAX, sizeof(*page->rows));
    buf_init(&page->records, RECORDS_SIZE + BACKUP_RECORD_SIZE_MAX);
    buf_init(&page->ids, (size_t)(ROWS_MAX + 1) * REGISTRY_ID_SIZE_MAX);
    list_init(&page->link);
    list_append(&node->backups->export_pages, &page->link);
    if (api->after.size == 0) {
        exports_note_size(node,
                          STATES_SIZE / 8); /* until the sizes are known */
    }
    if (page->rows == NULL ||
        buf_reserve(&page->records, page->records.size_max) == NULL ||
        buf_reserve(&page->ids, page->ids.size_max) == NULL) {
        page->rv = ERR_NOMEM;
    } else {
        export_list_begin(node, page, api);
    }
    loop_wake(node->loop);
}

static void at_read(struct node *node, struct request *request)
{
    const struct api_backup *given = &request->api.backup;
    struct export_page *page;
    size_t count = 0;

    LIST_FOREACH (link, &node->backups->export_pages) {
        page = LIST_ENTRY(link, struct export_page, link);
        count++;
        if (page->number == request->number) {
            if (page->step == PAGE_CONFIRMS && page->rv == 0) {
                answer(node, request, page);
            }
            return;
        }
    }
    /* The log lacks sandboxes that the database has. */
    if (postgres_log_is_outdated(node) || postgres_may_know_more(node) ||
        node->machine.registry.is_incomplete) {
        request_fail(node, request,
                     postgres_log_is_outdated(node) ? ERR_STORE : ERR_BUSY);
        return;
    }
    if (given->compares &&
        !verify_has_digest(node->machine.registry.evicted, given->digest)) {
        etf_put_atom(result_begin(node), "changed");
        request_finish(node, request);
        return;
    }
    page = count < PAGES_MAX ? mem_alloc(sizeof(*page)) : NULL;
    if (page == NULL) {
        request_fail(node, request, ERR_BUSY);
    } else {
        begin(node, request, page);
    }
}

const struct handler backups_export_page_handlers[] = {
    {.type = API_BACKUP_EXPORT_PAGE, .at_read = at_read},
    {0},
};

/* --- The part ------------------------------------------------------------- */

void export_pages_turn(struct node *node)
{
    struct list *all = &node->backups->export_pages;
    struct list *next;

    for (struct list *link = all->next; link != all; link = next) {
        struct export_page *page = LIST_ENTRY(link, struct export_page, link);
        struct request *request = requests_find(node, page->number);

        next = link->next;
        if (request == NULL) {
            if (page->pending == 0) {
                free_page(page);
            }
        } else if (page->rv != 0) {
            request_fail(node, request, page->rv);
        } else if (page->step == PAGE_LISTED) {
            export_reads_find_sizes(node, page);
        } else if (page->step == PAGE_READS) {
            export_reads_continue(node, request, page);
        }
    }
}

static int compare_id(const void *id, const void *row)
{
    return bytes_compare(*(const struct bytes *)id,
                         ((const struct row *)row)->id);
}

/* An evicted sandbox is loaded before anything else can happen to it. */
void export_pages_event(struct node *node, const struct command_event *event)
{
    LIST_FOREACH (link, &node->backups->export_pages) {
        struct export_page *page = LIST_ENTRY(link, struct export_page, link);
        struct row *row = event->type != EVENT_LOADED || page->count == 0
                              ? NULL
                              : bsearch(&event->key, page->rows, page->count,
                                        sizeof(*row), compare_id);

        if (row != NULL) {
            row->was_loaded = true;
        }
    }
}

/* A snapshot has taken the place of events. */
void export_pages_spoil(struct node *node)
{
    LIST_FOREACH (link, &node->backups->export_pages) {
        LIST_ENTRY(link, struct export_page, link)->rv = ERR_BUSY;
    }
}

void export_pages_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->backups->export_pages)) != NULL) {
        free_page(LIST_ENTRY(first, struct export_page, link));
    }
}
