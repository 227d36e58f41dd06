/* SPDX-License-Identifier: Apache-2.0
 * PostgreSQL as a part of a member. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/term.h"
#include "node/postgres/internal.h"
#include "store/postgres/pg_url.h"

#include <stdio.h>
#include <unistd.h>

enum { LOGIN_PAUSE_WINDOWS = 10 }; /* of `health_window_ms` */

int postgres_check(const struct settings *settings, struct buf *error)
{
    struct buf url;
    int rv;

    if (!pg_url_is_given(settings->postgres_url_file)) {
        if (settings->state_store != SETTINGS_STORE_POSTGRES) {
            return 0;
        }
        buf_printf(error,
                   "%s, but there is no URL; set postgres_url_file "
                   "or " PG_URL_VARIABLE,
                   settings->postgres_failover ? "postgres_failover is set"
                                               : "state_store is postgres");
        return ERR_BADARG;
    }
    rv = pg_url_read(settings->postgres_url_file, &url, error);
    buf_wipe(&url);
    return rv == 0 ? 0 : ERR_BADARG;
}

static void wake(void *arg)
{
    loop_wake(((const struct node *)arg)->loop);
}

/* The user of an embedded member knows only the name of its node. */
static void describe_place(struct node *node)
{
    struct bytes name = bytes_of_string(node->settings->name);
    char host[PG_NAME_SIZE_MAX + 2] = "";

    if (node->settings->supervised && members_node_of(name).size > 0) {
        name = members_node_of(name);
    }
    (void)gethostname(host, sizeof(host) - 1);
    (void)snprintf(node->postgres->place, sizeof(node->postgres->place),
                   "%.*s (host %s)",
                   (int)size_min(name.size, PG_LEADER_SIZE_MAX / 2),
                   (const char *)name.data, host);
}

int postgres_open(struct node *node, struct buf *error)
{
    const struct pg_store_config config = {
        .url_file = node->settings->postgres_url_file,
        .keeps_connections = node->settings->postgres_failover,
        .login_pause_ms =
            LOGIN_PAUSE_WINDOWS * (uint64_t)node->settings->health_window_ms,
        .ready = wake,
        .ready_arg = node};
    int rv = postgres_check(node->settings, error);

    describe_place(node);
    return rv != 0 || !pg_url_is_given(config.url_file)
               ? rv
               : pg_store_open(&config, error, &node->postgres->store);
}

void postgres_set_cluster(struct node *node, uint64_t cluster)
{
    node->postgres->cluster = cluster;
}

/* A warning at the login comes again with each connection. */
static void log_warning(struct node *node)
{
    char text[PG_WHY_SIZE_MAX];

    pg_store_warning(node->postgres->store, text);
    if (strcmp(text, node->postgres->warning) != 0) {
        memcpy(node->postgres->warning, text, sizeof(text));
        log_line(LOG_WARN, "postgres_warning", "text=\"%s\"", text);
    }
}

static void take_job(struct node *node, struct pg_job *job)
{
    if (job->type == PG_TRY_CONNECTION) {
        connecting_done(node, job);
        pg_job_free(job);
        return;
    }
    switchover_note(node, job);
    if (job->type == PG_CHECK_ROWS) {
        pg_job_free(job);
        return;
    }
    if (job->type == PG_PROBE) {
        ensure(job->probe != NULL);
        watch_probed(node, job);
        work_hold_probed(node, job);
        others_tell(node);
        log_warning(node);
        if (job->probe->may_create) {
            calls_continue_accepting(node);
        }
        pg_job_free(job);
        return;
    }
    watch_note(node, job);
    if (job->type == PG_REQUEST) {
        requests_done(node, job);
        return;
    }
    if (job->type == PG_ENTRY) {
        row_entries_done(node, job);
    } else if (job->type >= PG_PUT_EVICTED && job->type <= PG_SCAN_EVICTED) {
        evicted_tasks_done(node, job);
    } else if (job->type == PG_READ_CARRYOVER ||
               job->type == PG_PUT_CARRYOVER) {
        carryover_done(node, job);
    } else if (job->type == PG_PUT_LOST) {
        lost_rows_done(node, job);
    } else if (job->user == &node->postgres->census) {
        census_listed(node, job);
    } else if (job->user == &node->postgres->row_entries.scan) {
        scan_listed(node, job);
    } else {
        adopt_done(node, job);
        return;
    }
    pg_job_free(job);
}

void postgres_drain(struct node *node)
{
    struct list done;
    struct list *first;
    bool has_entries = false;

    if (node->postgres->store == NULL) {
        return;
    }
    list_init(&done);
    pg_store_take(node->postgres->store, &done);
    while ((first = list_take_first(&done)) != NULL) {
        struct pg_job *job = LIST_ENTRY(first, struct pg_job, link);

        has_entries |= job->type != PG_REQUEST;
        take_job(node, job);
    }
    if (has_entries) {
        answers_release(node);
    }
}

void postgres_release(struct node *node)
{
    if (node->postgres->store != NULL) {
        row_entries_send(node);
        adopt_continue(node);
        evicted_tasks_send(node);
        pg_store_release(node->postgres->store);
    }
}

/* What a leader knows is out of date after another one has led. */
static void notice_leadership(struct node *node)
{
    struct postgres *postgres = node->postgres;

    if (postgres->is_leading != postgres_leads(node)) {
        postgres->is_leading = !postgres->is_leading;
        postgres->adoption.generation = 0;
        postgres->watch.wait_ticks = 0;
        row_entries_rescan(node);
        migration_reconsider_all(node);
    }
}

