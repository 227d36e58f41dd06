/* SPDX-License-Identifier: Apache-2.0
 * The writes of a sandbox, as erl/state/README.md describes them. A server
 * begins with plain states, and adds the option `timers` for its first timer.
 * Each write has a new number, even after a failed one. */
#include "base/ensure.h"
#include "etf/build.h"
#include "etf/term.h"
#include "sim/cluster/workers/workers.h"

#include <inttypes.h>
#include <string.h>

void saving_configure(struct counter *counter, struct bytes options)
{
    struct life *life = &counter->life;

    life->has_timers = term_has(options, "timers");
    life->is_chained = life->has_timers || term_has(options, "history") ||
                       term_has(options, "app");
}

uint64_t saving_open(struct counter *counter, struct bytes stored)
{
    struct life *life = &counter->life;
    const struct record *newest;

    life->base.seq = 0;
    life->chain_length = values_read(values_opaque(term_at(stored, 1)),
                                     life->chain, CHAIN_LENGTH_MAX);
    if (life->chain_length == 0) {
        return 0;
    }
    newest = &life->chain[life->chain_length - 1];
    life->number = newest->number;
    life->timer_ms = newest->timer_ms;
    return newest->number;
}

static bool is_among(uint64_t number, struct bytes list)
{
    TERM_FOREACH (element, list) {
        if (term_u64(element) == number) {
            return true;
        }
    }
    return false;
}

/* The records that a rollback has dropped are left out of the next write. */
void saving_roll_back(struct counter *counter, struct bytes reverted)
{
    struct life *life = &counter->life;
    const struct record *newest = NULL;

    for (; life->chain_length > 0; life->chain_length--) {
        newest = &life->chain[life->chain_length - 1];
        if (newest->deployment == life->deployment ||
            !is_among(newest->deployment, reverted)) {
            break;
        }
        owners_check_dropped(counter, newest);
        life->is_saved = false;
        newest = NULL;
    }
    life->timer_ms = newest != NULL ? newest->timer_ms : 0;
    if (newest != NULL) {
        owners_check_schema(counter, newest);
    }
}

/* --- Writes --------------------------------------------------------------- */

static void written(struct counter *counter)
{
    const struct caller *caller = &counter->caller;
    struct life *life = &counter->life;
    const bool is_done = caller_got(caller, "{ok,");

    caller_require(caller, is_done ||
                               caller_got(caller, "{error,{stale_epoch,") ||
                               caller_got(caller, "{error,not_found}") ||
                               caller_got(caller, "{error,not_owner}") ||
                               caller_got(caller, "{error,{behind,"));
    /* Until the restore has ended, the copy of a merge counts as the state. */
    history_end(life->access, is_done && !(life->is_merged && life->copy != 0)
                                  ? ACCESS_DONE
                                  : ACCESS_UNKNOWN);
    life->is_saved = is_done;
    life->needs_load = caller_got(caller, "{error,not_owner}");
    life->base.seq = is_done ? life->seq : 0;
    life->base.crc = term_u64(term_at(buf_bytes(&caller->answer), 1));
    if (is_done) {
        tally(life->is_chained ? TALLY_OF_CHAIN_WRITES : TALLY_OF_SAVES);
    } else if (counter->row.is_available && !counter->row.is_stopping &&
               caller_got(caller, "{error,{stale_epoch,")) {
        say_running(counter);
    }
}

/* Keeps the newest record, and the base of its deployment. */
static void compact(struct life *life)
{
    size_t base = life->chain_length - 1;

    while (base > 0 && life->chain[base].deployment == life->deployment) {
        base--;
    }
    life->chain[0] = life->chain[base];
    life->chain[1] = life->chain[life->chain_length - 1];
    life->chain_length = base == life->chain_length - 1 ? 1 : 2;
    life->base.seq = 0;
}

