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
    struct etf_reader reader = etf_reader_of(raw);
    int rv;

    *ret_at = (struct chain_at){.by = CHAIN_LATEST};
    if (etf_take_atom(&reader, "latest")) {
        return 0;
    }
    if (etf_take_atom(&reader, "previous")) {
        ret_at->by = CHAIN_PREVIOUS;
        return 0;
    }
    rv = etf_read_tuple_of(&reader, 2);
    if (rv == 0 && etf_take_atom(&reader, "time")) {
        ret_at->by = CHAIN_TIME;
        rv = etf_read_u64(&reader, &ret_at->time_ms);
    } else if (rv == 0) {
        ret_at->by = CHAIN_VERSION;
        rv = etf_read_u64(&reader, &ret_at->version.epoch);
        rv = rv == 0 ? etf_read_u64(&reader, &ret_at->version.seq) : rv;
    }
    return rv == 0 ? 0 : ERR_BADARG;
}

int stored_read_base(struct bytes raw, struct state_base *ret_base)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint64_t size;
    uint64_t crc;

    *ret_base = (struct state_base){.seq = 0};
    if (etf_take_atom(&reader, "none")) {
        return 0;
    }
    if (etf_read_tuple_of(&reader, 3) != 0 ||
        etf_read_u64(&reader, &ret_base->seq) != 0 ||
        etf_read_u64(&reader, &size) != 0 || etf_read_u64(&reader, &crc) != 0 ||
        ret_base->seq == 0 || size > CHAIN_SIZE_MAX || crc > UINT32_MAX) {
        return ERR_BADARG;
    }
    ret_base->size = (uint32_t)size;
    ret_base->crc = (uint32_t)crc;
    return 0;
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
