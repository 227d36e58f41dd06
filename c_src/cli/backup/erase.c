/* SPDX-License-Identifier: Apache-2.0
 * `quorate sandbox erase`: has a server project its deletion, stops the
 * sandbox, discards its conflict copies, notes the erasure in a repository, and
 * only then prints the receipt (test/sim/models/backup.py). It can be repeated.
 */
#include "backup/notes.h"
#include "backup/reader.h"
#include "backup/upkeep.h"
#include "base/err.h"
#include "cli/backup/cluster.h"
#include "cli/backup/copy.h"
#include "cli/client/dropped_work.h"
#include "cli/client/job.h"
#include "cli/output/state_value.h"
#include "etf/match.h"

#include <stdio.h>
#include <string.h>

enum {
    CONFIRM_MS = 5000, /* for all members to delete their replicas */
    POLL_MS = 50,
    REMAINS_SIZE_MAX = 256,
    COPIES_SIZE_MAX = REGISTRY_COPIES_ALL_MAX * sizeof(uint64_t),
};

struct erasure {
    struct backup_job *job;
    struct bytes id;
    struct cluster_view view;
    struct buf copies; /* their numbers, 64 bits each */
    uint64_t epoch;    /* what the id had up to here is erased */
    bool has_existed;
    bool had_work;
    bool has_row; /* in a projection; also if that is unknown */
    struct dropped_work work;
};

/* --- The cluster ---------------------------------------------------------- */

/* `not_found` is no error. */
static int call_with_id(struct erasure *erasure, const char *module,
                        const char *function, struct session_answer *ret_answer)
{
    struct member_session *session = erasure->job->session;

    etf_put_binary(session_begin(session, module, function, 1), erasure->id);
    return session_call_allowing(session, "not_found", ret_answer);
}

static int list_copies(struct erasure *erasure)
{
    struct session_answer answer;
    int rv = call_with_id(erasure, "conflict_resolver", "copies", &answer);

    if (rv != 0) {
        return rv;
    }
    if (!term_is_list(answer.term)) {
        return session_unexpected(erasure->job->session, &answer);
    }
    TERM_FOREACH (row, answer.term) {
        buf_put_u64(&erasure->copies, term_get_u64(row, "copy"));
    }
    return buf_error(&erasure->copies);
}

/* A restore that has read the erasures already would bring the sandbox back. */
static int check_running(struct erasure *erasure)
{
    struct backup_job *job = erasure->job;
    uint64_t since = erasure->view.since;
    bool is_first = erasure->view.epoch == 0;
    int rv = cluster_view_ask(job->session, &erasure->view);

    if (rv == 0 && (erasure->view.phase != BACKUPS_RUNNING ||
                    (!is_first && erasure->view.since != since))) {
        return backup_fail(job, ERR_TIMEOUT,
                           "the cluster is stopped for a final backup or a "
                           "restore; erase the sandbox afterwards");
    }
    return rv;
}

/* Sets `has_row` by the stored value. The id of each server has a slash. */
static int look_for_row(struct erasure *erasure)
{
    struct member_session *session = erasure->job->session;
    struct session_answer answer;
    struct bytes value;
    struct bytes outbox;
    struct buf *arguments;
    int rv;

    if (memchr(erasure->id.data, '/', erasure->id.size) == NULL) {
        return 0;
    }
    arguments = session_begin(session, "state_replicator", "recover_state", 1);
    etf_put_binary(arguments, erasure->id);
    rv = session_call(session, &answer);
    if (rv != 0 || answer.error.size > 0) {
        erasure->has_row = !bytes_is(answer.error, "not_found");
        return rv;
    }
    value = term_at(answer.term, 1);
    value = term_is(term_at(value, 0), "quorate_server") ? term_at(value, 2)
                                                         : bytes_of(NULL, 0);
    outbox = state_unwrap_isolated(term_get(value, "outbox"));
    /* After a revert, only the next owner builds the outbox. */
    if (term_has(value, "state")) {
        erasure->has_row =
            term_get_bool(outbox, "projected") || term_has(value, "returned");
    } else {
        erasure->has_row = term_has(term_get(outbox, "work"), "project");
    }
    return 0;
}

/* Only the server can write its row, so a worker deletes it as an application
 * would. Whatever that answers, the stored value tells whether it has worked.
 */
static int project_deletion(struct erasure *erasure)
{
    struct member_session *session = erasure->job->session;
    struct session_answer answer;
    struct term_map map;
    int rv = look_for_row(erasure);

    if (rv != 0 || !erasure->has_row) {
        return rv;
    }
    map = term_map_begin(session_begin(session, "quorate", "change_jobs", 1));
    pair_string(&map, "do", "erase");
    pair_binary(&map, "servers", erasure->id);
    rv = session_call(session, &answer);
    while (rv == 0 && term_is(term_get(term_untag(answer.term, "ok"), "status"),
                              "pending")) {
        struct bytes progress = term_untag(answer.term, "ok");

        map = term_map_begin(
            session_begin(session, "quorate", "ask_about_jobs", 1));
        pair_raw(&map, "run", term_get(progress, "run"));
        pair_raw(&map, "worker", term_get(progress, "worker"));
        rv = session_call(session, &answer);
    }
    erasure->has_existed = rv == 0 && answer.error.size == 0;
    return rv != 0 ? rv : look_for_row(erasure);
}

