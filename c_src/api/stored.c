/* SPDX-License-Identifier: Apache-2.0 */
#include "api/stored.h"

#include "base/err.h"
#include "etf/reader.h"
#include "etf/writer.h"

static const char tag[] = "$quorate_chain";

void stored_put_head(struct buf *buf, struct bytes value)
{
    if (chain_is(value)) {
        etf_put_tuple(buf, 2);
        etf_put_atom(buf, tag);
        etf_put_binary_head(buf, value.size);
    }
}

bool stored_unwrap(struct bytes raw, struct bytes *ret_chain)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct bytes value;

    if (etf_read_tuple_of(&reader, 2) != 0 || !etf_take_atom(&reader, tag) ||
        etf_read_binary(&reader, &value) != 0 || !chain_is(value)) {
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
    etf_put_tuple(buf, 2);
    etf_put_u64(buf, version.epoch);
    etf_put_u64(buf, version.seq);
}

void stored_put_record(struct buf *buf, const struct chain_record *record,
                       uint32_t further)
{
    bool has_timers = record->timer_count > 0;
    bool is_revert = record->reverted_to.epoch != 0;

    etf_put_map(buf, 5U + has_timers + is_revert + record->has_schema +
                         (record->deployment != 0) + further);
    etf_put_atom(buf, "version");
    stored_put_version(buf, record->version);
    etf_put_atom(buf, "time");
    etf_put_u64(buf, record->time_ms);
    etf_put_atom(buf, "size");
    etf_put_u64(buf, record->state_size);
    etf_put_atom(buf, "timers");
    etf_put_u64(buf, record->timer_count);
    etf_put_atom(buf, "after_gap");
    etf_put_bool(buf, record->follows_gap);
    if (has_timers) {
        etf_put_atom(buf, "next_timer");
        etf_put_u64(buf, record->timer_ms);
    }
    if (is_revert) {
        etf_put_atom(buf, "reverted_to");
        stored_put_version(buf, record->reverted_to);
    }
    if (record->has_schema) {
        etf_put_atom(buf, "schema");
        etf_put_u64(buf, record->schema);
    }
    if (record->deployment != 0) {
        etf_put_atom(buf, "deployment");
        etf_put_u64(buf, record->deployment);
    }
}

void stored_put_history(struct buf *buf, const struct chain *chain)
{
    etf_put_list(buf, chain->count);
    for (uint32_t i = chain->count; i > 0; i--) {
        stored_put_record(buf, &chain->records[i - 1], 0);
    }
    etf_put_nil(buf);
}
