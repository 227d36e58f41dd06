/* SPDX-License-Identifier: Apache-2.0
 * A removal that nobody has acknowledged, such as the end of a sandbox, may be
 * lost with its cluster. But each leader passes over all rows, in its scan or
 * in an adoption (c_src/node/postgres/README.md). Once it has written what that
 * pass has found, no takeover may bring back what its log lacks. */
#include "command/modes.h"
#include "node/postgres/internal.h"
#include "registry/evicted.h"
#include "sim/cluster/database/database.h"
#include "sim/cluster/oracle/oracle.h"

enum { VALUE_SIZE_MAX = 1024 * 1024 };

static struct {
    uint64_t owner;
    uint64_t term;
} adopter; /* the last leader that was seen in an adoption */

static bool has_passed_over_rows(const struct node *leader)
{
    if (mode_is_adopting(&leader->machine)) {
        adopter.owner = leader->machine.database.owner;
        adopter.term = consensus_term(leader);
        return false;
    }
    return leader->postgres->row_entries.has_scanned ||
           (adopter.owner == leader->machine.database.owner &&
            adopter.term == consensus_term(leader) &&
            leader->machine.database.generation ==
                leader->machine.backups.since);
}

/* A successor would adopt the row. */
static void require_no_row(uint64_t key, size_t id)
{
    struct buf value;

    buf_init(&value, VALUE_SIZE_MAX);
    if (database_read(key, id_name(id), &value).birth != 0 && value.size > 0) {
        world_fail("deleted state returns",
                   "a takeover would bring back the removed '%s'", id_name(id));
    }
    buf_close(&value);
}

static void note_absence(uint64_t key, size_t id)
{
    bool is_new = false;

    for (struct access *each = history_latest(id);
         each != NULL && each->gone_epoch == 0; each = each->earlier) {
        if (each->kind == ACCESS_WRITE && each->outcome == ACCESS_DONE) {
            each->gone_epoch = oracle_applied_epoch();
            each->gone = history_moment();
            is_new = true;
        }
    }
    if (is_new) {
        require_no_row(key, id);
    }
}

void removals_watch(const struct node *leader)
{
    if (!world_has_failover() || !has_passed_over_rows(leader) ||
        leader->machine.applied_index != oracle_applied_index() ||
        !postgres_is_available(leader) ||
        leader->postgres->row_entries.count > 0 || database_lacks_commits()) {
        return;
    }
    for (size_t id = 0; id < id_count(); id++) {
        if (id_may_be_deleted(id) &&
            registry_presence(&leader->machine.registry,
                              bytes_of_string(id_name(id)),
                              0) == PRESENCE_ABSENT) {
            note_absence(leader->machine.database.key, id);
        }
    }
}
