/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/cluster.h"

#include "base/ascii.h"
#include "base/err.h"
#include "base/fields.h"
#include "command/command.h"
#include "etf/reader.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { POLL_MS = 50, SETTLE_MS = 1000 };

struct cluster_text cluster_text(uint64_t id)
{
    struct cluster_text text;

    (void)snprintf(text.text, sizeof(text.text), "%016" PRIx64, id);
    return text;
}

/* 0 if it is no cluster. */
static uint64_t cluster_of(struct bytes term)
{
    struct cluster_text id;

    ascii_copy(id.text, sizeof(id.text), term_binary(term));
    return strtoull(id.text, NULL, 16);
}

/* Reads a list of clusters, or of tuples that begin with one. */
static size_t read_clusters(struct bytes list, uint64_t *ids, size_t count_max)
{
    size_t count = 0;

    TERM_FOREACH (raw, list) {
        if (count < count_max) {
            ids[count++] = cluster_of(
                term_has_type(raw, ETF_TUPLE) ? term_at(raw, 0) : raw);
        }
    }
    return count;
}

static int ask_look(struct member_session *session, struct cluster_view *view)
{
    struct session_answer answer;
    struct bytes map;
    int rv = session_ask(session, "cluster_merger", "look", &answer);

    if (rv != 0) {
        return rv;
    }
    map = answer.term;
    if (descriptor_parse(term_get_binary(map, "identity"), &view->member) !=
        0) {
        return session_unexpected(session, &answer);
    }
    view->cluster.id = cluster_of(term_get(map, "cluster"));
    view->cluster.born = term_get_u64(map, "born");
    view->merged_count =
        read_clusters(term_get(map, "wards"), view->merged, MERGE_SOURCES_MAX);
    view->version = (uint32_t)term_get_u64(map, "version");
    view->is_merging = !term_is(term_get(map, "phase"), "works");
    view->applied_epoch = term_get_u64(map, "epoch");
    view->leases = term_get_u64(map, "leases");
    return 0;
}

static void take_text(struct bytes map, const char *key, char *text,
                      size_t size)
{
    ascii_copy(text, size, term_get_binary(map, key));
}

static void take_repository(struct backups_repositories *used, struct bytes row)
{
    if (used->count < BACKUPS_REPOSITORIES_MAX) {
        struct backups_repository *entry = &used->entries[used->count++];

        entry->id = term_get_u64(row, "id");
        entry->place = term_get_u64(row, "place");
        take_text(row, "location", entry->location, sizeof(entry->location));
        take_text(row, "name", entry->name, sizeof(entry->name));
    }
}

static void take_past(struct bytes status, struct cluster_view *view)
{
    struct bytes map = term_get(status, "lineage");

    view->cluster.ancestor_count = (uint8_t)read_clusters(
        term_get(term_get(status, "restore"), "ancestors"),
        view->cluster.ancestors, BACKUPS_ANCESTORS_MAX);
    view->cluster.lineage = (struct backups_lineage){
        .key = term_get_u64(map, "key"),
        .id = term_get_u64(map, "id"),
        .restored_ms = term_get_u64(map, "restored_ms")};
    view->has_failover = term_get_bool(map, "failover");
    view->is_successor = term_get_bool(map, "successor");
    view->is_taking_over = term_get_bool(map, "taking_over");
}

static void take_status(struct bytes map, struct cluster_view *view)
{
    view->phase = term_is(term_get(map, "phase"), "stopped") ? BACKUPS_STOPPED
                  : term_is(term_get(map, "phase"), "restoring")
                      ? BACKUPS_RESTORING
                      : BACKUPS_RUNNING;
    view->awaits_restore = term_get_bool(map, "awaits_restore");
    view->is_hold_pending = term_get_bool(map, "hold_pending");
    view->is_cutoff_pending = term_get_bool(map, "cutoff_pending");
    view->since = term_get_u64(map, "since");
    view->repository = term_get_u64(map, "repository");
    view->epoch = term_get_u64(map, "epoch");
    view->sandboxes = term_get_u64(map, "sandboxes");
    view->copies = term_get_u64(map, "copies");
    take_text(term_get(map, "restore"), "name", view->restored_name,
              sizeof(view->restored_name));
    take_text(term_get(map, "last_backup"), "name", view->last_name,
              sizeof(view->last_name));
    take_past(map, view);
    TERM_FOREACH (row, term_get(map, "repositories")) {
        take_repository(&view->used, row);
    }
}

static int ask_once(struct member_session *session,
                    struct cluster_view *ret_view)
{
    struct term_map *call = session_begin_backup(session, "status", 1);
    struct session_answer answer;
    int rv;

    pair_atom(call, "consistency", "linearizable");
    memset(ret_view, 0, sizeof(*ret_view));
    rv = session_call(session, &answer);
    if (rv != 0) {
        return rv;
    }
    take_status(answer.term, ret_view);
    return ret_view->epoch == 0 ? session_unexpected(session, &answer)
                                : ask_look(session, ret_view);
}

