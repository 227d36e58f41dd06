/* SPDX-License-Identifier: Apache-2.0
 * The lines between a supervised member and its Erlang node
 * (quorate_member.erl), after the start. Both sides ignore lines that they
 * don't know.
 *
 *   in    worker WORD    enum own_worker, every second
 *         node NAME      its name, at the start
 *         peers WORD     enum peer_search, before `worker`; then ` waits` until
 *                        the node has joined or bootstrapped a cluster
 *         beside WORD    `lost`: a connected node belongs to another cluster,
 *                        which has lost its majority; `nodes`: there are other
 *                        connected nodes; otherwise `none`
 *         namesake       at the start: see `has_namesake` of struct node
 *         release        at the start: the node is an OTP release
 *         stopping MS    the node has begun to stop, and has this much time
 *         stop           it needs the member no longer; as the end of the input
 *         cookies A\tB   its cookie, and the alternate cookie or nothing
 *   out   stops          the answer to `stop`
 *         unused NAMES   at the start: variables without an effect
 *         serves         the worker should attach to this member */
#include "node/internal.h"
#include "node/links/secrets.h"
#include "node/membership/membership.h"
#include "node/postgres/postgres.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PAUSE_MIN_MS = 1000, PAUSE_MAX_MS = 60000 };

static void say(const char *line)
{
    (void)puts(line); /* the node may be gone */
    (void)fflush(stdout);
}

static void take_cookies(struct node *node, const char *text)
{
    const char *tab = strchr(text, '\t');

    if (tab != NULL) {
        secrets_set_default(node, bytes_of(text, (size_t)(tab - text)),
                            bytes_of_string(tab + 1));
    }
}

static void take_peers(struct node *node, const char *text)
{
    static const char *const words[] = {[PEER_SEARCH_NONE] = "none",
                                        [PEER_SEARCH_UNFINISHED] = "searching",
                                        [PEER_SEARCH_UNANSWERED] = "unanswered",
                                        [PEER_SEARCH_REFUSED] = "refused",
                                        [PEER_SEARCH_OTHER_CLUSTER] =
                                            "other_cluster"};
    size_t size = strcspn(text, " ");

    node->peer_search = PEER_SEARCH_UNFINISHED;
    node->awaits_peers = strcmp(text + size, " waits") == 0;
    for (int i = PEER_SEARCH_NONE; i <= PEER_SEARCH_OTHER_CLUSTER; i++) {
        if (bytes_is(bytes_of(text, size), words[i])) {
            node->peer_search = (enum peer_search)i;
        }
    }
}

static void take_line(struct node *node, const char *line)
{
    static const char stopping[] = "stopping ";
    static const char cookies[] = "cookies ";
    static const char peers[] = "peers ";
    static const char beside[] = "beside ";
    static const char name[] = "node ";
    static const char *const workers[] = {
        [OWN_WORKER_STARTING] = "worker starting",
        [OWN_WORKER_DETACHED] = "worker detached",
        [OWN_WORKER_ELSEWHERE] = "worker elsewhere",
        [OWN_WORKER_HERE] = "worker here"};

    if (strncmp(line, stopping, sizeof(stopping) - 1) == 0) {
        shutdown_announce(node, strtoul(line + sizeof(stopping) - 1, NULL, 10));
    } else if (strncmp(line, cookies, sizeof(cookies) - 1) == 0) {
        take_cookies(node, line + sizeof(cookies) - 1);
    } else if (strncmp(line, peers, sizeof(peers) - 1) == 0) {
        take_peers(node, line + sizeof(peers) - 1);
    } else if (strncmp(line, name, sizeof(name) - 1) == 0) {
        (void)snprintf(node->own_node, sizeof(node->own_node), "%s",
                       line + sizeof(name) - 1);
    } else if (strncmp(line, beside, sizeof(beside) - 1) == 0) {
        node->is_beside_lost = strcmp(line + sizeof(beside) - 1, "lost") == 0;
        node->has_neighbours = strcmp(line + sizeof(beside) - 1, "none") != 0;
    } else if (strcmp(line, "namesake") == 0) {
        node->has_namesake = true;
    } else if (strcmp(line, "release") == 0) {
        node->in_release = true;
    } else if (strcmp(line, "no epmd") == 0) {
        node->lifecycle->supervisor.has_no_epmd = true;
    } else if (strcmp(line, "stop") == 0) {
        say("stops");
        shutdown_begin(node, true);
    }
    for (int i = OWN_WORKER_STARTING; i <= OWN_WORKER_HERE; i++) {
        if (strcmp(line, workers[i]) == 0) {
            node->own_worker = (enum own_worker)i;
            node->own_worker_ms = node->now_ms;
        }
    }
}

void supervisor_input(struct node *node, struct bytes bytes)
{
    struct supervisor *supervisor = &node->lifecycle->supervisor;

    node->now_ms = loop_now_ms(node->loop);
    if (bytes.size == 0) {
        log_line(LOG_INFO, "supervisor_gone", "why=\"end of standard input\"");
        shutdown_begin(node, true);
    }
    for (size_t i = 0; i < bytes.size; i++) {
        if (bytes.data[i] == '\n') {
            supervisor->line[supervisor->size] = '\0';
            take_line(node, supervisor->line);
            explicit_bzero(supervisor->line, supervisor->size);
            supervisor->size = 0;
        } else if (supervisor->size + 1 < sizeof(supervisor->line)) {
            supervisor->line[supervisor->size++] = (char)bytes.data[i];
        }
    }
}

/* Only the member on its host sees a node crash, and can kill a frozen one. The
 * pauses grow, since each attempt that fails delays a renewal of the lease. */
void supervisor_tick(struct node *node)
{
    struct supervisor *supervisor = &node->lifecycle->supervisor;

    if (node->own_worker == OWN_WORKER_HERE) {
        supervisor->pause_ms = 0;
    }
    if (node->own_worker != OWN_WORKER_ELSEWHERE || !node->is_ready ||
        node->is_leaving || !node->self->is_expected ||
        membership_is_outdated(node) || !consensus_has_quorum(node) ||
        !postgres_allows_lease(node, NULL) ||
        node->machine.applied_index < consensus_commit_index(node) ||
        node->now_ms < supervisor->invite_ms) {
        return;
    }
    supervisor->pause_ms =
        size_min(2 * supervisor->pause_ms + PAUSE_MIN_MS, PAUSE_MAX_MS);
    supervisor->invite_ms = node->now_ms + supervisor->pause_ms;
    say("serves");
}