static void put_chain(struct buf *out, struct counter *counter)
{
    struct life *life = &counter->life;
    struct base *base = &life->base;
    struct buf bytes;

    if (life->chain_length == CHAIN_LENGTH_MAX) {
        compact(life);
    } else if (life->chain_length == 0 && life->deployment != 0) {
        /* The base, to which a rollback returns. */
        life->chain[life->chain_length++] =
            (struct record){.epoch = counter->row.epoch};
    }
    life->chain[life->chain_length++] =
        (struct record){.epoch = counter->row.epoch,
                        .seq = life->seq,
                        .number = life->number,
                        .timer_ms = life->timer_ms,
                        .deployment = life->deployment,
                        .schema = values_schema(counter->agent->release)};
    buf_init(&bytes, MESSAGE_SIZE_MAX);
    values_put_chain(&bytes, life->chain, base->seq != 0 ? base->length : 0,
                     life->chain_length);
    etf_put_binary(term_cons(out), buf_bytes(&bytes));
    if (base->seq == 0) {
        etf_put_atom(term_cons(out), "none");
    } else {
        TERM_PUT_TUPLE(term_cons(out), OF_U64(base->seq), OF_U64(base->size),
                       OF_U64(base->crc));
    }
    base->size = (base->seq != 0 ? base->size : 0) + bytes.size;
    base->length = life->chain_length;
    buf_close(&bytes);
}

static void write_state(struct counter *counter)
{
    struct life *life = &counter->life;
    struct term_map options;
    struct buf arguments;

    life->access = history_begin(ACCESS_WRITE, counter->row.id);
    life->access->epoch = counter->row.epoch;
    life->access->granted = life->birth;
    life->access->deployment = life->deployment;
    life->access->seq = ++life->seq;
    life->number = life->access->number;
    buf_init(&arguments, MESSAGE_SIZE_MAX);
    etf_put_string_binary(term_cons(&arguments), id_name(counter->row.id));
    etf_put_u64(term_cons(&arguments), counter->row.epoch);
    if (life->is_chained) {
        put_chain(&arguments, counter);
    } else {
        values_put(term_cons(&arguments), life->number);
    }
    options = term_map_begin(term_cons(&arguments));
    pair_u64(&options, "seq", life->seq);
    etf_put_nil(&arguments);
    caller_send(counter_call(counter, written), caller_patience(),
                life->is_chained ? "state_replicator:write_chain"
                                 : "state_replicator:replicate_state",
                buf_bytes(&arguments));
    buf_close(&arguments);
}

/* --- The first chain of a running sandbox --------------------------------- */

static void loaded(struct counter *counter)
{
    const struct caller *caller = &counter->caller;
    const struct bytes answer = buf_bytes(&caller->answer);
    struct life *life = &counter->life;
    const uint64_t timer_ms = life->timer_ms;

    /* The server crashes, and its next start finds that the state is lost. */
    if (caller_got(caller, "{error,corrupt}") && world.has_lost_rows) {
        history_check_loss(counter->row.id);
        counter_end(counter, ENDING_FAILED, "corrupt");
        return;
    }
    if (!caller_got(caller, "{ok,")) {
        caller_require(caller, caller_got(caller, "{error,not_found}"));
        return;
    }
    life->access->found = saving_open(counter, term_at(answer, 1));
    history_end(life->access, ACCESS_DONE);
    life->timer_ms = timer_ms;
    saving_configure(counter, values_opaque(term_at(answer, 2)));
    life->needs_load = false;
}

static void enabled(struct counter *counter)
{
    const struct caller *caller = &counter->caller;

    caller_require(caller, caller_got(caller, "ok") ||
                               caller_got(caller, "{error,not_found}") ||
                               caller_got(caller, "{error,unsupported}"));
    counter->life.needs_load = caller_got(caller, "ok");
    if (caller_got(caller, "{error,unsupported}")) {
        counter->life.timer_ms = 0;
    }
}

void saving_continue(struct counter *counter)
{
    struct life *life = &counter->life;
    const char *id = id_name(counter->row.id);

    if (life->needs_load) {
        life->access = history_begin(ACCESS_READ, counter->row.id);
        caller_ask(counter_call(counter, loaded), caller_patience(),
                   "state_replicator:stored_value", "[\"%s\", 0, #{}]", id);
    } else if (life->timer_ms != 0 && !life->has_timers) {
        caller_ask(counter_call(counter, enabled), caller_patience(),
                   "quorate:change_sandbox", "[\"%s\", #{timers => true}]", id);
    } else {
        write_state(counter);
    }
}
