/* SPDX-License-Identifier: Apache-2.0
 * The hold of the cluster version. It has to be in the log, so that it outlasts
 * every member, but a held cluster can't have a new command. So it is the nonce
 * of a session (command/sessions.h) that belongs to no member. All releases
 * replicate that session and keep it in snapshots, and nothing else reads it.
 *
 *   nonce = end of the holder's id:32  random:30  1:1  is_held:1
 *
 * The holder also has the file `hold_version`, which an operator may create
 * before the member starts. A new file becomes a hold in the log. Then the file
 * names that entry, and a later release in the log deletes the file. */
#include "api/results.h"
#include "base/err.h"
#include "node/membership/internal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define HOLD_SESSION UINT64_MAX

enum {
    PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + 32,
    TEXT_SIZE_MAX = 64,
    SUBMIT_MS = 250,
    COMMIT_MS = 4000, /* less than the timeout of a call */
};

static_assert(MEMBERSHIP_VOTERS_MAX + MEMBERSHIP_LEARNERS_MAX < SESSIONS_MAX,
              "the sessions of members must not displace the hold");

static struct version_hold *hold_of(const struct node *node)
{
    return &node->membership->versions.hold;
}

/* --- The log -------------------------------------------------------------- */

static bool holds(uint64_t nonce)
{
    return (nonce & 1) != 0;
}

/* All 0: the version was never held. */
static struct session logged(const struct node *node)
{
    const struct sessions *sessions = &node->machine.sessions;

    for (uint32_t i = 0; i < sessions->count; i++) {
        if (sessions->items[i].member == HOLD_SESSION) {
            return sessions->items[i];
        }
    }
    return (struct session){0};
}

/* A member applies its log only once it has a leader, but below the floor it
 * must know of a hold before it helps to elect one. */
static void search_stored(struct node *node)
{
    struct version_hold *hold = hold_of(node);
    struct bytes batch;

    for (uint64_t index = node->machine.applied_index + 1;
         consensus_peek_stored(node, index, &batch); index++) {
        struct cursor cursor = cursor_of(batch);
        struct command command;

        while (command_decode(&cursor, &command) == 0) {
            if (command.type == COMMAND_OPEN_SESSION &&
                command.member.id == HOLD_SESSION) {
                hold->stored_nonce = command.member.nonce;
                hold->stored_index = index;
            }
        }
    }
}

static bool is_logged(const struct node *node)
{
    const struct version_hold *hold = hold_of(node);

    return holds(node->machine.applied_index < hold->stored_index
                     ? hold->stored_nonce
                     : logged(node).nonce);
}

static void want(struct node *node, bool is_held)
{
    hold_of(node)->wanted = node->self->id << 32 |
                            (rng_next(&node->rng) & 0xfffffffc) |
                            (is_held ? 3U : 2U);
    hold_of(node)->submit_ms = 0;
}

static void submit(struct node *node)
{
    struct version_hold *hold = hold_of(node);
    const struct command command = {
        .type = COMMAND_OPEN_SESSION,
        .member = {.id = HOLD_SESSION, .nonce = hold->wanted}};

    if (hold->wanted != 0 && consensus_leader(node) != 0 &&
        node->now_ms >= hold->submit_ms) {
        hold->submit_ms = node->now_ms + SUBMIT_MS;
        if (!holds(hold->wanted)) {
            version_wait_release(node);
        }
        consensus_submit(node, &command);
    }
}

/* --- The file ------------------------------------------------------------- */

static void path_of(const struct node *node, char ret_path[PATH_SIZE_MAX])
{
    (void)snprintf(ret_path, PATH_SIZE_MAX, "%s/%s", node->settings->data_dir,
                   VERSIONS_HOLD_FILE);
}

static int write_file(struct node *node, uint64_t index)
{
    char path[PATH_SIZE_MAX];
    char text[TEXT_SIZE_MAX];

    path_of(node, path);
    (void)snprintf(text, sizeof(text), "%016" PRIx64 " %" PRIu64 "\n",
                   node->membership->descriptor.cluster, index);
    return sys_write_file(path, bytes_of_string(text));
}

static int remove_file(struct node *node)
{
    char path[PATH_SIZE_MAX];

    path_of(node, path);
    if (unlink(path) != 0 && errno != ENOENT) {
        return ERR_IO;
    }
    hold_of(node)->has_file = false;
    return sys_sync_dir(node->settings->data_dir);
}

void version_hold_open(struct node *node)
{
    struct version_hold *hold = hold_of(node);
    char path[PATH_SIZE_MAX];
    struct buf text;
    int rv;

    path_of(node, path);
    list_init(&hold->calls);
    hold->has_file = access(path, F_OK) == 0;
    if (node->membership->descriptor.version < COMMAND_VERSION_FLOOR) {
        search_stored(node);
    }
    hold->was_held = version_hold_is_on(node);
    buf_init(&text, TEXT_SIZE_MAX + 1);
    rv = sys_read_file(path, TEXT_SIZE_MAX, &text);
    buf_put_u8(&text, 0);
    if (rv == 0 && buf_error(&text) == 0) {
        char *rest = NULL;

        hold->file_cluster = strtoull((const char *)text.data, &rest, 16);
        hold->file_index = strtoull(rest, NULL, 10);
    }
    buf_close(&text);
}

