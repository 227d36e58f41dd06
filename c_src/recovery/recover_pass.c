/* SPDX-License-Identifier: Apache-2.0
 * Finds the newest copy of each state in the remaining directories. It reads a
 * page of states at a time, so that millions take little time and memory. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "recovery/recover.h"
#include "registry/conflict_copies.h"
#include "registry/lost_states.h"

#include <inttypes.h>

enum { PAGE_MAX = 1024 };

struct page {
    struct recover *recover;
    const struct recover_pass *pass;
    struct buf *error;
    size_t count;
    struct sandbox sandboxes[PAGE_MAX]; /* their bytes are borrowed */
    struct recover_found found[PAGE_MAX];
    uint32_t asked[PAGE_MAX]; /* replicas in force */
    struct survivor_version versions[PAGE_MAX];
};

static bool is_replica(const struct sandbox *sandbox, uint64_t id)
{
    return u64_is_among(id, sandbox->replicas, sandbox->replica_count);
}

/* Returns whether a member may have got the state of a sandbox that moves. */
static bool is_next_replica(const struct sandbox *sandbox, uint64_t id)
{
    for (uint32_t i = 0; sandbox->next != NULL && i < sandbox->next->count;
         i++) {
        if (sandbox->next->replicas[i] == id) {
            return true;
        }
    }
    return false;
}

/* Judges a state by how many of its current replicas are among the directories
 * (`asked`). If a majority is missing, it may have had a newer write. */
static enum recover_find judge(const struct sandbox *sandbox, uint32_t asked,
                               bool has_copy)
{
    uint32_t lost = sandbox->replica_count - asked;

    ensure(asked <= sandbox->replica_count);
    if (lost_state_is_recorded(sandbox)) {
        return RECOVER_LOST;
    }
    if (database_is_among(sandbox->replicas, sandbox->replica_count)) {
        return RECOVER_KEPT;
    }
    if (sandbox->replica_count > 0 && asked == 0 && !has_copy) {
        return RECOVER_LOST;
    }
    if (!has_copy) {
        return sandbox->has_state ? RECOVER_LOST : RECOVER_NONE;
    }
    return lost > sandbox->replica_count / 2U ? RECOVER_BEHIND : RECOVER_KEPT;
}

static int fail(const struct page *page, const struct sandbox *sandbox, int rv)
{
    if (registry_id_is_reserved(sandbox->id)) {
        buf_printf(page->error, "conflict copy %" PRIu64 ": %s",
                   sandbox->created_epoch, err_text(rv));
    } else {
        buf_printf(page->error, "the state of sandbox %.*s: %s",
                   (int)sandbox->id.size, (const char *)sandbox->id.data,
                   err_text(rv));
    }
    return rv;
}

/* Reads the states that `versions` names, and notes those that are newer. */
static int read_versions(struct page *page, struct survivor *survivor)
{
    int rv = survivor_versions(survivor, page->versions, page->count);

    for (size_t i = 0; rv == 0 && i < page->count; i++) {
        const struct survivor_version *version = &page->versions[i];
        struct recover_found *found = &page->found[i];

        if (version->rv != 0) {
            return fail(page, &page->sandboxes[i], version->rv);
        }
        if (version->has_version &&
            (found->holder == NULL ||
             state_stamp_compare(version->stamp, found->stamp) > 0)) {
            found->holder = survivor;
            found->stamp = version->stamp;
        }
    }
    return rv;
}

static int read_replicas(struct page *page, struct survivor *survivor)
{
    uint64_t id = survivor->descriptor.id;

    for (size_t i = 0; i < page->count; i++) {
        const struct sandbox *sandbox = &page->sandboxes[i];

        if (is_replica(sandbox, id)) {
            page->asked[i]++;
        }
        page->versions[i].sandbox =
            is_replica(sandbox, id) || is_next_replica(sandbox, id) ? sandbox
                                                                    : NULL;
    }
    return read_versions(page, survivor);
}

