/* SPDX-License-Identifier: Apache-2.0
 * Pages that show evicted sandboxes. Such a page is deferred until the entries
 * are read. It is then written a second time, with the entries. */
#include "base/err.h"
#include "base/mem.h"
#include "node/dashboard/internal.h"
#include "registry/alarms.h"

enum { ITEMS_SIZE_MAX = 128 * 1024 * 1024 };

struct entries_read {
    struct page_read *page;
    struct eviction_query query;
    struct buf items;
    uint32_t count; /* of `items` */
    uint8_t prefix[REGISTRY_ID_SIZE_MAX];
    uint8_t after[REGISTRY_ID_SIZE_MAX];
};

static void free_read(struct entries_read *read)
{
    buf_close(&read->items);
    mem_free(read);
}

/* An entry of an earlier page may have been loaded since. */
static void write_page(struct node *node, struct entries_read *read, int rv)
{
    struct entry *entries =
        mem_alloc_array((size_t)read->count + 1, sizeof(*entries));
    struct cursor items = cursor_of(buf_bytes(&read->items));
    struct dashboard_found found = {
        .rv = entries == NULL || buf_error(&read->items) != 0 ? ERR_NOMEM : rv};

    if (found.rv == 0) {
        size_t count = 0;

        while (entry_next(&items, &entries[count]) == 0) {
            count +=
                evicted_may_have(&node->machine.registry, entries[count].id);
        }
        found.page = (struct eviction_page){entries, count, read->query.after};
    }
    dashboard_write_again(node, read->page, &found);
    mem_free(entries);
}

static void was_scanned(struct node *node, void *arg, int rv,
                        const struct eviction_page *page)
{
    struct entries_read *read = arg;
    uint8_t *room = read->after;
    bool is_wanted = !dashboard_is_overdue(read->page);

    if (rv == ERR_CLOSED) {
        dashboard_discard(read->page);
        free_read(read);
        return;
    }
    if (rv == 0) {
        for (size_t i = 0; i < page->count; i++, read->count++) {
            buf_put_block(&read->items, page->entries[i].item);
        }
        read->query.after = bytes_copy_to(&room, page->last);
    }
    if (is_wanted && rv == 0 && page->last.size > 0 &&
        read->count < read->query.limit) {
        struct eviction_query more = read->query;

        more.limit = 0; /* other records may fill many pages */
        rv = eviction_scan(node, &more, was_scanned, read);
        if (rv == 0) {
            return;
        }
    }
    if (is_wanted) {
        write_page(node, read, rv);
    }
    dashboard_release(read->page);
    free_read(read);
}

static void was_found(struct node *node, void *arg, int rv,
                      const struct entry *entry)
{
    const struct eviction_page page = {.entries = entry,
                                       .count = entry != NULL};

    was_scanned(node, arg, rv, &page);
}

/* Without a limit it finds the id `prefix`. */
static int begin_read(struct node *node, const struct http_request *request,
                      const struct eviction_query *query)
{
    struct entries_read *read = mem_alloc(sizeof(*read));
    struct page_read *page =
        read == NULL ? NULL : dashboard_defer(node, request);
    uint8_t *room;
    int rv;

    if (page == NULL) {
        mem_free(read);
        return ERR_BUSY;
    }
    read->page = page;
    buf_init(&read->items, ITEMS_SIZE_MAX);
    read->query = *query;
    room = read->prefix;
    read->query.prefix = bytes_copy_to(&room, query->prefix);
    read->query.after.size = size_min(query->after.size, REGISTRY_ID_SIZE_MAX);
    rv = query->limit == 0
             ? eviction_find(node, query->prefix, was_found, read)
             : eviction_scan(node, &read->query, was_scanned, read);
    if (rv != 0) {
        dashboard_discard(page);
        free_read(read);
    }
    return rv;
}

struct dashboard_found dashboard_scan(struct node *node,
                                      const struct http_request *request,
                                      struct http_answer *answer,
                                      const struct eviction_query *query)
{
    struct dashboard_found found = {.rv = 0};

    if (node->dashboard->found != NULL) {
        return *node->dashboard->found;
    }
    if (eviction_has_any(node, query->kind) &&
        query->prefix.size <= REGISTRY_ID_SIZE_MAX) {
        found.rv = begin_read(node, request, query);
        answer->is_pending = found.rv == 0;
    }
    return found;
}

bool dashboard_has_found(struct http_answer *answer,
                         const struct dashboard_found *found)
{
    if (found->rv != 0) {
        answer->status = 503;
        buf_printf(&answer->body,
                   "{\"error\":\"%s\",\"message\":\"Evicted sandboxes can't be "
                   "read (%s). See the health findings.\"}",
                   err_atom(found->rv), err_atom(found->rv));
    }
    return found->rv == 0 && !answer->is_pending;
}

bool dashboard_find(struct node *node, const struct http_request *request,
                    struct http_answer *answer, struct bytes id,
                    struct dashboard_sandbox *ret)
{
    const struct registry *registry = &node->machine.registry;
    struct dashboard_found found = {.rv = 0};

    ret->sandbox = registry_sandbox(registry, id);
    ret->alarm_ms =
        ret->sandbox == NULL ? 0 : registry_alarm_ms(registry, ret->sandbox);
    if (evicted_may_have(registry, id)) {
        found = dashboard_scan(node, request, answer,
                               &(struct eviction_query){.prefix = id});
    }
    if (found.page.count > 0) {
        ret->evicted = entry_sandbox(registry, found.page.entries);
        ret->sandbox = &ret->evicted;
        ret->alarm_ms = found.page.entries->alarm_ms;
    }
    if (ret->sandbox != NULL && ret->sandbox->is_lock) {
        ret->sandbox = NULL;
    }
    return dashboard_has_found(answer, &found);
}
