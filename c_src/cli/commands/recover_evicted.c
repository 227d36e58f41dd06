/* SPDX-License-Identifier: Apache-2.0
 * `quorate recover evicted`: accepts the loss of evicted sandboxes, and lists,
 * adopts or deletes the states that remain (node/states/evicted/kept_calls.c).
 */
#include "api/request.h"
#include "base/err.h"
#include "cli/client/job.h"
#include "cli/output/render.h"
#include "registry/kept_states.h"

enum {
    PAGE_ROWS = 2000,
    POLL_MS = 200,
    BATCH_SIZE = API_META_SIZE_MAX - 2 * REGISTRY_ID_SIZE_MAX,
};

/* --- Listing -------------------------------------------------------------- */

/* Appends the selected rows after `after` to `rows`, without the end of a list.
 * `after` becomes the last id of the page, and empty at the end. */
static int read_page(struct backup_job *job, struct buf *after,
                     struct buf *rows)
{
    struct term_map options = term_map_begin(session_begin(
        job->session, "quorum_manager", "states_without_entry", 1));
    struct session_answer answer;
    int rv;

    pair_u64(&options, "limit", PAGE_ROWS);
    if (after->size > 0) {
        pair_binary(&options, "after", buf_bytes(after));
    }
    rv = session_call_allowing(job->session, "", &answer);
    if (rv != 0) {
        return rv;
    }
    if (!term_is_list(answer.term)) {
        return session_unexpected(job->session, &answer);
    }
    buf_clear(after);
    TERM_FOREACH (row, answer.term) {
        buf_clear(after);
        buf_put_bytes(after, term_get_binary(row, "id"));
        if (backup_selects(job, buf_bytes(after))) {
            etf_put_raw(term_cons(rows), row);
        }
    }
    return buf_error(after) != 0 ? buf_error(after) : buf_error(rows);
}

/* Puts the list of all selected states into the job's rows. */
static int read_all(struct backup_job *job)
{
    struct buf after;
    int rv;

    buf_init(&after, REGISTRY_ID_SIZE_MAX);
    buf_clear(&job->rows);
    do {
        rv = read_page(job, &after, &job->rows);
    } while (rv == 0 && after.size > 0);
    buf_close(&after);
    etf_put_nil(&job->rows);
    return rv != 0 ? rv : buf_error(&job->rows);
}

static int list(struct backup_job *job)
{
    static const struct column columns[] = {
        {"ID", "id", cell_value},
        {"EPOCH", "epoch", cell_value},
        {"MEMBERS", "members", cell_names},
        {0},
    };
    static const struct question listing = {.name = "states_without_entry",
                                            .columns = columns};
    int rv = read_all(job);

    return rv != 0 ? rv
                   : print_answer(&listing, job->options->output,
                                  buf_bytes(&job->rows));
}

/* --- Adopting and deleting ------------------------------------------------ */

/* Sends the ids, which still lack the end of a list, and empties the buffer. */
static int send_ids(struct backup_job *job, struct buf *ids)
{
    const char *function =
        job->options->local.adopt ? "adopt_states" : "erase_states";

    etf_put_nil(ids);
    if (buf_error(ids) != 0) {
        return buf_error(ids);
    }
    etf_put_raw(session_begin(job->session, "quorum_manager", function, 1),
                buf_bytes(ids));
    buf_clear(ids);
    return session_call_ok(job->session);
}

/* Adds the number of the states that it has changed to `count`. */
static int change_listed(struct backup_job *job, uint64_t *count)
{
    uint64_t batched = 0;
    struct buf ids;
    int rv = read_all(job);

    if (rv != 0) {
        return rv;
    }
    buf_init(&ids, API_META_SIZE_MAX);
    TERM_FOREACH (row, buf_bytes(&job->rows)) {
        etf_put_binary(term_cons(&ids), term_get_binary(row, "id"));
        batched++;
        if (ids.size >= BATCH_SIZE) {
            rv = send_ids(job, &ids);
            if (rv != 0) {
                break;
            }
            *count += batched;
            batched = 0;
        }
    }
    if (rv == 0 && batched > 0) {
        rv = send_ids(job, &ids);
        *count += rv == 0 ? batched : 0;
    }
    buf_close(&ids);
    return rv;
}