static int remove_from_cluster(struct erasure *erasure)
{
    struct session_answer answer;
    int rv = project_deletion(erasure);

    rv = rv != 0 ? rv
                 : call_with_id(erasure, "quorate", "stop_sandbox", &answer);
    erasure->has_existed |= rv == 0 && answer.error.size == 0;
    rv = rv != 0 ? rv : list_copies(erasure);
    rv = rv != 0 ? rv
                 : call_with_id(erasure, "conflict_resolver", "discard_copies",
                                &answer);
    return rv != 0 ? rv : check_running(erasure);
}

/* Sets whether a member has neither the state nor a copy, if it answers. A
 * greater epoch belongs to a new sandbox of this id. */
static int ask_member(struct erasure *erasure, const char *member,
                      bool *ret_is_clean)
{
    struct member_session *session = erasure->job->session;
    struct cursor copies = cursor_of(buf_bytes(&erasure->copies));
    uint64_t copy = 0;
    int rv;

    do {
        struct term_map *call = session_begin_backup(session, "stored", 1);
        struct session_answer answer;
        uint64_t epoch = 0;

        pair_string(call, "node", member);
        pair_binary(call, "id", erasure->id);
        pair_u64(call, "copy", copy);
        rv = session_call(session, &answer);
        *ret_is_clean =
            rv == 0 &&
            TERM_MATCH_TUPLE(answer.term, IS_ATOM("ok"), AS_U64(&epoch)) == 0 &&
            (epoch == 0 || (copy == 0 && epoch > erasure->view.epoch));
    } while (*ret_is_clean && cursor_u64(&copies, &copy) == 0);
    return rv;
}

/* Members delete a replica when they apply the removal. */
static int put_members(struct erasure *erasure)
{
    struct backup_job *job = erasure->job;
    const struct descriptor *asked = &erasure->view.member;
    uint64_t until_ms = backup_job_ms(job) + CONFIRM_MS;
    uint32_t count = asked->directory.count > 0 ? asked->directory.count : 1;
    struct buf *names = pair_key(&job->result, "unconfirmed_members");
    int rv;

    session_free(job->session);
    job->session = NULL;
    rv = session_new(job->options, &job->options->target,
                     (uint32_t)size_min(job->options->timeout_ms, CONFIRM_MS),
                     &job->error, &job->session);
    for (uint32_t i = 0; i < count; i++) {
        const char *name = asked->directory.count > 0
                               ? asked->directory.entries[i].name
                               : asked->name;
        bool is_clean = false;

        rv = rv != 0 ? rv : ask_member(erasure, name, &is_clean);
        while (rv == 0 && !is_clean && backup_job_ms(job) < until_ms) {
            rv = session_pause(job->session, POLL_MS);
            rv = rv != 0 ? rv : ask_member(erasure, name, &is_clean);
        }
        if (!is_clean) {
            etf_put_string_binary(term_cons(names), name);
            job->has_warning = true;
        }
    }
    etf_put_nil(names);
    return rv;
}

/* No erasure reaches the files that members have set aside. */
static int put_set_aside(struct erasure *erasure)
{
    struct backup_job *job = erasure->job;
    struct session_answer answer;
    struct buf *names;
    int rv;

    (void)session_begin(job->session, "health_checker", "perform_health_check",
                        0);
    rv = session_call_allowing(job->session, "", &answer);
    if (rv != 0) {
        return rv;
    }
    names = pair_key(&job->result, "members_with_old_files");
    TERM_FOREACH (note, term_get(answer.term, "notes")) {
        if (bytes_is(term_atom(term_get(note, "name")), "files_set_aside")) {
            etf_put_binary(term_cons(names),
                           term_atom(term_get(note, "about")));
        }
    }
    etf_put_nil(names);
    return 0;
}

/* --- The repository ------------------------------------------------------- */

/* A backup that can't be read may have the sandbox. */
static int has_sandbox(struct erasure *erasure, struct backup_summary *backup,
                       bool *ret_has)
{
    struct repository *repository = &erasure->job->repository;
    struct backup_reader reader = {.repository = NULL};
    int rv = repository_read_summary(repository, backup);

    rv = rv != 0 ? rv : backup_reader_open(&reader, repository, backup);
    *ret_has = rv != 0;
    for (int kind = BACKUP_SANDBOX; !*ret_has && kind <= BACKUP_COPY; kind++) {
        struct backup_record record = {.kind = (enum backup_kind)kind,
                                       .id = erasure->id};
        struct manifest_entry entry;

        rv = backup_reader_find(&reader, &record, &entry);
        *ret_has = rv != ERR_NOT_FOUND;
        rv = *ret_has ? rv : 0;
    }
    if (!*ret_has) {
        rv = backup_reader_find_dropped(&reader, erasure->id);
        *ret_has = rv != ERR_NOT_FOUND;
        rv = *ret_has ? rv : 0;
    }
    backup_reader_close(&reader);
    if (rv == ERR_CORRUPT) {
        backup_tell_error(erasure->job, "");
    }
    return rv == ERR_CORRUPT ? 0 : rv;
}

