/* SPDX-License-Identifier: Apache-2.0
 * Lists the records of sandboxes and of conflict copies, a page at a time. A
 * page is {ok, Records}, one binary of blocks; the last page is empty. */
#include "base/mem.h"
#include "command/backup_record.h"
#include "etf/build.h"
#include "node/backups/internal.h"
#include "node/eviction/walk.h"

enum { PAGE_SIZE_MAX = 8 * 1024 * 1024 };

/* Returns where the records begin. */
static size_t begin_page(struct buf *result)
{
    etf_put_binary_head(term_tagged(result, "ok"), 0);
    return result->size;
}

static void put_record(struct buf *result, const struct backup_record *record)
{
    size_t start;

    buf_put_u32(result, 0);
    start = result->size;
    backup_record_encode(result, record);
    block_end(result, start);
}

/* In the order of their ids, without those that are being stopped. Returns
 * their number. */
static size_t put_sandboxes(const struct registry *registry, struct bytes after,
                            const struct eviction_page *evicted,
                            struct buf *result)
{
    size_t start = begin_page(result);
    const struct sandbox *sandbox;
    struct sandbox_walk walk;
    size_t count = 0;

    sandbox_walk_begin(&walk, registry,
                       &(struct eviction_query){.after = after}, evicted);
    while (count < API_LIMIT_MAX && result->size < PAGE_SIZE_MAX &&
           (sandbox = sandbox_walk_next(&walk)) != NULL) {
        if (sandbox->status != SANDBOX_STOPPING) {
            struct backup_record record =
                backup_record_of_sandbox(registry, sandbox);

            put_record(result, &record);
            count++;
        }
    }
    block_end(result, start);
    return count;
}

void listing_find_birth(const struct registry *registry,
                        struct api_request *api)
{
    const struct sandbox *sandbox = registry_sandbox(registry, api->id);

    if (api->backup.created_epoch == 0 && sandbox != NULL &&
        sandbox->status != SANDBOX_STOPPING && !backup_is_importing(sandbox)) {
        api->backup.created_epoch = sandbox->created_epoch;
    }
}

struct scan {
    uint64_t number;    /* of the request, which may end first */
    struct bytes after; /* after this structure */
};

static void scan_after(struct node *node, struct request *request,
                       struct bytes after);

static void scanned(struct node *node, void *arg, int rv,
                    const struct eviction_page *evicted)
{
    struct scan *scan = (struct scan *)arg;
    struct request *request =
        rv == ERR_CLOSED ? NULL : requests_find(node, scan->number);

    if (request == NULL) {
        mem_free(scan);
        return;
    }
    if (rv != 0) {
        request_fail(node, request, rv);
    } else if (put_sandboxes(&node->machine.registry, scan->after, evicted,
                             result_begin(node)) == 0 &&
               evicted->last.size > 0) {
        scan_after(node, request, evicted->last); /* only tombstones so far */
    } else {
        request_finish(node, request);
    }
    mem_free(scan);
}

static void scan_after(struct node *node, struct request *request,
                       struct bytes after)
{
    struct scan *scan = mem_alloc(sizeof(*scan) + after.size);
    int rv = ERR_NOMEM;

    if (scan != NULL) {
        uint8_t *room = (uint8_t *)(scan + 1);

        *scan = (struct scan){request->number, bytes_copy_to(&room, after)};
        rv = eviction_scan(node, &(struct eviction_query){.after = after},
                           scanned, scan);
    }
    if (rv != 0) {
        mem_free(scan);
        request_fail(node, request, rv);
    }
}

static void list_sandboxes(struct node *node, struct request *request)
{
    scan_after(node, request, request->api.after);
}

/* In the order of their numbers. The state of a sandbox that came with a merge
 * is a copy until its first start, and is exported with the sandbox. */
static void put_copies(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    size_t start = begin_page(result);

    LIST_FOREACH (link, &node->machine.registry.copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (copy->number > api->copy && result->size < PAGE_SIZE_MAX &&
            (copy->kind != COPY_MOVES || copy->restore_epoch == 0)) {
            struct backup_record record = backup_record_of_copy(copy);

            put_record(result, &record);
        }
    }
    block_end(result, start);
}

const struct handler backups_listing_handlers[] = {
    {.type = API_BACKUP_SANDBOXES, .at_read = list_sandboxes},
    {.type = API_BACKUP_COPIES, .answer = put_copies},
    {0},
};
