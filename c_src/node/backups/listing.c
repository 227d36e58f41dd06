/* SPDX-License-Identifier: Apache-2.0
 * Lists the records of sandboxes and of conflict copies, a page at a time. A
 * page is {ok, Records}, one binary of blocks; the last page is empty. */
#include "command/backup_record.h"
#include "etf/build.h"
#include "node/backups/internal.h"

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

/* In the order of their ids, without those that are being stopped. */
static void put_sandboxes(struct node *node, const struct api_request *api,
                          struct buf *result)
{
    const struct registry *registry = &node->machine.registry;
    const struct tree *ids = &registry->sandboxes_by_id;
    size_t start = begin_page(result);
    size_t count = 0;

    for (const struct sandbox *sandbox = tree_after(ids, api->after);
         sandbox != NULL && count < API_LIMIT_MAX &&
         result->size < PAGE_SIZE_MAX;
         sandbox = tree_after(ids, sandbox->id)) {
        if (sandbox->status != SANDBOX_STOPPING) {
            struct backup_record record =
                backup_record_of_sandbox(registry, sandbox);

            put_record(result, &record);
            count++;
        }
    }
    block_end(result, start);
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
    {.type = API_BACKUP_SANDBOXES, .answer = put_sandboxes},
    {.type = API_BACKUP_COPIES, .answer = put_copies},
    {0},
};
