/* SPDX-License-Identifier: Apache-2.0 */
#include "api/stored.h"

#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"

static const char tag[] = "$quorate_chain";

void stored_put_head(struct buf *buf, struct bytes value)
{
    if (chain_is(value)) {
        etf_put_binary_head(term_tagged(buf, tag), value.size);
    }
}

bool stored_unwrap(struct bytes raw, struct bytes *ret_chain)
{
    struct bytes value;

    if (TERM_MATCH_TUPLE(raw, IS_ATOM(tag), AS_BINARY(&value)) != 0 ||
        !chain_is(value)) {
        return false;
    }
    *ret_chain = value;
    return true;
}

int stored_read_at(struct bytes raw, struct chain_at *ret_at)
{
    *ret_at = (struct chain_at){.by = CHAIN_LATEST};
    if (term_is(raw, "previous")) {
        ret_at->by = CHAIN_PREVIOUS;
    } else if (TERM_MATCH_TUPLE(raw, IS_ATOM("time"),
                                AS_U64(&ret_at->time_ms)) == 0) {
        ret_at->by = CHAIN_TIME;
    } else if (TERM_MATCH_TUPLE(raw, AS_U64(&ret_at->version.epoch),
                                AS_U64(&ret_at->version.seq)) == 0) {
        ret_at->by = CHAIN_VERSION;
    } else if (!term_is(raw, "latest")) {
        return ERR_BADARG;
    }
    return 0;
}

int stored_read_base(struct bytes raw, struct state_base *ret_base)
{
    *ret_base = (struct state_base){.seq = 0};
    return term_is(raw, "none") ||
                   TERM_MATCH_TUPLE(
                       raw, AS_U64_IN(&ret_base->seq, 1, UINT64_MAX),
                       AS_U32_IN(&ret_base->size, 0, CHAIN_SIZE_MAX),
                       AS_U32_IN(&ret_base->crc, 0, UINT32_MAX)) == 0
               ? 0
               : ERR_BADARG;
}

void stored_put_version(struct buf *buf, struct state_version version)
{
    TERM_PUT_TUPLE(buf, OF_U64(version.epoch), OF_U64(version.seq));
}

struct term_map stored_put_record(struct buf *buf,
                                  const struct chain_record *record)
{
    struct term_map map = term_map_begin(buf);

    stored_put_version(pair_key(&map, "version"), record->version);
    pair_u64(&map, "time", record->time_ms);
    pair_u64(&map, "size", record->state_size);
    pair_u64(&map, "timers", record->timer_count);
    pair_bool(&map, "after_gap", record->follows_gap);
    if (record->timer_count > 0) {
        pair_u64(&map, "next_timer", record->timer_ms);
    }
    if (record->reverted_to.epoch != 0) {
        stored_put_version(pair_key(&map, "reverted_to"), record->reverted_to);
    }
    if (record->has_schema) {
        pair_u64(&map, "schema", record->schema);
    }
    if (record->deployment != 0) {
        pair_u64(&map, "deployment", record->deployment);
    }
    return map;
}

void stored_put_history(struct buf *buf, const struct chain *chain)
{
    etf_put_list(buf, chain->count);
    for (uint32_t i = chain->count; i > 0; i--) {
        stored_put_record(buf, &chain->records[i - 1]);
    }
    etf_put_nil(buf);
}
