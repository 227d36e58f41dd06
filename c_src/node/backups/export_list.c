/* SPDX-License-Identifier: Apache-2.0
 * Lists the rows of an exported page: merges the sandboxes of the registry with
 * the evicted sandboxes, in the order of their ids, and decides how much of
 * each state has to be read. */
#include "node/backups/export_page.h"
#include "node/eviction/eviction.h"
#include "registry/lost_states.h"
#include "registry/records.h"

enum { ENTRIES_MAX = 1024 }; /* evicted sandboxes in a page */

/* The buffer has its full capacity, so it never moves. */
static struct bytes keep_id(struct export_page *page, struct bytes id)
{
    buf_put_bytes(&page->ids, id);
    return bytes_of(page->ids.data + page->ids.size - id.size, id.size);
}

static struct row *add_row(struct export_page *page,
                           const struct backup_record *record)
{
    struct row *row = &page->rows[page->count++];
    size_t start = page->records.size;

    backup_record_encode(&page->records, record);
    row->found.record =
        bytes_of(page->records.data + start, page->records.size - start);
    row->id = keep_id(page, record->id);
    row->page = page;
    row->created_epoch = record->created_epoch;
    return row;
}

/* The caller has the states of the entries up to its epoch. */
static void add_evicted(const struct registry *registry,
                        struct export_page *page, const struct api_request *api,
                        const struct entry *entry)
{
    const struct evicted_set *set = evicted_set(registry, entry->set);
    struct row *row = add_row(page, &entry->record);

    if (entry->set != 0 && set != NULL && set->recovered == 0) {
        row->found.stamp = entry_hash(entry->item);
        row->wanted = entry->version > api->epoch ? ROW_STATE : ROW_RECORD;
        row->has_state = entry->has_state;
        row->set = entry->set;
        row->set_number = set->number;
        row->replica_set = entry_replica_set(registry, entry).number;
    }
}

static void add_loaded(const struct registry *registry,
                       struct export_page *page, const struct api_request *api,
                       const struct sandbox *sandbox)
{
    const struct backup_record record =
        backup_record_of_sandbox(registry, sandbox);

    if (sandbox->status != SANDBOX_STOPPING &&
        record.sandbox.status != BACKUP_IMPORTING) {
        struct row *row = add_row(page, &record);

        row->has_state = sandbox->has_state;
        if (api->backup.seals || sandbox->is_restoring ||
            lost_state_is_recorded(sandbox)) {
            row->wanted = ROW_RECORD;
        } else {
            row->wanted = sandbox->epoch > api->epoch ? ROW_STATE : ROW_VERSION;
        }
    }
}

static bool is_beyond(struct bytes id, struct bytes last)
{
    return last.size > 0 && (id.size == 0 || bytes_compare(id, last) > 0);
}

/* Without eviction/walk.h, which would read the options of each entry. */
static void list_rows(const struct registry *registry, struct export_page *page,
                      const struct api_request *api,
                      const struct eviction_page *evicted)
{
    struct bytes last = is_beyond(evicted->last, api->backup.last)
                            ? api->backup.last
                            : evicted->last;
    const struct sandbox *loaded =
        records_after(registry, RECORDS_ALL, api->after);
    size_t next = 0;

    for (size_t seen = 1; loaded != NULL || next < evicted->count; seen++) {
        bool is_evicted =
            loaded == NULL ||
            (next < evicted->count &&
             bytes_compare(evicted->entries[next].id, loaded->id) < 0);
        struct bytes id = is_evicted ? evicted->entries[next].id : loaded->id;

        if (is_beyond(id, last)) {
            break;
        }
        if (is_evicted) {
            add_evicted(registry, page, api, &evicted->entries[next++]);
        } else {
            add_loaded(registry, page, api, loaded);
            loaded = records_after(registry, RECORDS_ALL, id);
        }
        if (seen == ROWS_MAX || page->records.size >= RECORDS_SIZE) {
            last = id;
        }
    }
    page->last = keep_id(page, last);
    page->step = PAGE_LISTED;
}

static void scanned(struct node *node, void *arg, int rv,
                    const struct eviction_page *evicted)
{
    struct export_page *page = (struct export_page *)arg;
    const struct request *request;

    if (rv == ERR_CLOSED) {
        return; /* export_pages_close() frees it */
    }
    request = requests_find(node, page->number);
    page->pending--;
    page->rv = page->rv != 0 ? page->rv : rv;
    if (request != NULL && rv == 0) {
        list_rows(&node->machine.registry, page, &request->api, evicted);
    }
}

void export_list_begin(struct node *node, struct export_page *page,
                       const struct api_request *api)
{
    const struct eviction_query query = {.after = api->after,
                                         .limit = ENTRIES_MAX};

    if (api->backup.compares || !eviction_has_any(node, RECORDS_ALL)) {
        list_rows(&node->machine.registry, page, api,
                  &(struct eviction_page){0});
        return;
    }
    page->rv = eviction_scan(node, &query, scanned, page);
    if (page->rv == 0) {
        page->pending++;
    }
}
