/* SPDX-License-Identifier: Apache-2.0
 * Restores a page of sandboxes with small states, on the leader. Each takes the
 * steps of import.c, with the same log commands:
 *
 *   not evicted? ──> IMPORT ──> write the state ──> IMPORTED, SET_ALARM
 *
 * A repeated call skips the sandboxes that are complete. */
#include "api/backup_page.h"
#include "base/mem.h"
#include "etf/reader.h"
#include "etf/term.h"
#include "node/backups/internal.h"
#include "node/eviction/eviction.h"
#include "node/postgres/postgres.h"
#include "registry/outbox.h"

enum { PAGES_MAX = 32 };

struct item {
    struct states_task task;
    struct import_page *page;
    struct backup_record record; /* after IMPORT with the new creation epoch */
    struct bytes encoded;
    struct bytes state;
    bool is_due; /* for the next step */
};

struct import_page {
    struct list link;
    uint64_t number; /* of the request, which may end first */
    uint64_t run;
    uint64_t term;
    bool wakes; /* the sandboxes that have an outbox */
    enum { PAGE_WAITS, PAGE_CREATES, PAGE_WRITES, PAGE_RELEASES } step;
    int rv;
    uint32_t pending;   /* callbacks */
    struct blob *blob;  /* held; the items borrow from it */
    struct bytes first; /* the smallest id */
    size_t count;
    struct item items[IMPORT_PAGE_COUNT_MAX];
};

static void free_page(struct import_page *page)
{
    list_remove(&page->link);
    blob_release(page->blob);
    mem_free(page);
}

/* The other items continue after an error, so that repetitions get further. */
static void note(struct import_page *page, int rv)
{
    bool may_pass = rv == ERR_NOT_LEADER || rv == ERR_STALE_EPOCH ||
                    rv == ERR_NOT_FOUND || rv == ERR_EVICTED;

    if (page->rv == 0) {
        page->rv = may_pass ? ERR_BUSY : rv;
    }
}

static void note_start(struct import_page *page, int rv)
{
    page->pending += rv == 0;
    note(page, rv);
}

static void note_end(struct node *node, struct import_page *page, int rv)
{
    note(page, rv);
    if (--page->pending == 0) {
        loop_wake(node->loop);
    }
}

static bool leads(const struct node *node, const struct import_page *page)
{
    return consensus_is_leader(node) && consensus_is_caught_up(node) &&
           consensus_term(node) == page->term;
}

/* --- The steps ------------------------------------------------------------ */

static void applied(struct node *node, void *arg,
                    const struct command_result *result)
{
    struct item *item = (struct item *)arg;

    if (node->backups->is_closed) {
        return; /* the page is freed */
    }
    if (result != NULL && result->rv == 0) {
        item->record.created_epoch = result->epoch;
        item->is_due = true;
        if (item->page->step == PAGE_RELEASES) {
            postgres_note_restored(node, result->sandbox);
        }
    }
    /* An earlier call for this page may have overtaken this call. */
    note_end(node, item->page,
             result == NULL || result->rv == ERR_EXISTS ? ERR_BUSY
                                                        : result->rv);
}

/* `entry`: the sandbox is evicted at this moment. If not, no EVICT of it can
 * precede the IMPORT: this leader proposes that only for sandboxes that it has
 * seen asleep. So changes of the bucket don't matter. */
static void create(struct node *node, struct item *item,
                   const struct entry *entry)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, item->record.id);
    struct import_page *page = item->page;
    struct command command = {
        .type = COMMAND_IMPORT,
        .id = item->record.id,
        .checked = INT64_MAX,
        .backup = {.run = page->run, .record = item->encoded}};
    struct request *request = requests_find(node, page->number);

    if (request == NULL || !leads(node, page)) {
        note(page, ERR_BUSY);
    } else if (entry != NULL ||
               (sandbox != NULL && !backup_is_importing(sandbox))) {
        uint64_t created = entry != NULL ? entry->record.created_epoch
                                         : sandbox->created_epoch;

        note(page, created >= node->machine.backups.since ? 0 : ERR_EXISTS);
        if (sandbox != NULL) {
            postgres_note_restored(node, sandbox); /* after another leader */
        }
    } else {
        import_choose_replicas(node, &request->api, &item->record, &command);
        note_start(page, consensus_propose(node, &command, applied, item));
    }
}

