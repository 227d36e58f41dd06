/* SPDX-License-Identifier: Apache-2.0
 * Deployments of users' releases (node/releases/README.md). The log
 * has the decisions (command/command_releases.c); a new leader needs nothing
 * else.
 *
 *   calls.c       the module `deployment`
 *   report.c      its answers
 *   census.c      counts the sandboxes of a deployment
 *   moves.c       moves them to the release that they need
 *   evidence.c    asks the workers for failures
 *   verdict.c     compares the canary with the other sandboxes
 *   controller.c  promotes, finishes, pauses and rolls back
 *   part.c        the part, and its metrics */
#ifndef QUORATE_NODE_RELEASES_RELEASES_H
#define QUORATE_NODE_RELEASES_RELEASES_H

struct node;

extern const struct part releases_part;

/* Once a turn. */
void releases_turn(struct node *node);

#endif