static int read_other_copies(struct page *page, struct survivor *survivor)
{
    for (size_t i = 0; i < page->count; i++) {
        const struct sandbox *sandbox = &page->sandboxes[i];
        struct recover_found *found = &page->found[i];

        if (found->holder == NULL && sandbox->replica_count > 0 &&
            !lost_state_is_recorded(sandbox) &&
            !database_is_among(sandbox->replicas, sandbox->replica_count)) {
            found->is_from_other = true;
        }
        page->versions[i].sandbox = found->is_from_other ? sandbox : NULL;
    }
    return read_versions(page, survivor);
}

/* Makes one of a sandbox's replicas count as present. False: the command for
 * the log has no space for it. */
static bool make_present(struct recover *recover, const struct sandbox *sandbox)
{
    for (size_t i = 0; i < recover->present_count; i++) {
        if (is_replica(sandbox, recover->present[i])) {
            return true;
        }
    }
    if (recover->present_count == RECOVER_DIRS_MAX) {
        return false;
    }
    recover->present[recover->present_count++] = sandbox->replicas[0];
    return true;
}

static int end_page(void *arg)
{
    struct page *page = arg;
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < page->recover->count; i++) {
        rv = read_replicas(page, &page->recover->survivors[i]);
    }
    for (size_t i = 0;
         rv == 0 && page->recover->takes_any_copy && i < page->recover->count;
         i++) {
        rv = read_other_copies(page, &page->recover->survivors[i]);
    }
    for (size_t i = 0; rv == 0 && i < page->count; i++) {
        const struct sandbox *sandbox = &page->sandboxes[i];
        struct recover_found *found = &page->found[i];

        if (found->is_from_other && found->holder != NULL) {
            found->find = make_present(page->recover, sandbox) ? RECOVER_BEHIND
                                                               : RECOVER_LOST;
        } else {
            found->find = judge(sandbox, page->asked[i], found->holder != NULL);
        }
        rv = page->pass->visit(page->pass->arg, sandbox, found);
        if (rv != 0) {
            return fail(page, sandbox, rv);
        }
    }
    page->count = 0;
    return rv;
}

static int add(void *arg, const struct sandbox *sandbox)
{
    struct page *page = arg;

    ensure(page->count < PAGE_MAX);
    page->sandboxes[page->count] = *sandbox;
    page->found[page->count] = (struct recover_found){.holder = NULL};
    page->asked[page->count] = 0;
    return ++page->count < PAGE_MAX ? 0 : end_page(page);
}

static int visit_loaded(struct page *page, const struct registry *registry)
{
    const struct sandbox *sandbox;
    size_t position = 0;
    int rv = 0;

    while (rv == 0 &&
           (sandbox = map_next(&registry->sandboxes, &position)) != NULL) {
        rv = add(page, sandbox);
    }
    return rv != 0 ? rv : end_page(page);
}

/* Conflict copies are stored like states. */
static int visit_copies(struct page *page, const struct registry *registry)
{
    LIST_FOREACH (link, &registry->copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);
        const struct sandbox stored = {.id = registry_key_of_copy(copy),
                                       .created_epoch = copy->number,
                                       .epoch = copy->number,
                                       .replica_set = copy->replica_set,
                                       .next = copy->next,
                                       .replicas = copy->replicas,
                                       .replica_count = copy->replica_count};
        int rv = add(page, &stored);

        if (rv != 0) {
            return rv;
        }
    }
    return end_page(page);
}

int recover_visit(struct recover *recover, const struct recover_pass *pass,
                  struct buf *error)
{
    struct evicted_walk walk = recover_walk(recover, pass->log);
    struct page *page = mem_alloc(sizeof(*page));
    int rv = ERR_NOMEM;

    if (page != NULL) {
        page->recover = recover;
        page->pass = pass;
        page->error = error;
        walk.target = pass->fills_entries ? pass->log : NULL;
        walk.sums = pass->sums;
        walk.visit = add;
        walk.end_page = end_page;
        walk.arg = page;
        rv = visit_loaded(page, walk.registry);
        rv = rv != 0 ? rv : visit_copies(page, walk.registry);
        rv = rv != 0 ? rv : evicted_walk(&walk);
    }
    rv = rv != 0 ? rv : survivor_await_writes(pass->log);
    if (rv != 0 && error->size == 0) {
        buf_printf(error, "the states and entries in %s: %s", pass->log->dir,
                   err_text(rv));
    }
    mem_free(page);
    return rv;
}
