/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/cluster.h"

#include "base/err.h"
#include "cli/backup/tables.h"
#include "cli/fields.h"
#include "command/command.h"
#include "etf/reader.h"
#include "etf/writer.h"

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

/* Returns a reader for the value of a key, which is empty if there is none. */
static struct etf_reader reader_of(struct bytes map, const char *key)
{
    struct bytes raw;

    return etf_reader_of(fields_find(map, key, &raw) == 0 ? raw
                                                          : bytes_of(NULL, 0));
}

static bool is_atom(struct bytes map, const char *key, const char *atom)
{
    struct etf_reader reader = reader_of(map, key);

    return etf_take_atom(&reader, atom);
}

/* Empty if it is no binary. */
static struct bytes binary_of(struct etf_reader reader)
{
    struct bytes binary;

    return etf_read_binary(&reader, &binary) == 0 ? binary : bytes_of("", 0);
}

/* 0 if it is no cluster. */
static uint64_t cluster_of(struct etf_reader reader)
{
    struct bytes binary = binary_of(reader);
    struct cluster_text text;

    (void)snprintf(text.text, sizeof(text.text), "%.*s", (int)binary.size,
                   binary.data);
    return strtoull(text.text, NULL, 16);
}

/* Reads a list of clusters, or of tuples that begin with one. */
static size_t read_clusters(struct etf_reader reader, uint64_t *ids,
                            size_t count_max)
{
    struct etf_list list;
    struct bytes raw;
    bool has_more = false;
    size_t count = 0;

    if (etf_list_begin(&reader, &list) != 0) {
        return 0;
    }
    while (count < count_max && etf_list_next(&list, &has_more) == 0 &&
           has_more && etf_read_raw(&list.element, &raw) == 0) {
        struct etf_reader inner = etf_reader_of(raw);

        ids[count++] = cluster_of(
            etf_read_tuple_of(&inner, 2) == 0 ? inner : etf_reader_of(raw));
    }
    return count;
}

static int ask_look(struct member_session *session, struct cluster_view *view)
{
    struct session_answer answer;
    struct bytes map;
    int rv;

    (void)session_begin(session, "cluster_merger", "look", 0);
    rv = session_call(session, &answer);
    if (rv != 0) {
        return rv;
    }
    map = answer.term;
    if (descriptor_parse(binary_of(reader_of(map, "identity")),
                         &view->member) != 0) {
        return session_unexpected(session, &answer);
    }
    view->cluster.id = cluster_of(reader_of(map, "cluster"));
    view->cluster.born = fields_number(map, "born");
    view->cluster.ancestor_count =
        (uint8_t)read_clusters(reader_of(map, "ancestors"),
                               view->cluster.ancestors, BACKUPS_ANCESTORS_MAX);
    view->merged_count =
        read_clusters(reader_of(map, "wards"), view->merged, MERGE_SOURCES_MAX);
    view->version = (uint32_t)fields_number(map, "version");
    view->is_merging = !is_atom(map, "phase", "works");
    view->applied_epoch = fields_number(map, "epoch");
    view->leases = fields_number(map, "leases");
    return 0;
}

static void take_text(struct bytes map, const char *key, char *text,
                      size_t size)
{
    struct bytes value = fields_bytes(map, key);

    (void)snprintf(text, size, "%.*s", (int)value.size, value.data);
}

static int take_repository(void *arg, struct bytes row)
{
    struct backups_repositories *used = (struct backups_repositories *)arg;

    if (used->count < BACKUPS_REPOSITORIES_MAX) {
        struct backups_repository *entry = &used->entries[used->count++];

        entry->id = fields_number(row, "id");
        entry->place = fields_number(row, "place");
        take_text(row, "location", entry->location, sizeof(entry->location));
        take_text(row, "name", entry->name, sizeof(entry->name));
    }
    return 0;
}

static void take_status(struct bytes map, struct cluster_view *view)
{
    struct bytes value;

    view->phase = is_atom(map, "phase", "stopped")     ? BACKUPS_STOPPED
                  : is_atom(map, "phase", "restoring") ? BACKUPS_RESTORING
                                                       : BACKUPS_RUNNING;
    view->awaits_restore = fields_is_true(map, "awaits_restore");
    view->since = fields_number(map, "since");
    view->repository = fields_number(map, "repository");
    view->epoch = fields_number(map, "epoch");
    view->sandboxes = fields_number(map, "sandboxes");
    view->copies = fields_number(map, "copies");
    if (fields_find(map, "restore", &value) == 0) {
        take_text(value, "name", view->restored_name,
                  sizeof(view->restored_name));
    }
    if (fields_find(map, "last_backup", &value) == 0) {
        take_text(value, "name", view->last_name, sizeof(view->last_name));
    }
    if (fields_find(map, "repositories", &value) != 0 ||
        fields_each(value, take_repository, &view->used) != 0) {
        view->used.count = 0; /* a member of an earlier release */
    }
}