/* Lists the series that have the bytes, or may have them in an unfinished
 * backup. */
static int put_series(struct erasure *erasure)
{
    struct repository *repository = &erasure->job->repository;
    const struct listing *listing = &repository->backups;
    struct buf *names = pair_key(&erasure->job->result, "series_with_data");
    struct backup_name last = {""};
    int rv = repository_list(repository, "backups/", &repository->backups);

    for (size_t i = 0; rv == 0 && i < listing->count; i++) {
        const char *name = listing->objects[i].name.text;
        struct backup_summary backup;
        const char *rest = object_name_split(name, &backup);
        bool has;

        if (rest == NULL || strcmp(backup.series.text, last.text) == 0) {
            continue;
        }
        has = upkeep_is_unfinished(repository, name);
        if (!has && strcmp(rest, ".summary") == 0) {
            rv = has_sandbox(erasure, &backup, &has);
        }
        if (has) {
            last = backup.series;
            etf_put_string_binary(term_cons(names), last.text);
        }
        backup_progress(erasure->job, "objects searched", i, listing->count);
    }
    etf_put_nil(names);
    return rv;
}

/* After a restore, the database may still have the rows of the old cluster. */
static int tell_of_other_rows(struct erasure *erasure)
{
    struct session_answer answer;
    int rv;

    if (erasure->view.cluster.lineage.key == 0) {
        return 0;
    }
    rv = session_ask(erasure->job->session, "store_manager", "status", &answer);
    if (rv != 0) {
        return rv;
    }
    TERM_FOREACH (row, term_get(answer.term, "other_clusters")) {
        struct bytes key = term_get_binary(row, "key");

        if (term_get_u64(row, "states") > 0) {
            backup_tell(
                erasure->job,
                "PostgreSQL also has another cluster's states, under the key "
                "%.*s. If they are from before a restore, the sandbox remains "
                "there until you delete them (docs/operations/takeovers.md)",
                (int)key.size, (const char *)key.data);
        }
    }
    return 0;
}

/* --- The command ---------------------------------------------------------- */

static void put_remains(struct erasure *erasure, bool has_repository)
{
    char text[REMAINS_SIZE_MAX];

    (void)snprintf(
        text, sizeof(text),
        "%sfreed disk blocks, and freed pages in state.mdb; the id in logs; %s",
        erasure->has_row ? "its row in a projection, if it has one: delete "
                           "that yourself; "
                         : "",
        has_repository ? "those series, until pruned"
                       : "backups, which can restore it");
    pair_string(&erasure->job->result, "remains", text);
    erasure->job->has_warning |= erasure->has_row;
}

/* The epochs of an empty cluster that awaits its restore may be below those in
 * the backups. */
static int run(struct erasure *erasure)
{
    struct backup_job *job = erasure->job;
    const char *url = job->options->local.repository;
    int rv = url != NULL ? backup_job_open(job, url, false) : 0;

    if (rv == 0 && url != NULL) {
        rv = repository_greatest_epoch(&job->repository, &erasure->epoch);
    }
    rv = rv != 0 ? rv : backup_job_connect(job);
    rv = rv != 0 ? rv : check_running(erasure);
    rv = rv == 0 && url != NULL ? copy_check_repository(job, &erasure->view)
                                : rv;
    erasure->had_work =
        rv == 0 && dropped_work_read(job->options, &erasure->work);
    rv = rv != 0 ? rv : remove_from_cluster(erasure);
    if (rv == 0 && url != NULL) {
        rv = notes_put_erasure(&job->repository, erasure->id,
                               erasure->view.epoch > erasure->epoch
                                   ? erasure->view.epoch
                                   : erasure->epoch);
        rv = rv != 0 ? rv : check_running(erasure);
    }
    if (rv != 0) {
        return rv;
    }
    pair_binary(&job->result, "sandbox", erasure->id);
    pair_bool(&job->result, "existed", erasure->has_existed);
    pair_u64(&job->result, "copies_discarded",
             erasure->copies.size / sizeof(uint64_t));
    pair_bool(&job->result, "kept_out_of_restores", url != NULL);
    if (erasure->had_work) {
        dropped_work_put(pair_key(&job->result, "dropped_work"),
                         &erasure->work);
    }
    rv = put_members(erasure);
    rv = rv != 0 ? rv : put_set_aside(erasure);
    rv = rv != 0 ? rv : tell_of_other_rows(erasure);
    rv = rv == 0 && url != NULL ? put_series(erasure) : rv;
    put_remains(erasure, url != NULL);
    return rv;
}

static int erase(struct backup_job *job)
{
    struct erasure erasure = {
        .job = job, .id = bytes_of_string(job->options->local.words[0])};
    int rv;

    buf_init(&erasure.copies, COPIES_SIZE_MAX);
    rv = run(&erasure);
    buf_close(&erasure.copies);
    return rv;
}

const struct question sandbox_erase_question = {
    .work = erase, .name = "erasure", .is_slow = true};