bool version_hold_has_new_file(const struct node *node)
{
    const struct version_hold *hold = hold_of(node);

    return hold->has_file &&
           (hold->file_index == 0 ||
            hold->file_cluster != node->membership->descriptor.cluster ||
            (node->is_ready && logged(node).index < hold->file_index));
}

/* --- Who holds it --------------------------------------------------------- */

bool version_hold_is_on(const struct node *node)
{
    return hold_of(node)->has_file || is_logged(node);
}

bool version_hold_forbids(const struct node *node, uint32_t version)
{
    return version > COMMAND_VERSION_FLOOR ? version_hold_is_on(node)
                                           : is_logged(node);
}

bool version_hold_is_committed(const struct node *node)
{
    return holds(logged(node).nonce) && !version_hold_has_new_file(node);
}

bool versions_are_held(const struct node *node)
{
    uint64_t nonce = logged(node).nonce;

    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->member != NULL && link->version.is_held &&
            (uint32_t)link->member->id == nonce >> 32) {
            return hold_of(node)->has_file; /* the holder reports it */
        }
    }
    return version_hold_is_on(node);
}

/* --- Following the log ---------------------------------------------------- */

static void follow_log(struct node *node)
{
    struct version_hold *hold = hold_of(node);
    struct session session = logged(node);

    if (hold->wanted != 0 && session.nonce == hold->wanted) {
        hold->wanted = 0;
        if (hold->has_file && holds(session.nonce)) {
            hold->file_cluster = node->membership->descriptor.cluster;
            hold->file_index = session.index;
            /* After an error the next start holds the version again. */
            (void)write_file(node, session.index);
        }
    }
    if (hold->wanted != 0 || !node->is_ready) {
        return;
    }
    if (version_hold_has_new_file(node)) {
        want(node, true);
    } else if (!holds(session.nonce) && hold->has_file) {
        (void)remove_file(node); /* until it succeeds, the finding stays */
    }
}

/* A hold that is not committed stays in the file. A release is given up, but
 * may still be committed if it was submitted. */
static void answer_calls(struct node *node)
{
    struct version_hold *hold = hold_of(node);
    bool has_failed = hold->wanted != 0 && !holds(hold->wanted);
    struct list *first;

    if (has_failed) {
        hold->wanted = 0;
    }
    while ((first = list_take_first(&hold->calls)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);

        if (has_failed) {
            request_fail(node, request,
                         hold->submit_ms == 0 ? ERR_NO_QUORUM : ERR_TIMEOUT);
        } else {
            versions_put_info(node, result_begin(node));
            request_finish(node, request);
        }
    }
}

void version_hold_tick(struct node *node)
{
    struct version_hold *hold = hold_of(node);

    follow_log(node);
    if (hold->was_held != version_hold_is_on(node)) {
        hold->was_held = !hold->was_held;
        log_line(LOG_INFO,
                 hold->was_held ? "cluster_version_held"
                                : "cluster_version_free",
                 "version=%u", node->machine.version);
    }
    versions_tell_hold(node);
    if (hold->wanted == 0 || node->now_ms >= hold->answer_ms) {
        answer_calls(node);
    }
    submit(node);
}

/* --- Calls ---------------------------------------------------------------- */

/* Appends the error, if there is one. */
static void check_call(const struct node *node, bool is_hold,
                       struct buf *result)
{
    const struct version_hold *hold = hold_of(node);

    if (is_hold && node->machine.version >= command_version_known()) {
        results_put_error(result, "already_raised");
    } else if (membership_is_spare(node)) {
        results_put_error(result, "spare_member");
    } else if (!node_is_at_floor(node)) {
        results_put_error_code(result, ERR_NO_QUORUM);
    } else if ((is_hold &&
                node->membership->descriptor.version > node->machine.version) ||
               (!list_is_empty(&hold->calls) &&
                holds(hold->wanted) != is_hold)) {
        /* A raise, or the opposite call, is under way. */
        results_put_error_code(result, ERR_BUSY);
    }
}

static void start_call(struct node *node, struct request *request)
{
    struct version_hold *hold = hold_of(node);
    bool is_hold = request->api.type == API_HOLD_VERSION;
    struct buf *result = result_begin(node);
    int rv = 0;

    check_call(node, is_hold, result);
    if (result->size > 0) {
        request_finish(node, request);
        return;
    }
    if (is_hold || version_hold_has_new_file(node)) {
        rv = is_hold ? write_file(node, 0) : remove_file(node);
    }
    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    if (is_hold) {
        hold->has_file = true;
        hold->file_index = 0;
    }
    if (list_is_empty(&hold->calls)) {
        want(node, is_hold);
        hold->answer_ms = node->now_ms + COMMIT_MS;
    }
    list_append(&hold->calls, &request->queue);
}

const struct handler version_hold_handlers[] = {
    {.type = API_HOLD_VERSION, .start = start_call},
    {.type = API_RELEASE_VERSION, .start = start_call},
    {0},
};
