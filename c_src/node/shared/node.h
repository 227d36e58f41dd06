/* SPDX-License-Identifier: Apache-2.0
 * One member: the state that all its parts share, and a pointer to the private
 * state of each part. That structure is defined in internal.h of the part's
 * folder, and no other folder uses its fields.
 *
 *   member.c    opens the parts, and calls them in each turn of the loop
 *   parts.h     the functions that a part can have
 *
 * docs/architecture.md describes the folders. */
#ifndef QUORATE_NODE_SHARED_NODE_H
#define QUORATE_NODE_SHARED_NODE_H

#include "base/map.h"
#include "base/rng.h"
#include "cluster/members.h"
#include "command/modes.h"
#include "io/loop.h"
#include "io/sys.h"
#include "node/shared/result.h"
#include "settings/cluster_settings.h"
#include "settings/settings.h"
#include "takeover/lease_limit.h"

#include <stdint.h>

struct link;
struct part;
struct request;

/* The private states of the parts, named after their folders. */
struct recorder;
struct backups_part;
struct calls;
struct configuration_part;
struct consensus;
struct dashboard;
struct eviction;
struct lifecycle;
struct links;
struct membership_part;
struct memory;
struct merging;
struct monitoring;
struct partitions;
struct postgres;
struct releases_part;
struct sandboxes;
struct locks;
struct scheduling;
struct security_part;
struct spans;
struct states;
struct tracing;
struct audit_log;
struct server_modules;
struct violations;
struct workers;

/* What the supervising Erlang node has last said about its worker. */
enum own_worker {
    OWN_WORKER_UNKNOWN,   /* nothing yet, or there is no such node */
    OWN_WORKER_STARTING,  /* its applications are starting */
    OWN_WORKER_DETACHED,  /* it has no lease */
    OWN_WORKER_ELSEWHERE, /* it has one from another member */
    OWN_WORKER_HERE
};

/* What that node's search for other clusters (`peers`) has last found. */
enum peer_search {
    PEER_SEARCH_NONE, /* no other cluster, or there is no such node */
    PEER_SEARCH_UNFINISHED,
    PEER_SEARCH_UNANSWERED,
    PEER_SEARCH_REFUSED,
    PEER_SEARCH_OTHER_CLUSTER
};

struct node {
    const struct settings *settings;
    struct cluster_settings cluster_settings; /* see NODE_SETTING() */
    const struct part *const *parts;          /* NULL-terminated */
    struct loop *loop;
    struct rng rng;
    uint64_t now_ms; /* time of this turn */
    uint64_t started_ms;
    bool has_database;     /* PostgreSQL was available at the last tick */
    bool is_database_down; /* calls don't wait for it; as of the last tick */
    /* When any member last found PostgreSQL locked, slow or unreachable
     * (node/postgres/trouble.c); 0: never. */
    uint64_t database_trouble_ms;
    struct lease_limit lease_limit;
    uint32_t inherited_version; /* of the cluster, by a takeover; or 0 */
    bool lacks_predecessor;     /* it has no states to take over */
    bool is_ready;              /* caught up with the log since the start */
    bool is_leaving; /* shutting down: gives back leases and leadership first */
    bool is_stopping; /* the loop ends */
    bool begins_anew; /* member_run() then opens it again */
    /* The open files aren't in the data directory, so a restart loses them. */
    bool is_dir_missing;
    bool is_disk_volatile; /* store/volatile_disk.h */
    int exit_code;
    enum own_worker own_worker;
    uint64_t own_worker_ms; /* when it was said */
    char own_node[256];     /* the name of that node; "": unknown */
    enum peer_search peer_search;
    bool awaits_peers;   /* that node has neither joined nor bootstrapped */
    bool is_beside_lost; /* it is connected to a cluster without a majority */
    bool has_neighbours; /* it is connected to nodes that form a cluster */
    bool has_namesake;   /* its data under another host name lie unused */
    bool in_release;     /* it is an OTP release */

    /* Settings that a small memory has lowered (node/memory/); 0: none. */
    struct {
        uint64_t snapshot_log_size;
        uint32_t sleeping_max;
    } lowered;

    struct members members;
    struct member *self;

    /* The replicated state. Only commands of the log change it. */
    struct command_machine machine;
    const struct command *command; /* the one being applied */
    struct map worker_locals;      /* locals.h; by worker name */

    struct result result; /* the term being built */

    struct {
        uint64_t calls;
        uint64_t failed_calls; /* for a reason that is not the caller's */
        uint64_t forwarded;
        uint64_t refused_frames;
        uint64_t forbidden; /* calls and messages refused by role */
        uint64_t unknown_messages;
        uint64_t moves_forbidden;  /* by modules of users */
        uint64_t dropped_commands; /* no capacity; the senders repeat them */
        uint64_t dropped_messages; /* to members; no capacity, repeated */
        uint64_t bad_calls;        /* with a wrong argument or option */
        uint64_t workers_hung;     /* kept their lease for too long */
        uint64_t workers_killed;   /* hung ones that were killed */
        uint64_t worker_calls;     /* by id, as the agents report them */
        uint64_t worker_calls_failed;
    } counters;

