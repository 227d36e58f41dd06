/* SPDX-License-Identifier: Apache-2.0
 * The dashboard and its JSON API (docs/reference/http-api.md). Every answer
 * comes from this member's memory, and has only fields that are named here: no
 * states, specifications, failure reasons, settings or users' metadata.
 *
 *   www/           the files for the browser; the Makefile embeds them
 *   api.c          the paths of the API, and the fields of each
 *   sandboxes.c    the search for sandboxes, and one sandbox
 *   servers.c      the modules of servers, and their keys
 *   server.c       one server, as a worker has described it
 *   past_owners.h  the earlier owners of sandboxes
 *   traces.c       the spans of a sandbox
 *   events.c       recent log events
 *   part.c         feeds the earlier owners from the log; the API as a call */
#ifndef QUORATE_NODE_DASHBOARD_DASHBOARD_H
#define QUORATE_NODE_DASHBOARD_DASHBOARD_H

#include "http/site.h"

extern const struct part dashboard_part;

extern const struct http_file dashboard_files[];

/* Answers a path below HTTP_API_PATH. `arg` is the struct node. */
void dashboard_api(void *arg, const struct http_request *request,
                   struct http_answer *answer);

#endif
