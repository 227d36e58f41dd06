/* SPDX-License-Identifier: Apache-2.0
 * Restores a final backup into a new cluster. That can take less than a `ttl`,
 * and the callers keep calling all the while. Half of the time an ordinary
 * backup is restored first, into a cluster in between. */
#include "api/backup_page.h"
#include "sim/cluster/backups.h"
#include "sim/cluster/oracle/oracle.h"
#include "state/chain.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    PAGED_SIZE_MAX = 64 * 1024, /* of a state */
    TEXT_SIZE = 128,
};

static void import_one(const struct item *item)
{
    struct backup_record record = backup_decode(buf_bytes(&item->record));
    const struct bytes state = buf_bytes(&item->state);
    const bool is_term = state.size > 0 && !chain_is(state);
    struct term_map map = backup_begin_call();
    struct buf born;

    pair_u64(&map, "run", 1);
    pair_binary(&map, "record", buf_bytes(&item->record));
    record.created_epoch =
        term_u64(term_at(backup_finish_call("backup_manager:import"), 1));
    buf_init(&born, BACKUP_BYTES_MAX);
    backup_record_encode(&born, &record);
    map = backup_begin_call();
    pair_u64(&map, "run", 1);
    pair_binary(&map, "record", buf_bytes(&born));
    if (is_term) {
        etf_put_raw(term_cons(&backup_arguments), state);
    } else {
        pair_binary(&map, "bytes", state);
    }
    (void)backup_finish_call(is_term ? "backup_manager:import_state"
                                     : "backup_manager:import_bytes");
    buf_close(&born);
}

static void import_bytes(const char *function, struct buf *bytes)
{
    if (bytes->size > 0) {
        struct term_map map = backup_begin_call();

        pair_u64(&map, "run", 1);
        pair_binary(&map, "bytes", buf_bytes(bytes));
        (void)backup_finish_call(function);
        buf_clear(bytes);
    }
}

static void import_all(struct backup *from)
{
    struct rng *rng = &world.hosts[OPERATOR].rng;
    struct buf page;

    import_bytes("backup_manager:import_releases", &from->releases);
    buf_init(&page, IMPORT_PAGE_SIZE_MAX);
    for (size_t i = 0; i < from->count; i++) {
        const struct item *item = &from->items[i];

        if (backup_decode(buf_bytes(&item->record)).kind == BACKUP_COPY ||
            item->state.size > PAGED_SIZE_MAX || rng_below(rng, 8) == 0) {
            import_bytes("backup_manager:import_page", &page);
            import_one(item);
        } else {
            buf_put_block(&page, buf_bytes(&item->record));
            buf_put_block(&page, buf_bytes(&item->state));
        }
    }
    import_bytes("backup_manager:import_page", &page);
    buf_close(&page);
}

static bool is_of_the_newest_version(const struct host *leader)
{
    return leader != NULL && node_is_at_floor(leader->node);
}

/* A restore needs an empty cluster, so callers come after its beginning. */
static void replace_cluster(void)
{
    char text[TEXT_SIZE];

    upgrade_finish();
    world.is_private = true;
    world.is_restoring = true;
    (void)snprintf(text, sizeof(text),
                   "#{run => 1, name => \"final\", epoch => %" PRIu64 "}",
                   oracle_end_cluster());
    members_begin();
    FOREACH_WORKER_HOST(host)
    {
        worker_crash(host, 0);
    }
    founding_init();
    while (!is_of_the_newest_version(members_leader())) {
        world_tick();
    }
    (void)backup_call_with("backup_manager:begin_restore", text);
}

/* The writes since that backup would count as lost, so only the operator gets
 * to read this cluster, whose restore never ends. */
static void rehearse(struct backup *ordinary)
{
    struct backup final = backup;

    backup = (struct backup){.is_patient = true, .began = ordinary->began};
    replace_cluster();
    import_all(ordinary);
    backup_copy();
    backup_check_moment(&backup, "restored cluster");
    tally(TALLY_OF_RESTORED_MOMENTS);
    backup_free(&backup);
    backup = final;
}

void backups_restore_final(void)
{
    struct rng *rng = &world.hosts[OPERATOR].rng;
    struct backup ordinary;
    char text[TEXT_SIZE];

    if (world.is_recovered) {
        return; /* a lost state would make the backup partial */
    }
    if (rng_below(rng, 2) == 0) {
        backup_copy_one_moment();
    }
    ordinary = backup;
    backup = (struct backup){.is_final = true, .is_patient = true};
    world.is_spared = true;
    faults_repair(NULL);
    (void)backup_call_with("backup_manager:stop_cluster", "#{run => 1}");
    backup_copy();
    if (ordinary.is_moment) {
        rehearse(&ordinary);
    }
    backup_free(&ordinary);
    replace_cluster();
    world.is_private = false;
    world_pass(rng_below(rng, 400));
    import_all(&backup);
    (void)snprintf(text, sizeof(text),
                   "#{run => 1, sandboxes => %zu, copies => %zu}",
                   backup.count - backup.copy_count, backup.copy_count);
    (void)backup_call_with("backup_manager:end_restore", text);
    backup_free(&backup);
    world.is_restoring = false;
    world.is_spared = false;
    tally(TALLY_OF_RESTORES);
}
