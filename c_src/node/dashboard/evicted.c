/* SPDX-License-Identifier: Apache-2.0
 * Pages that show evicted sandboxes. Such a page is pending until the entries
 * are read. It is then written a second time, with the entries, and kept until
 * its request is repeated. A page that a worker answers waits in the same way.
 */
#include "base/err.h"
#include "base/mem.h"
#include "node/dashboard/internal.h"
#include "registry/alarms.h"

enum {
    READ_MS = 2500, /* browsers wait for 4 s */
    KEPT_MS = 1500,
    READS_MAX = 32,
    ITEMS_SIZE_MAX = 128 * 1024 * 1024,
};

struct page_read {
    struct list link;
    struct http_request request; /* only its target */
    struct eviction_query query;
    struct buf items;
    uint32_t count; /* of `items` */
    bool is_reading;
    bool has_answer;
    bool is_taken;
    uint64_t until_ms;
    struct http_answer answer;
    uint8_t prefix[REGISTRY_ID_SIZE_MAX];
    uint8_t after[REGISTRY_ID_SIZE_MAX];
};

static void free_read(struct page_read *read)
{
    list_remove(&read->link);
    buf_close(&read->items);
    buf_close(&read->answer.body);
    mem_free(read);
}

/* An entry of an earlier page may have been loaded since. */
static void write_page(struct node *node, struct page_read *read, int rv)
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
    node->dashboard->found = &found;
    dashboard_write_page(node, &read->request, &read->answer);
    node->dashboard->found = NULL;
    mem_free(entries);
    buf_close(&read->items);
    read->has_answer = true;
    read->until_ms = node->now_ms + KEPT_MS;
}

static void was_scanned(struct node *node, void *arg, int rv,
                        const struct eviction_page *page)
{
    struct page_read *read = arg;
    uint8_t *room = read->after;

    read->is_reading = false;
    if (rv == ERR_CLOSED) {
        free_read(read);
        return;
    }
    if (read->has_answer) {
        return;
    }
    if (rv == 0) {
        for (size_t i = 0; i < page->count; i++, read->count++) {
            buf_put_block(&read->items, page->entries[i].item);
        }
        read->query.after = bytes_copy_to(&room, page->last);
    }
    if (rv == 0 && page->last.size > 0 && read->count < read->query.limit) {
        struct eviction_query more = read->query;

        more.limit = 0; /* loaded sandboxes may fill many pages */
        rv = eviction_scan(node, &more, was_scanned, read);
        read->is_reading = rv == 0;
    }
    if (!read->is_reading) {
        write_page(node, read, rv);
    }
}

static void was_found(struct node *node, void *arg, int rv,
                      const struct entry *entry)
{
    const struct eviction_page page = {.entries = entry,
                                       .count = entry != NULL};

    was_scanned(node, arg, rv, &page);
}

struct page_read *dashboard_defer(struct node *node,
                                  const struct http_request *request)
{
    struct page_read *read;
    size_t count = 0;

    LIST_FOREACH (link, &node->dashboard->reads) {
        count++;
    }
    read = count < READS_MAX ? mem_alloc(sizeof(*read)) : NULL;
    if (read == NULL) {
        return NULL;
    }
    memcpy(read->request.target, request->target, request->target_size);
    read->request.target_size = request->target_size;
    read->is_reading = true;
    read->until_ms = node->now_ms + READ_MS;
    read->answer.status = 200;
    buf_init(&read->items, ITEMS_SIZE_MAX);
    buf_init(&read->answer.body, HTTP_BODY_SIZE_MAX);
    list_append(&node->dashboard->reads, &read->link);
    return read;
}

struct http_answer *dashboard_resume(struct node *node, struct page_read *read)
{
    if (read->has_answer) {
        return NULL;
    }
    read->has_answer = true;
    read->until_ms = node->now_ms + KEPT_MS;
    return &read->answer;
}

void dashboard_release(struct page_read *read)
{
    read->is_reading = false;
}

void dashboard_discard(void *read)
{
    free_read(read);
}

/* Without a limit it finds the id `prefix`. */
static int begin_read(struct node *node, const struct http_request *request,
                      const struct eviction_query *query)
{
    struct page_read *read = dashboard_defer(node, request);
    uint8_t *room;
    int rv;

    if (read == NULL) {
        return ERR_BUSY;
    }
    read->query = *query;
    room = read->prefix;
    read->query.prefix = bytes_copy_to(&room, query->prefix);
    read->query.after.size = size_min(query->after.size, REGISTRY_ID_SIZE_MAX);
    rv = query->limit == 0
             ? eviction_find(node, query->prefix, was_found, read)
             : eviction_scan(node, &read->query, was_scanned, read);
    if (rv != 0) {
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
    if (eviction_has_any(node) && query->prefix.size <= REGISTRY_ID_SIZE_MAX) {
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
    return dashboard_has_found(answer, &found);
}

bool dashboard_take_page(struct node *node, const struct http_request *request,
                         struct http_answer *answer)
{
    LIST_FOREACH (link, &node->dashboard->reads) {
        struct page_read *read = LIST_ENTRY(link, struct page_read, link);

        if (read->is_taken ||
            !bytes_equal(
                bytes_of(request->target, request->target_size),
                bytes_of(read->request.target, read->request.target_size))) {
            continue;
        }
        answer->is_pending = !read->has_answer;
        if (read->has_answer) {
            answer->status = read->answer.status;
            answer->body.error = buf_error(&read->answer.body);
            buf_put_bytes(&answer->body, buf_bytes(&read->answer.body));
            /* An error serves all who wait, or each would wait once more. */
            read->is_taken = !read->is_reading;
        }
        return true;
    }
    return false;
}

void dashboard_reads_tick(struct node *node)
{
    struct list *all = &node->dashboard->reads;
    struct list *next;

    for (struct list *link = all->next; link != all; link = next) {
        struct page_read *read = LIST_ENTRY(link, struct page_read, link);
        bool is_due = node->now_ms >= read->until_ms;

        next = link->next;
        if (is_due && !read->has_answer) {
            write_page(node, read, ERR_TIMEOUT);
        } else if ((is_due || read->is_taken) && !read->is_reading) {
            free_read(read);
        }
    }
}

/* A read that is under way frees itself. */
void dashboard_reads_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->dashboard->reads)) != NULL) {
        struct page_read *read = LIST_ENTRY(first, struct page_read, link);

        if (!read->is_reading) {
            free_read(read);
        }
    }
}