static void found(struct node *node, void *arg, int rv,
                  const struct entry *entry)
{
    struct item *item = (struct item *)arg;

    if (rv == 0) {
        create(node, item, entry);
    }
    if (rv != ERR_CLOSED) {
        note_end(node, item->page, rv);
    }
}

/* A restore goes up the ids, so usually no evicted id follows the first id of a
 * page, and this one read does for all others. */
static void scanned(struct node *node, void *arg, int rv,
                    const struct eviction_page *evicted)
{
    struct import_page *page = (struct import_page *)arg;

    for (size_t i = 0; rv == 0 && i < page->count; i++) {
        struct bytes next =
            evicted->count > 0 ? evicted->entries->id : evicted->last;
        struct item *item = &page->items[i];

        if (!evicted_may_have(&node->machine.registry, item->record.id) ||
            (!bytes_equal(item->record.id, page->first) &&
             (next.size == 0 || bytes_compare(item->record.id, next) < 0))) {
            create(node, item, NULL);
        } else {
            note_start(page, eviction_find(node, item->record.id, found, item));
        }
    }
    if (rv != ERR_CLOSED) {
        note_end(node, page, rv);
    }
}

static void written(struct node *node, struct states_task *task,
                    const struct state_completion *done)
{
    struct item *item = LIST_ENTRY(task, struct item, task);

    item->is_due = done->rv == 0;
    node->backups->imported += done->rv == 0;
    note_end(node, item->page, done->rv);
}

static void write_state(struct node *node, const struct request *request,
                        struct item *item)
{
    struct state_request write = {.has_task = true,
                                  .value = item->state,
                                  .deadline_ms = request->deadline.key,
                                  .user = (uint64_t)(uintptr_t)&item->task};
    int rv;

    item->is_due = false;
    item->task.done = written;
    item->page->pending++;
    rv = import_address_write(node, item->record.id, item->record.created_epoch,
                              &write)
             ? states_start(node, &write)
             : ERR_BUSY;
    if (rv != 0) {
        note_end(node, item->page, rv);
    }
}

/* A large restore wakes sandboxes by alarms, since they could not all wait for
 * workers in the registry. */
static void release(struct node *node, struct item *item, struct buf *encoded)
{
    struct backup_record brief = item->record;
    struct command command = {.type = COMMAND_IMPORTED,
                              .id = brief.id,
                              .backup.run = item->page->run};
    bool sleeps = brief.sandbox.status == BACKUP_SLEEPING;
    bool sets_alarm = sleeps && alarms_are_wanted(node) &&
                      term_has(brief.sandbox.options, "timers");
    bool wakes = sleeps && item->page->wakes &&
                 options_have_outbox(brief.sandbox.options);
    const struct sandbox sandbox = {.options = brief.sandbox.options};
    int rv;

    if (wakes && !sets_alarm &&
        states_read_alarm(node, &sandbox, item->state).has_outbox_work) {
        brief.sandbox.status = BACKUP_ACTIVE;
    }
    if (item->state.size > 0) {
        import_note_saved(node, &item->record);
    }
    brief.sandbox.spec = brief.sandbox.options = bytes_of(NULL, 0);
    buf_clear(encoded);
    backup_record_encode(encoded, &brief);
    command.backup.record = buf_bytes(encoded);
    rv = buf_error(encoded);
    rv = rv != 0 ? rv : consensus_propose(node, &command, applied, item);
    note_start(item->page, rv);
    if (rv == 0 && sets_alarm) {
        alarms_set(node, &item->record, item->state);
    }
}

static void finish(struct node *node, struct request *request, int rv)
{
    if (rv == 0) {
        request_ok(node, request);
    } else if (rv == ERR_BADARG) {
        request_badarg(node, request, "bytes");
    } else {
        request_fail(node, request, rv);
    }
}

static void take_step(struct node *node, struct request *request,
                      struct import_page *page)
{
    const struct eviction_query query = {.after = page->first, .limit = 1};
    struct buf encoded;

