/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/remedies.h"

#include "node/locks/locks.h"
#include "node/postgres/postgres.h"
#include "registry/lost_states.h"

#include <inttypes.h>

enum { TEXTS_SIZE_MAX = 64 * 1024, SANDBOXES_SEARCHED_MAX = 100000 };

/* Appends a word for a shell. Users choose ids, so a word that would need more
 * than quotes gives way to its placeholder. */
static void put_word(struct buf *text, struct bytes word,
                     const char *placeholder)
{
    bool is_plain = word.size > 0;

    for (size_t i = 0; i < word.size; i++) {
        uint8_t byte = word.data[i];

        is_plain &= byte >= ' ' && byte <= '~' && byte != '\'' && byte != '\\';
    }
    if (is_plain) {
        buf_printf(text, " '%.*s'", (int)word.size, (const char *)word.data);
    } else {
        buf_printf(text, " %s", placeholder);
    }
}

/* Without an id, the command lists the clusters in the database. */
static void adopt(const struct node *node, struct buf *text)
{
    buf_printf(text, "quorate store adopt");
    if (postgres_adoptable(node) != 0) {
        buf_printf(text, " --cluster %016" PRIx64, postgres_adoptable(node));
    }
}

static void for_held(const struct node *node, struct buf *text)
{
    if (!postgres_awaits_running(node)) {
        adopt(node, text);
    }
}

static void for_suspect(const struct node *node, struct buf *text)
{
    if (postgres_lacks_commits(node) && postgres_adoptable(node) != 0) {
        adopt(node, text);
        buf_printf(text, "  # on a new cluster");
    } else {
        buf_printf(text, "quorate store accept --dry-run");
    }
}

/* The cluster that has adopted these states may be running. */
static void for_fenced(const struct node *node, struct buf *text)
{
    if (postgres_log_is_outdated(node) || postgres_lacks_commits(node)) {
        adopt(node, text);
        buf_printf(text, "  # on a new cluster");
    }
}

static void for_restore(const struct node *node, struct buf *text)
{
    if (mode_is_adopting(&node->machine)) {
        buf_printf(text, "quorate store adopt --cluster %016" PRIx64,
                   node->machine.database.key);
    } else if (mode_is_restoring(&node->machine)) {
        buf_printf(text, "quorate backup restore URL --backup");
        put_word(text, bytes_of_string(node->machine.backups.restored_name),
                 "NAME");
        buf_printf(text, "  # with the same options");
    }
}

static const struct sandbox *find_failed(const struct registry *registry,
                                         bool is_lock)
{
    const struct sandbox *sandbox;
    size_t position = 0;

    for (int seen = 0;
         seen < SANDBOXES_SEARCHED_MAX &&
         (sandbox = map_next(&registry->sandboxes, &position)) != NULL;
         seen++) {
        if (sandbox->status == SANDBOX_FAILED && sandbox->is_lock == is_lock) {
            return sandbox;
        }
    }
    return NULL;
}

static void put_restore(const struct node *node, const struct sandbox *record,
                        struct buf *text)
{
    const struct backups_repositories *used = &node->machine.repositories;

    buf_printf(text, "quorate backup restore");
    put_word(text,
             bytes_of_string(used->count > 0 ? used->entries[0].location : ""),
             "URL");
    buf_printf(text, " --sandbox");
    put_word(text, record->id, "ID");
}

static void for_failed(const struct node *node, struct buf *text)
{
    const struct sandbox *sandbox = find_failed(&node->machine.registry, false);

    if (sandbox != NULL && lost_state_is_recorded(sandbox)) {
        put_restore(node, sandbox, text);
    } else if (sandbox != NULL) {
        buf_printf(text, "quorate sandbox show");
        put_word(text, sandbox->id, "ID");
    }
}

static void for_failed_lock(const struct node *node, struct buf *text)
{
    const struct sandbox *lock = find_failed(&node->machine.registry, true);

    if (lock != NULL && lost_state_is_recorded(lock)) {
        put_restore(node, lock, text);
    } else {
        buf_printf(text, "quorate locks");
    }
}

static void for_stalled_lock(const struct node *node, struct buf *text)
{
    uint32_t count;
    const struct sandbox *lock = locks_stalled(node, &count);

    if (lock != NULL) {
        buf_printf(text, "quorate lock show");
        put_word(text, lock->id, "ID");
    }
}

static void for_unreachable(const struct node *node, struct buf *text)
{
    const struct member *member;

    buf_printf(text, "quorate recover states");
    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        if (member != node->self && member->is_expected && !member->is_up) {
            put_word(text, member->name, "NAME@HOST");
        }
    }
    buf_printf(text, "  # only if they are permanently lost");
}

static const struct {
    const char *check;
    void (*put)(const struct node *node, struct buf *text);
    const char *command; /* if it needs no ids */
} rows[] = {
    {.check = "postgres_held", .put = for_held},
    {.check = "postgres_suspect", .put = for_suspect},
    {.check = "postgres_fenced", .put = for_fenced},
    {.check = "restore_incomplete", .put = for_restore},
    {.check = "sandboxes_failed", .put = for_failed},
    {.check = "locks_failed", .put = for_failed_lock},
    {.check = "lock_stalled", .put = for_stalled_lock},
    {.check = "evicted_unreachable", .put = for_unreachable},
    {.check = "evicted_lost", .command = "quorate recover evicted"},
    {.check = "states_without_entry",
     .command = "quorate recover evicted --adopt"},
    {.check = "work_held", .command = "quorate work list"},
};

static void put_command(const struct node *node, struct bytes check,
                        struct buf *text)
{
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        if (!bytes_is(check, rows[i].check)) {
            continue;
        }
        if (rows[i].put != NULL) {
            rows[i].put(node, text);
        } else {
            buf_printf(text, "%s", rows[i].command);
        }
    }
}

/* The buffer may move while it grows, so the pointers are set afterwards. */
void remedies_add(const struct node *node, struct health_finding *findings,
                  size_t count, struct buf *texts)
{
    const char *next;

    buf_init(texts, TEXTS_SIZE_MAX);
    for (size_t i = 0; i < count; i++) {
        put_command(node, findings[i].name, texts);
        buf_put_u8(texts, 0);
    }
    next = (const char *)texts->data;
    for (size_t i = 0; i < count && buf_error(texts) == 0; i++) {
        findings[i].command = bytes_of_string(next);
        next += findings[i].command.size + 1;
    }
}