    struct recorder *recorder;
    struct backups_part *backups;
    struct calls *calls;
    struct configuration_part *configuration;
    struct consensus *consensus;
    struct dashboard *dashboard;
    struct eviction *eviction;
    struct lifecycle *lifecycle; /* member.c */
    struct links *links;
    struct membership_part *membership;
    struct memory *memory;
    struct merging *merging;
    struct monitoring *monitoring;
    struct partitions *partitions;
    struct postgres *postgres;
    struct releases_part *releases;
    struct sandboxes *sandboxes;
    struct locks *locks;
    struct scheduling *scheduling;
    struct security_part *security;
    struct spans *spans;
    struct states *states;
    struct tracing *tracing;
    struct audit_log *audit_log;
    struct server_modules *server_modules;
    struct violations *violations;
    struct workers *workers;
};

/* The value of one of CLUSTER_SETTINGS: the cluster's, or else the member's. */
#define NODE_SETTING(node, name)               \
    ((node)->cluster_settings.name.is_set      \
         ? (node)->cluster_settings.name.value \
         : (uint32_t)(node)->settings->name)

static inline uint64_t node_snapshot_log_size(const struct node *node)
{
    return node->lowered.snapshot_log_size != 0
               ? node->lowered.snapshot_log_size
               : node->settings->snapshot_log_size;
}

static inline uint32_t node_sleeping_max(const struct node *node)
{
    return node->lowered.sleeping_max != 0 ? node->lowered.sleeping_max
                                           : node->settings->sleeping_max;
}

static inline bool node_has_database_trouble(const struct node *node)
{
    const uint64_t recent_ms = 3000; /* several probes */

    return node->database_trouble_ms != 0 &&
           node->now_ms < node->database_trouble_ms + recent_ms;
}

/* Returns whether this member has applied a cluster version in which it serves.
 * Until then it only votes, replicates the log, and reports on itself. */
static inline bool node_is_at_floor(const struct node *node)
{
    return node->machine.version >= COMMAND_VERSION_FLOOR;
}

/* Returns whether this is a new cluster of listed members, which waits for
 * `quorate init`. */
static inline bool node_is_unfounded(const struct node *node)
{
    return !node->settings->found && node->settings->member_count > 1 &&
           command_is_new(&node->machine) &&
           !mode_awaits_members(&node->machine);
}

/* Returns whether this is a new cluster that creates nothing before it has its
 * first members, or is founded. */
static inline bool node_awaits_members(const struct node *node)
{
    return mode_awaits_members(&node->machine) || node_is_unfounded(node) ||
           (node->settings->cluster_size > 1 && command_is_new(&node->machine));
}

/* Returns whether this member is a new cluster of its own, while its node looks
 * for peers. Their cluster may have what this one lacks. */
static inline bool node_is_unjoined(const struct node *node)
{
    return node->awaits_peers && command_is_new(&node->machine);
}

/* Returns whether an epoch that this member doesn't know may be current. */
static inline bool node_may_miss_epochs(const struct node *node)
{
    return node_is_unjoined(node) || node_awaits_members(node);
}

/* Returns whether this is an empty cluster that creates no sandbox before a
 * backup is restored. */
static inline bool node_awaits_restore(const struct node *node)
{
    return node->settings->await_restore &&
           !mode_is_stopped_or_restoring(&node->machine) &&
           node->machine.backups.restored_ms == 0 &&
           node->machine.backups.last[BACKUPS_CREATE].time_ms == 0 &&
           registry_has_no_sandbox(&node->machine.registry);
}

/* Listed members that all return with empty disks calculate their old cluster
 * id again. Returns whether a cluster of this id and this first epoch (0:
 * unknown) is such a predecessor, whose states this cluster lacks. */
static inline bool node_has_forgotten(const struct node *node, uint64_t born)
{
    const struct command_machine *machine = &node->machine;

    return born != 0 && machine->first_epoch != 0 &&
           born != machine->first_epoch &&
           machine->backups.ancestor_count == 0 &&
           !mode_is_stopped_or_restoring(machine);
}

/* Returns whether this member may answer for its cluster, and no other cluster
 * can take over within this time. Always true without the rule on leases. */
static inline bool node_may_serve(const struct node *node, uint64_t for_ms)
{
    return lease_limit_covers(&node->lease_limit, &node->machine.database,
                              mode_is_adopting_first(&node->machine),
                              node->now_ms + for_ms);
}

/* Returns whether the search for peers is complete, and has found no other
 * cluster of this name. A standalone member doesn't search. */
static inline bool node_has_no_other_cluster(const struct node *node)
{
    const uint64_t valid_ms = 5000; /* the node repeats it every second */

    return node->peer_search == PEER_SEARCH_NONE &&
           (!node->settings->supervised ||
            (node->own_worker != OWN_WORKER_UNKNOWN &&
             node->now_ms - node->own_worker_ms < valid_ms));
}

/* Says why there may be another cluster. */
static inline const char *node_peers_text(const struct node *node)
{
    static const char *const texts[] = {
        [PEER_SEARCH_NONE] = "the node is looking for peers",
        [PEER_SEARCH_UNFINISHED] = "the node is looking for peers",
        [PEER_SEARCH_UNANSWERED] = "a name or host in `peers` doesn't answer",
        [PEER_SEARCH_REFUSED] = "a member in `peers` refuses this node",
        [PEER_SEARCH_OTHER_CLUSTER] = "a peer has a cluster to join"};

    return texts[node->peer_search];
}

/* Logs an error, and ends the member with an exit code after this callback. */
void node_fail(struct node *node, int exit_code, const char *event,
               const char *why);

#endif
