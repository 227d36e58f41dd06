/* SPDX-License-Identifier: Apache-2.0
 * Accounts for the files that this member has set aside (membership/rejoin.h).
 * They have a readable copy of states, also of those that were erased since, so
 * they are deleted once they are known to be redundant. That takes evidence
 * from two sides (test/sim/models/set_aside.py):
 *
 *   - The former member marked its files while it had no vote and no replica,
 *     as after a handover. A removal alone proves nothing: an operator may have
 *     accepted older copies while the member was away.
 *   - Today's log names the former member as no replica, and each state has a
 *     majority of its replicas connected. That must be the log of the same
 *     cluster: a recovered cluster may lack states that these files have.
 *
 * Files without any state go once the successor of their cluster serves.
 * Of a member that was removed without the mark, the latest files stay. Each
 * member tells the others what stays, for health and for erasures. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/descriptor.h"
#include "node/membership/aside_files.h"
#include "node/membership/membership.h"
#include "node/states/internal.h"
#include "node/states/sets/sets.h"
#include "registry/kept_states.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + 32,
    TELL_MS = 1000,
    LIST_MS = 5000, /* an operator may delete the files */
    RETRY_MS = 5000,
};

/* Shared with a thread, which writes only `files`. */
struct aside_job {
    struct node *node; /* NULL: the member has ended */
    uint64_t instance; /* to delete; 0: none */
    struct aside_files files;
    char dir[SETTINGS_PATH_SIZE_MAX + 1];
};

static bool is_named(const struct node *node, uint64_t id)
{
    const struct registry *registry = &node->machine.registry;
    const struct replica_group holders = evicted_holders_group(registry);

    return registry_states_at(registry, id) > 0 ||
           replica_group_has(&holders, id);
}

/* After a loss of entries, any disk may have states that the log doesn't
 * know. */
static bool has_lost_entries(const struct registry *registry)
{
    const struct evicted *evicted = registry->evicted;

    return kept_count(registry) > 0 ||
           (evicted != NULL && evicted->unsound[ENTRIES_MEMBERS] > 0 &&
            (kept_may_accept(evicted) || kept_has_accepted(evicted)));
}

/* --- The mark of the present files ---------------------------------------- */

static void path_of(const struct node *node, char ret_path[PATH_SIZE_MAX])
{
    (void)snprintf(ret_path, PATH_SIZE_MAX, "%s/" ASIDE_REDUNDANT_FILE,
                   node->settings->data_dir);
}

static void set_mark(struct node *node, bool is_redundant)
{
    struct set_aside *aside = &node->states->set_aside;
    char path[PATH_SIZE_MAX];
    bool is_done;

    if (aside->is_marked == is_redundant || node->now_ms < aside->mark_ms) {
        return;
    }
    path_of(node, path);
    if (is_redundant) {
        is_done = sys_write_file(path, bytes_of_string("\n")) == 0;
    } else {
        is_done =
            unlink(path) == 0 && sys_sync_dir(node->settings->data_dir) == 0;
    }
    aside->is_marked = access(path, F_OK) == 0;
    aside->mark_ms = is_done ? 0 : node->now_ms + RETRY_MS;
}

/* Until this member is ready, its registry may show replicas of the past. */
void set_aside_follow(struct node *node)
{
    if ((membership_roles(consensus_membership(node), node->self->id) &
         ROLES_VOTING) != 0) {
        set_mark(node, false);
    } else if (node->is_ready) {
        set_mark(node, !is_named(node, node->self->id) &&
                           !has_lost_entries(&node->machine.registry));
    }
}

/* --- What to delete ------------------------------------------------------- */

static bool are_states_reachable(const struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    const struct replica_group holders = evicted_holders_group(registry);

    for (uint32_t i = 0; i < registry->replica_sets.count; i++) {
        const struct replica_group *set = &registry->replica_sets.sets[i];

        if (set->count > 0 && set->states > 0 &&
            !replica_sets_has_majority(node, set->members, set->count)) {
            return false;
        }
    }
    return !has_lost_entries(registry) &&
           (holders.count == 0 ||
            replica_sets_has_majority(node, holders.members, holders.count));
}

static bool is_superseded(const struct aside_files *files,
                          const struct aside_folder *folder)
{
    for (uint32_t i = 0; folder->is_dropped && i < files->count; i++) {
        const struct aside_folder *other = &files->marked[i];

        if (other->is_dropped && other->cluster == folder->cluster &&
            other->index > folder->index) {
            return true;
        }
    }
    return false;
}

/* Returns the instance of a subdirectory to delete, or 0. Superseded ones come
 * first, while their successor is there. A spare has no log, and relies on the
 * members' word that no state lacks a replica. */