static void tick(struct node *node)
{
    bool is_spare =
        node->is_ready &&
        membership_roles(consensus_membership(node), node->self->id) == 0;

    node->has_database = postgres_is_available(node);
    node->is_database_down = watch_is_down(node);
    node->lacks_predecessor = node->is_ready && !postgres_may_be_held(node);
    node->inherited_version = node->postgres->carryover.value.version;
    notice_leadership(node);
    rule_tick(node);
    switchover_tick(node);
    /* A spare member has no workers, and must not use up a connection. */
    if (node->postgres->store != NULL && !is_spare) {
        watch_tick(node);
        node->postgres->row_entries.is_paused = false;
        scan_tick(node);
        salvage_tick(node);
        carryover_tick(node);
        lost_rows_continue(node);
        node->postgres->adoption.is_paused = false;
    }
    if (!is_spare) {
        trouble_tick(node);
    }
    connecting_tick(node, is_spare);
    evicted_tasks_tick(node);
    others_tick(node);
    choice_tick(node);
    migration_tick(node);
    census_tick(node);
    answers_release(node);
}

static void on_event(struct node *node, const struct command_event *event)
{
    if (event->type == EVENT_LEASE_ENDED) {
        node->postgres->carryover.was_graceful =
            event->worker->serves == SERVES_NONE;
    } else if (event->type == EVENT_WORKER_CHANGED) {
        node->postgres->workers_revision = 0;
    }
    if (!node->postgres->is_leading || node->postgres->store == NULL) {
        return;
    }
    row_entries_event(node, event);
    if (event->type == EVENT_EVICTED &&
        choice_is_misplaced(node, event->evicted)) {
        migration_reconsider_all(node);
    }
    if (event->type == EVENT_SOURCE_ADMITTED ||
        (event->type == EVENT_CHANGED &&
         term_has(event->sandbox->options, "store") &&
         postgres_stores(event->sandbox) !=
             choice_is_wanted(node, event->sandbox->options))) {
        migration_reconsider(node);
    }
}

static bool keeps_loaded(const struct node *node, const struct sandbox *sandbox)
{
    return row_entries_are_marked(node, sandbox->id) ||
           (!mode_is_adopting(&node->machine) &&
            postgres_lacks_mark(node, sandbox)) ||
           choice_is_misplaced(node, sandbox) ||
           choice_is_for_copy(node, sandbox);
}

static void open_postgres(struct node *node)
{
    struct postgres *postgres = node->postgres;

    map_init(&postgres->requests, 2 * (size_t)STATE_OPERATIONS_MAX,
             rng_next(&node->rng));
    map_init(&postgres->row_entries.newest, SIZE_MAX / 1024,
             rng_next(&node->rng));
    list_init(&postgres->answers);
    list_init(&postgres->waiting);
    list_init(&postgres->accepting);
    list_init(&postgres->census.waiting);
    list_init(&postgres->dismissing);
    list_init(&postgres->deferred);
    list_init(&postgres->row_entries.marks);
    buf_init(&postgres->carryover.written, PG_ENTRY_SIZE_MAX);
    work_hold_open(&postgres->work_hold);
    witness_init(&postgres->switchover.witness);
    evicted_tasks_open(&postgres->evicted);
    postgres->watch.status = POSTGRES_STARTING;
}

static void close_postgres(struct node *node)
{
    struct postgres *postgres = node->postgres;
    struct list *first;

    pg_store_close(postgres->store);
    postgres->store = NULL;
    while ((first = list_take_first(&postgres->answers)) != NULL) {
        pg_job_free(LIST_ENTRY(first, struct pg_job, link));
    }
    map_close(&postgres->requests);
    row_entries_close(node);
    buf_close(&postgres->carryover.written);
    work_hold_close(&postgres->work_hold);
    witness_close(&postgres->switchover.witness);
    evicted_tasks_close(&postgres->evicted);
    mem_free(postgres->copied);
    postgres->copied = NULL;
    answers_close(node);
    pg_job_free(postgres->report.losses);
    postgres->report.losses = NULL;
}

static const struct member_message messages[] = {
    {.kind = "postgres", .is_binary = true, .receive = others_receive},
    {.kind = "postgres_fenced",
     .is_binary = true,
     .receive = others_receive_fenced},
    {.kind = "postgres_retry_login",
     .is_binary = true,
     .receive = connecting_receive},
    {.kind = "postgres_trouble", .is_binary = true, .receive = trouble_receive},
    {.kind = "postgres_proof",
     .is_binary = true,
     .receive = switchover_receive},
    {.kind = NULL},
};

const struct part postgres_part = {
    .name = "postgres",
    .size = sizeof(struct postgres),
    .place = offsetof(struct node, postgres),
    .metrics = postgres_metrics,
    .handlers = PART_HANDLERS(store_handlers, adopt_handlers, dismiss_handlers,
                              connecting_handlers),
    .messages = messages,
    .open = open_postgres,
    .close = close_postgres,
    .tick = tick,
    .event = on_event,
    .role_changed = notice_leadership,
    .entry_store = &postgres_entry_store,
    .keeps_loaded = keeps_loaded,
    .awaits_states = postgres_may_be_held,
    .defers_answer = answers_defer};