struct acceptance {
    uint64_t buckets; /* that aren't sound */
    uint64_t kept;
    bool is_searched; /* no member is awaited */
};

static bool is_empty(struct bytes names)
{
    TERM_FOREACH (name, names) {
        (void)name;
        return false;
    }
    return true;
}

static int accept_loss(struct backup_job *job, struct acceptance *ret)
{
    struct session_answer answer;
    int rv;

    (void)session_begin(job->session, "quorum_manager", "accept_lost_sandboxes",
                        0);
    rv = session_call_allowing(job->session, "", &answer);
    *ret = (struct acceptance){
        .buckets = term_get_u64(answer.term, "lost_buckets") +
                   term_get_u64(answer.term, "unchecked_buckets"),
        .kept = term_get_u64(answer.term, "states_without_entry"),
        .is_searched = is_empty(term_get(answer.term, "awaiting_members"))};
    return rv;
}

/* A large loss is accepted in parts, so this continues until all buckets are
 * sound. The timeout limits the time without progress. */
static int change_all(struct backup_job *job, uint64_t *count)
{
    struct acceptance last = {0};
    uint64_t progress_ms = 0;

    for (;;) {
        struct acceptance now;
        int rv = accept_loss(job, &now);

        rv = rv == 0 && (now.is_searched || now.kept == KEPT_STATES_MAX)
                 ? change_listed(job, count)
                 : rv;
        if (rv != 0 || now.buckets == 0) {
            return rv;
        }
        if (now.buckets != last.buckets || now.kept != last.kept) {
            progress_ms = backup_job_ms(job);
        } else if (backup_job_ms(job) >
                   progress_ms + job->options->timeout_ms) {
            return backup_fail(
                job, ERR_TIMEOUT,
                "%llu buckets are still lost or unchecked; `quorate recover "
                "evicted` shows the members that they wait for",
                (unsigned long long)now.buckets);
        }
        last = now;
        rv = session_pause(job->session, POLL_MS);
        if (rv != 0) {
            return rv;
        }
    }
}

/* --- The command ---------------------------------------------------------- */

static int work(struct backup_job *job)
{
    const struct options_local *local = &job->options->local;
    uint64_t count = 0;
    int rv = backup_job_connect(job);

    if (rv != 0 || local->list) {
        return rv != 0 ? rv : list(job);
    }
    rv = change_all(job, &count);
    pair_u64(&job->result, local->adopt ? "adopted" : "deleted", count);
    if (rv == 0 && count == 0 && backup_has_selection(job)) {
        backup_tell(job, "no state without an entry has such an id");
        job->has_warning = true;
    }
    return rv;
}

static bool is_about_states(const struct options_local *local)
{
    return local->list || local->adopt || local->delete_states;
}

static int check_options(struct options *options, struct buf *error)
{
    const struct options_local *local = &options->local;
    int rv = question_check(
        local->list ? !local->adopt && !local->delete_states
                    : !local->adopt || !local->delete_states,
        error, "give only one of --list, --adopt and --delete-states");

    return rv != 0 ? rv
                   : question_check(
                         is_about_states(local) || (local->sandbox_count == 0 &&
                                                    local->prefix == NULL),
                         error,
                         "--sandbox and --prefix need --list, --adopt or "
                         "--delete-states");
}

const struct question recover_evicted_question = {
    .read_words = check_options,
    .may_lack_words = true,
    .is_slow = true,
    .module = "quorum_manager",
    .function = "accept_lost_sandboxes",
    .work = work,
    .name = "recover_evicted",
};

int recover_evicted_run(const struct options *options)
{
    return is_about_states(&options->local) ? backup_job_run(options)
                                            : client_run(options);
}