static uint64_t find_redundant(const struct node *node)
{
    const struct aside_files *files = &node->states->set_aside.files;
    uint64_t found = 0;

    if (node->is_ready ? !are_states_reachable(node)
                       : !readiness_is_covered_spare(node)) {
        return 0;
    }
    for (uint32_t i = 0; i < files->count; i++) {
        const struct aside_folder *folder = &files->marked[i];
        bool is_own = folder->cluster == membership_descriptor(node)->cluster;

        if (folder->is_succeeded && node->is_ready &&
            node->machine.database.rule == LEASE_RULE_ON &&
            node_may_serve(node, 0)) {
            return folder->instance;
        }
        /* A member that was alone has the mark only if it had no sandbox. */
        if (is_named(node, folder->id) || (!is_own && !folder->was_alone)) {
            continue;
        }
        if (is_own && is_superseded(files, folder)) {
            return folder->instance;
        }
        found = folder->is_redundant ? folder->instance : found;
    }
    return found;
}

/* --- The disk ------------------------------------------------------------- */

static void work(void *arg)
{
    struct aside_job *job = arg;

    if (job->instance != 0) {
        aside_files_delete(job->dir, job->instance);
    }
    aside_files_list(job->dir, &job->files);
}

static void finish(struct node *node, const struct aside_job *job)
{
    struct set_aside *aside = &node->states->set_aside;

    aside->job = NULL;
    aside->files = job->files;
    aside->tell_ms = node->now_ms;
    for (uint32_t i = 0; i < job->files.count; i++) {
        if (job->files.marked[i].instance == job->instance) {
            aside->delete_ms = node->now_ms + RETRY_MS;
            return;
        }
    }
    if (job->instance != 0) {
        log_line(LOG_INFO, "directory_deleted", "dir=%s/before-%016" PRIx64,
                 job->dir, job->instance);
    }
}

static void on_done(void *arg)
{
    struct aside_job *job = arg;

    if (job->node != NULL) {
        finish(job->node, job);
    }
    mem_free(job);
}

/* Deleting a big file takes seconds, so another thread does it. */
static void begin_job(struct node *node, uint64_t instance)
{
    struct aside_job *job = mem_alloc(sizeof(*job));

    if (job == NULL) {
        return;
    }
    job->node = node;
    job->instance = instance;
    (void)snprintf(job->dir, sizeof(job->dir), "%s", node->settings->data_dir);
    if (loop_work(node->loop, work, on_done, job) != 0) {
        mem_free(job);
        return;
    }
    node->states->set_aside.job = job;
    node->states->set_aside.list_ms = node->now_ms + LIST_MS;
}

/* --- The other members ---------------------------------------------------- */

/* Spares send this too, which take no part in the exchange of findings. */
void set_aside_tell(struct node *node, struct link *link)
{
    const struct set_aside *aside = &node->states->set_aside;

    if (aside->had_files && link != NULL && link->member != NULL) {
        links_send_binary(node, link, "set_aside",
                          bytes_of_string(aside->files.text));
    }
}

int set_aside_receive(struct node *node, struct link *link,
                      struct bytes content, struct blob *shared)
{
    (void)node;
    (void)shared;
    if (content.size >= sizeof(link->set_aside)) {
        return ERR_MALFORMED;
    }
    if (link->role == ROLE_MEMBER || link->join_ms != 0) {
        memset(link->set_aside, 0, sizeof(link->set_aside));
        if (content.size > 0) {
            memcpy(link->set_aside, content.data, content.size);
        }
    }
    return 0;
}

const char *states_set_aside(const struct node *node)
{
    return node->states->set_aside.files.text;
}

bool states_store_is_empty(const struct node *node)
{
    return state_db_is_empty(node->states->db);
}

/* --- Events --------------------------------------------------------------- */

/* Files are set aside only at a start. */
void set_aside_open(struct node *node)
{
    struct set_aside *aside = &node->states->set_aside;
    char path[PATH_SIZE_MAX];

    path_of(node, path);
    aside->is_marked = access(path, F_OK) == 0;
    aside_files_list(node->settings->data_dir, &aside->files);
    aside->had_files = aside->files.text[0] != '\0' || aside->files.count > 0;
}

void set_aside_tick(struct node *node)
{
    struct set_aside *aside = &node->states->set_aside;

    set_aside_follow(node);
    if (!aside->had_files) {
        return;
    }
    if (aside->job == NULL) {
        uint64_t instance =
            node->now_ms < aside->delete_ms ? 0 : find_redundant(node);

        if (instance != 0 || node->now_ms >= aside->list_ms) {
            begin_job(node, instance);
        }
    }
    if (node->now_ms >= aside->tell_ms) {
        aside->tell_ms = node->now_ms + TELL_MS;
        for (struct link *link = links_next(node, NULL); link != NULL;
             link = links_next(node, link)) {
            set_aside_tell(node, link);
        }
    }
}

/* Most nodes begin as an empty cluster of their own, or wait for a cluster on
 * an empty disk, and then restart to join. Their files have nothing to keep. */
static bool has_never_had_data(const struct node *node)
{
    bool is_alone = membership_descriptor(node)->cluster == 0
                        ? node->states->set_aside.is_store_new
                        : node->is_ready && node->members.count == 1;

    return is_alone && registry_has_no_sandbox(&node->machine.registry) &&
           !is_named(node, node->self->id);
}

void set_aside_close(struct node *node)
{
    if (node->states->set_aside.job != NULL) {
        node->states->set_aside.job->node = NULL;
    }
    if (node->begins_anew && has_never_had_data(node)) {
        set_mark(node, true);
    }
}
