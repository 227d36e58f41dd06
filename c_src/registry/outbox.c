/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/outbox.h"

#include "etf/build.h"
#include "etf/term.h"
#include "registry/isolation.h"
#include "registry/options.h"
#include "registry/tree_spec.h"

bool options_have_outbox(struct bytes options)
{
    return term_has(options, "outbox");
}

bool options_have_job_options(struct bytes options)
{
    return term_has(options, "job_options");
}

bool options_have_job_states(struct bytes options)
{
    return term_has(options, "job_states");
}

bool options_need_version_5(struct bytes options)
{
    return term_has(options, "periodic_timers") || options_have_outbox(options);
}

/* The outbox of an isolated server is no map. */
bool outbox_is_idle(struct bytes value)
{
    struct bytes fields = term_at(value, 2);
    struct bytes outbox = term_get(fields, "outbox");

    if (!term_is(term_at(value, 0), "quorate_server") ||
        term_u64(term_at(value, 1)) != 1 ||
        term_get(fields, "returned").size > 0) {
        return false;
    }
    return outbox.size == 0 ||
           (term_is(term_get(outbox, "projected"), "false") &&
            term_count(term_get(outbox, "work")) == 0 &&
            term_count(term_get(outbox, "senders")) == 0);
}

bool outbox_awaits_owner(struct bytes options, struct bytes value)
{
    struct bytes restored = term_get(options, "restored");
    struct bytes seen =
        term_get(term_get(term_at(value, 2), "outbox"), "restore");

    return restored.size > 0 && !term_is(term_at(restored, 0), "copy") &&
           term_u64(term_at(restored, 1)) != term_u64(term_at(seen, 1));
}

bool outbox_lacks_cutoff(struct bytes spec, struct bytes options,
                         uint64_t cutoff_ms)
{
    struct bytes inner;

    if (cutoff_ms == 0 || term_get_u64(options, "timers_held") >= cutoff_ms) {
        return false;
    }
    if (tree_spec_is(spec)) {
        return true;
    }
    if (!isolation_unwrap(spec, &inner)) {
        inner = spec;
    }
    return term_is(term_at(term_get(inner, "start"), 0), "quorate_server");
}

void outbox_put_hold(struct buf *changes, struct outbox_hold hold)
{
    static const char *const kinds[] = {[OUTBOX_BACKUP] = "backup",
                                        [OUTBOX_COPY] = "copy",
                                        [OUTBOX_RECOVERY] = "recovery",
                                        [OUTBOX_DATABASE] = "database",
                                        [OUTBOX_RUN] = "run"};
    struct term_map map = term_map_begin(changes);

    if (hold.number != 0) {
        TERM_PUT_TUPLE(pair_key(&map, "restored"), OF_ATOM(kinds[hold.kind]),
                       OF_U64(hold.number));
    }
    if (hold.cutoff_ms != 0) {
        pair_u64(&map, "timers_held", hold.cutoff_ms);
    }
}

int outbox_add_hold(struct bytes options, struct outbox_hold hold,
                    struct buf *marked)
{
    struct buf changes;
    int rv;

    buf_init(&changes, REGISTRY_OPTIONS_SIZE_MAX);
    outbox_put_hold(&changes, hold);
    rv = buf_error(&changes);
    rv = rv != 0 ? rv : options_merge(options, buf_bytes(&changes), marked);
    buf_close(&changes);
    return rv;
}