static int ask_once(struct member_session *session,
                    struct cluster_view *ret_view)
{
    struct buf *call = session_begin_backup(session, "status", 1, 1);
    struct session_answer answer;
    int rv;

    etf_put_atom(call, "consistency");
    etf_put_atom(call, "linearizable");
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

/* Returns false if the version is held, or a member is too old for backups. */
static bool may_rise(struct bytes versions)
{
    struct etf_reader members = reader_of(versions, "members");
    uint32_t count = 0;
    uint64_t known;
    bool may = !fields_is_true(versions, "held") &&
               etf_read_map(&members, &count) == 0;

    for (; may && count > 0; count--) {
        may =
            etf_skip(&members) == 0 && (etf_take_atom(&members, "undefined") ||
                                        (etf_read_u64(&members, &known) == 0 &&
                                         known >= COMMAND_VERSION_4));
    }
    return may;
}

int cluster_view_await(struct member_session *session, uint32_t timeout_ms,
                       struct cluster_view *ret_view)
{
    struct session_answer answer;
    uint32_t refused_ms = 0; /* a new link shows version 1 for a moment */
    int rv = cluster_view_ask(session, ret_view);

    for (uint32_t ms = 0; rv == 0 && ret_view->version < COMMAND_VERSION_4 &&
                          ms < timeout_ms && refused_ms < SETTLE_MS;
         ms += POLL_MS) {
        (void)session_begin(session, "quorum_manager", "cluster_version", 0);
        rv = session_call(session, &answer);
        refused_ms =
            rv == 0 && may_rise(answer.term) ? 0 : refused_ms + POLL_MS;
        rv = rv != 0 ? rv : session_pause(session, POLL_MS);
        rv = rv != 0 ? rv : cluster_view_ask(session, ret_view);
    }
    /* The first epoch, which identifies a cluster, follows the version.
     * Clusters of early releases have none. */
    for (uint32_t ms = 0; rv == 0 && ret_view->version >= COMMAND_VERSION_4 &&
                          ret_view->cluster.born == 0 &&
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
    int rv;

    (void)session_begin(session, "backup_manager", "status", 0);
    memset(ret_view, 0, sizeof(*ret_view));
    rv = session_call(session, &answer);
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
    return backup_cluster_is(&view->cluster, cluster);
}

/* --- What a backup has besides sandboxes ---------------------------------- */

static void put_labels(struct bytes worker, struct buf *manifest,
                       struct buf *item)
{
    struct etf_reader name_reader = reader_of(worker, "name");
    struct etf_reader map_reader = reader_of(worker, "labels");
    struct bytes labels;
    struct bytes name;
    uint32_t pairs = 0;

    if (etf_read_atom(&name_reader, &name) == 0 &&
        etf_read_map(&map_reader, &pairs) == 0 && pairs > 0 &&
        fields_find(worker, "labels", &labels) == 0) {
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
    struct etf_reader reader;
    struct etf_list list;
    struct bytes worker;
    bool has_more = false;
    struct buf item;
    int rv;

    (void)session_begin(session, "quorate", "workers", 0);
    rv = session_call(session, &answer);
    if (rv != 0) {
        return rv;
    }
    reader = etf_reader_of(answer.term);
    if (etf_list_begin(&reader, &list) != 0) {
        return session_unexpected(session, &answer);
    }
    buf_init(&item, DESCRIPTOR_SIZE_MAX);
    descriptor_print(&item, &view->member);
    manifest_put_item(manifest, MANIFEST_MEMBERS, buf_bytes(&item));
    while (etf_list_next(&list, &has_more) == 0 && has_more &&
           etf_read_raw(&list.element, &worker) == 0) {
        put_labels(worker, manifest, &item);
    }
    rv = buf_error(&item);
    buf_close(&item);
    return rv != 0 ? rv : backup_tables_save(session, manifest);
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
        struct cursor cursor = cursor_of(item);
        struct bytes labels;
        struct bytes name;
        struct buf *call;
        size_t size = 0;

        if (cursor_block(&cursor, &name) != 0 ||
            cursor_block(&cursor, &labels) != 0 ||
            etf_validate(labels, &limits, &size) != 0) {
            return ERR_CORRUPT;
        }
        call = session_begin(session, "quorate", "label_worker", 2);
        etf_put_binary(call, name);
        etf_put_raw(call, bytes_of(labels.data, size));
        rv = session_call(session, &answer);
        if (rv == 0 && bytes_is(answer.error, "unknown_worker")) {
            ++*ret_skipped;
        } else if (rv == 0 && answer.error.size > 0) {
            rv = session_unexpected(session, &answer);
        }
    }
    return rv;
}
