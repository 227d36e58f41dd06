/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/outbox.h"

#include "etf/build.h"
#include "etf/term.h"
#include "registry/options.h"

bool options_have_outbox(struct bytes options)
{
    return term_has(options, "outbox");
}

bool options_need_version_5(struct bytes options)
{
    return term_has(options, "periodic_timers") || options_have_outbox(options);
}

void outbox_put_restored(struct buf *changes, enum outbox_restore kind,
                         uint64_t number)
{
    static const char *const kinds[] = {[OUTBOX_BACKUP] = "backup",
                                        [OUTBOX_COPY] = "copy",
                                        [OUTBOX_RECOVERY] = "recovery"};
    struct term_map map = term_map_begin(changes);

    TERM_PUT_TUPLE(pair_key(&map, "restored"), OF_ATOM(kinds[kind]),
                   OF_U64(number));
}

int outbox_mark_restored(struct bytes options, enum outbox_restore kind,
                         uint64_t number, struct buf *marked)
{
    struct buf changes;
    int rv;

    buf_init(&changes, REGISTRY_OPTIONS_SIZE_MAX);
    outbox_put_restored(&changes, kind, number);
    rv = buf_error(&changes);
    rv = rv != 0 ? rv : options_merge(options, buf_bytes(&changes), marked);
    buf_close(&changes);
    return rv;
}
