/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/states.h"

#include "base/err.h"
#include "base/mem.h"
#include "command/releases_record.h"
#include "etf/reader.h"

int backup_states_open(struct backup_states *states, struct backup_job *job)
{
    const struct options_local *local = &job->options->local;
    struct backup_summary summary;
    struct bytes table;
    int rv = backup_job_open(job, local->words[0], false);

    memset(states, 0, sizeof(*states));
    buf_init(&states->single, CHAIN_SINGLE_SIZE_MAX);
    rv = rv != 0 ? rv
                 : repository_choose(&job->repository, local->backup, &summary);
    rv = rv != 0 ? rv : import_open(&states->import, job, &summary);
    table = rv != 0 ? bytes_of(NULL, 0)
                    : manifest_table(&states->import.reader.manifest,
                                     "deployments");
    if (table.size > 0) {
        rv = releases_decode(table, &states->releases);
    }
    return rv == ERR_MALFORMED ? ERR_CORRUPT : rv;
}

void backup_states_close(struct backup_states *states)
{
    import_close(&states->import);
    mem_free(states->releases);
    chain_close(&states->chain);
    buf_close(&states->single);
}

static bool is_reverted(const struct releases *releases, uint64_t number)
{
    for (uint32_t i = 0; releases != NULL && i < releases->deployment_count;
         i++) {
        if (releases->deployments[i].number == number) {
            return releases->deployments[i].phase == DEPLOYMENT_REVERTED;
        }
    }
    return false;
}

/* A sandbox that has slept since a rollback still has the dropped writes. */
static uint32_t find_current(const struct backup_states *states)
{
    for (uint32_t i = states->chain.count; i > 0; i--) {
        if (!is_reverted(states->releases,
                         states->chain.records[i - 1].deployment)) {
            return i - 1;
        }
    }
    return states->chain.count - 1;
}

/* Returns the external term that ends there, without its version byte. */
static struct bytes term_before(const uint8_t *end, size_t size)
{
    return size == 0 ? bytes_of(NULL, 0) : bytes_of(end - size + 1, size - 1);
}

static int read_chain(struct backup_states *states, struct backup_state *state)
{
    const struct chain_record *record;
    const uint8_t *end;
    int rv = chain_read(state->value, &states->chain);
    uint32_t index = rv == 0 ? find_current(states) : 0;

    buf_clear(&states->single);
    rv = rv != 0 ? rv : chain_extract(&states->chain, index, &states->single);
    if (rv != 0) {
        return rv;
    }
    record = &states->chain.records[index];
    end = states->single.data + states->single.size;
    state->timers = term_before(end, record->timers_size);
    state->term = term_before(end - record->timers_size, record->state_size);
    state->version = record->version;
    state->time_ms = record->time_ms;
    if (index + 1 < states->chain.count) {
        state->value = buf_bytes(&states->single);
    }
    return 0;
}

static bool is_valid(struct bytes raw)
{
    const struct etf_limits limits = etf_limits_default(raw.size);
    size_t size = 0;

    return raw.size == 0 ||
           (etf_validate(raw, &limits, &size) == 0 && size == raw.size);
}

int backup_states_read(struct backup_states *states, size_t index,
                       struct backup_state *ret_state)
{
    struct backup_state state = {.time_ms = 0};
    const struct manifest_entry entry =
        import_entry(&states->import, index, &state.record);
    int rv = backup_reader_state(&states->import.reader, &entry, &state.value);

    state.version = entry.version;
    state.term = state.value;
    rv = rv == 0 && chain_is(state.value) ? read_chain(states, &state) : rv;
    if (rv == 0 && !(is_valid(state.term) && is_valid(state.timers) &&
                     is_valid(state.record.sandbox.options))) {
        rv = ERR_CORRUPT;
    }
    *ret_state = state;
    if (rv != 0 && states->import.job->error.size == 0) {
        (void)backup_fail(states->import.job, rv,
                          "cannot read the state of %s: %s",
                          backup_label(state.record.id).text, err_text(rv));
    }
    return rv;
}