    buf_init(&encoded, BACKUP_RECORD_SIZE_MAX);
    if (page->step++ == PAGE_WAITS) {
        note_start(page, eviction_scan(node, &query, scanned, page));
    }
    for (size_t i = 0; i < page->count; i++) {
        struct item *item = &page->items[i];

        if (item->is_due && page->step == PAGE_RELEASES) {
            release(node, item, &encoded);
        } else if (item->is_due && item->state.size > 0) {
            write_state(node, request, item);
        }
    }
    buf_close(&encoded);
    loop_wake(node->loop);
}

/* --- The call ------------------------------------------------------------- */

static bool take_items(struct node *node, struct import_page *page)
{
    struct fields fields = fields_of(blob_bytes(page->blob));

    while (fields_more(&fields) && page->count < IMPORT_PAGE_COUNT_MAX) {
        struct item *item = &page->items[page->count++];
        enum etf_type type;

        item->page = page;
        item->encoded = take_block(&fields, 1, BACKUP_RECORD_SIZE_MAX);
        item->state = take_block(&fields, 0, IMPORT_PAGE_SIZE_MAX);
        if (!import_decode(node, item->encoded, false, &item->record) ||
            item->record.kind != BACKUP_SANDBOX ||
            item->record.sandbox.status == BACKUP_IMPORTING ||
            (etf_type_of(item->state, &type) == 0 &&
             !backup_is_state(item->state, rng_next(&node->rng)))) {
            return false;
        }
        if (page->count == 1 ||
            bytes_compare(item->record.id, page->first) < 0) {
            page->first = item->record.id;
        }
    }
    return fields_end(&fields);
}

static int check_call(const struct node *node, const struct api_backup *given)
{
    size_t count = 0;

    LIST_FOREACH (link, &node->backups->import_pages) {
        count++;
    }
    if (given->bytes.size == 0 || given->bytes.size > IMPORT_PAGE_SIZE_MAX) {
        return ERR_BADARG;
    }
    if (count >= PAGES_MAX || !consensus_is_caught_up(node)) {
        return ERR_BUSY;
    }
    return mode_is_restoring(&node->machine) &&
                   node->machine.backups.run == given->run
               ? 0
               : ERR_IN_USE;
}

static void lead(struct node *node, struct request *request)
{
    const struct api_backup *given = &request->api.backup;
    int rv = check_call(node, given);
    struct import_page *page = rv == 0 ? mem_alloc(sizeof(*page)) : NULL;

    if (page == NULL) {
        finish(node, request, rv != 0 ? rv : ERR_NOMEM);
        return;
    }
    page->number = request->number;
    page->wakes = given->wakes;
    page->run = given->run;
    page->term = consensus_term(node);
    page->blob = blob_copy(given->bytes);
    list_init(&page->link);
    list_append(&node->backups->import_pages, &page->link);
    if (postgres_is_held(node)) {
        request_refuse(node, request, "held");
    } else if (page->blob == NULL || !take_items(node, page)) {
        finish(node, request, page->blob == NULL ? ERR_NOMEM : ERR_BADARG);
    }
    loop_wake(node->loop);
}

const struct handler backups_import_page_handlers[] = {
    {.type = API_BACKUP_IMPORT_PAGE, .repeat = HANDLER_AGAIN, .lead = lead},
    {0},
};

/* One step of one page in a turn. */
void import_pages_turn(struct node *node)
{
    struct list *all = &node->backups->import_pages;
    struct list *next;

    for (struct list *link = all->next; link != all; link = next) {
        struct import_page *page = LIST_ENTRY(link, struct import_page, link);
        struct request *request = requests_find(node, page->number);

        next = link->next;
        if (page->pending > 0) {
            continue;
        }
        if (request == NULL) {
            free_page(page);
        } else if (page->step == PAGE_RELEASES || !leads(node, page)) {
            finish(node, request, leads(node, page) ? page->rv : ERR_BUSY);
            free_page(page);
        } else if (page->step != PAGE_WAITS || !eviction_is_behind(node)) {
            take_step(node, request, page);
            return;
        }
    }
}

void import_pages_close(struct node *node)
{
    struct list *first;

    node->backups->is_closed = true;
    while ((first = list_take_first(&node->backups->import_pages)) != NULL) {
        free_page(LIST_ENTRY(first, struct import_page, link));
    }
}