/* A member that restarts between the two calls answers the second call before
 * it has applied its log. */
int cluster_view_ask(struct member_session *session,
                     struct cluster_view *ret_view)
{
    int rv = ask_once(session, ret_view);

    return rv == 0 && ret_view->applied_epoch < ret_view->epoch
               ? ask_once(session, ret_view)
               : rv;
}

int cluster_view_await(struct member_session *session, uint32_t timeout_ms,
                       struct cluster_view *ret_view)
{
    int rv = cluster_view_ask(session, ret_view);

    for (uint32_t ms = 0;
         rv == 0 && ret_view->is_taking_over && ms < timeout_ms;
         ms += POLL_MS) {
        rv = session_pause(session, POLL_MS);
        rv = rv != 0 ? rv : cluster_view_ask(session, ret_view);
    }
    /* The first epoch, which identifies a cluster, follows the version.
     * Clusters of early releases have none. */
    for (uint32_t ms = 0; rv == 0 && ret_view->cluster.born == 0 &&
                          ret_view->sandboxes == 0 && ms < SETTLE_MS;
         ms += POLL_MS) {
        rv = session_pause(session, POLL_MS);
        rv = rv != 0 ? rv : cluster_view_ask(session, ret_view);
    }
    return rv;
}

int cluster_view_ask_local(struct member_session *session,
                           struct cluster_view *ret_view)
{
    struct session_answer answer;
    int rv = session_ask(session, "backup_manager", "status", &answer);

    memset(ret_view, 0, sizeof(*ret_view));
    if (rv != 0) {
        return rv;
    }
    take_status(answer.term, ret_view);
    return ask_look(session, ret_view);
}

bool cluster_view_contains(const struct cluster_view *view,
                           const struct backup_cluster *cluster)
{
    for (size_t i = 0; i < view->merged_count; i++) {
        if (view->merged[i] == cluster->id) {
            return true;
        }
    }
    return backup_cluster_is(&view->cluster, cluster) ||
           backup_cluster_shares_lineage(&view->cluster, cluster);
}

struct bytes cluster_find_row(struct bytes status,
                              const struct backup_cluster *cluster)
{
    TERM_FOREACH (row, term_get(status, "other_clusters")) {
        if (bytes_is(term_get_binary(row, "cluster"),
                     cluster_text(cluster->id).text) ||
            bytes_is(term_get_binary(row, "key"),
                     cluster_text(cluster->lineage.key).text)) {
            return row;
        }
    }
    return bytes_of(NULL, 0);
}

/* --- What a backup has besides sandboxes ---------------------------------- */

static void put_labels(struct bytes worker, struct buf *manifest,
                       struct buf *item)
{
    struct bytes name = term_atom(term_get(worker, "name"));
    struct bytes labels = term_get(worker, "labels");

    if (name.size > 0 && term_count(labels) > 0) {
        buf_truncate(item, 0);
        buf_put_block(item, name);
        buf_put_block(item, labels);
        manifest_put_item(manifest, MANIFEST_LABELS, buf_bytes(item));
    }
}

int cluster_save(struct member_session *session,
                 const struct cluster_view *view, struct buf *manifest)
{
    struct session_answer answer;
    struct buf item;
    int rv = session_ask(session, "quorate", "workers", &answer);

    if (rv != 0) {
        return rv;
    }
    if (!term_is_list(answer.term)) {
        return session_unexpected(session, &answer);
    }
    buf_init(&item, DESCRIPTOR_SIZE_MAX);
    descriptor_print(&item, &view->member);
    manifest_put_item(manifest, MANIFEST_MEMBERS, buf_bytes(&item));
    TERM_FOREACH (worker, answer.term) {
        put_labels(worker, manifest, &item);
    }
    rv = buf_error(&item);
    buf_close(&item);
    return rv;
}

int cluster_restore_labels(struct member_session *session,
                           const struct manifest *manifest,
                           uint64_t *ret_skipped)
{
    struct session_answer answer;
    struct bytes item;
    size_t position = 0;
    int rv = 0;

    while (rv == 0 &&
           manifest_next(manifest, MANIFEST_LABELS, &position, &item)) {
        const struct etf_limits limits = etf_limits_default(item.size);
        struct fields fields = fields_of(item);
        struct bytes name = take_block(&fields, 0, item.size);
        struct bytes labels = take_block(&fields, 0, item.size);
        struct buf *call;
        size_t size = 0;

        /* A damaged item has no labels. */
        if (labels.size == 0 || etf_validate(labels, &limits, &size) != 0) {
            return ERR_CORRUPT;
        }
        call = session_begin(session, "quorate", "label_worker", 2);
        etf_put_binary(call, name);
        etf_put_raw(call, bytes_of(labels.data, size));
        rv = session_call_allowing(session, "unknown_worker", &answer);
        *ret_skipped += bytes_is(answer.error, "unknown_worker");
    }
    return rv;
}
