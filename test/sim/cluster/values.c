/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/values.h"

#include "base/ensure.h"
#include "etf/build.h"
#include "etf/term.h"
#include "io/sys.h"
#include "state/chain.h"
#include "store/state/state_values.h"

#include <inttypes.h>
#include <string.h>

enum {
    EXTERNAL_VERSION = 131,
    CONTENT_SIZE_MAX = 1024 * 1024,
    LARGE_EVERY = 10, /* states, since large ones cost time */
    EXTRA_TIMERS = 1,
    EXTRA_RELEASE = 3,
    EXTRA_SIZE = 12,
};

/* --- Ids ------------------------------------------------------------------ */

size_t id_count(void)
{
    return world.shape.ids + world.shape.sandboxes;
}

bool id_is_sandbox(size_t id)
{
    return id >= world.shape.ids;
}

enum id_use id_use(size_t id)
{
    static const enum id_use of_sandboxes[] = {
        ID_PLAIN,  ID_SERVER,  ID_AVAILABLE, ID_STOPPED,
        ID_SERVER, ID_HISTORY, ID_AVAILABLE};

    if (id_is_sandbox(id)) {
        return of_sandboxes[(id - world.shape.ids) % 7];
    }
    return id % 6 < 3 ? (enum id_use)(id % 6) : ID_HELD;
}

bool id_may_be_deleted(size_t id)
{
    return id_use(id) == ID_DELETED || id_use(id) == ID_STOPPED;
}

bool id_has_app(size_t id)
{
    return world.shape.deploys != 0 && id_use(id) == ID_SERVER &&
           id != world.shape.ids + 4;
}

const char *id_name(size_t id)
{
    static const char *const uses[] = {"held",    "deleted", "unowned",
                                       "plain",   "server/", "available",
                                       "stopped", "history"};
    static char names[IDS_MAX][NAME_SIZE];

    if (names[id][0] == '\0') {
        (void)snprintf(names[id], NAME_SIZE, "%s%zu", uses[id_use(id)], id);
    }
    return names[id];
}

/* --- States --------------------------------------------------------------- */

uint32_t values_schema(uint32_t release)
{
    return world.shape.deploys == DEPLOYS_SCHEMAS ? release : 1;
}

void values_put(struct buf *out, uint64_t number)
{
    const uint64_t every =
        world.shape.padding < STATE_PLACED_MIN ? 2 : LARGE_EVERY;
    const size_t size = number % every == 1 ? world.shape.padding : 0;

    if (size == 0) {
        etf_put_u64(out, number);
        return;
    }
    etf_put_tuple(out, 2);
    etf_put_u64(out, number);
    etf_put_binary_head(out, size);
    memset(buf_reserve(out, size), 'a' + (int)(number % 26), size);
    buf_commit(out, size);
}

uint64_t values_number(struct bytes state)
{
    const uint64_t number = term_u64(term_at(state, 0));
    const struct bytes padding = term_binary(term_at(state, 1));

    if (!term_has_type(state, ETF_TUPLE)) {
        return term_u64(state);
    }
    if (padding.size != world.shape.padding ||
        padding.data[0] != 'a' + number % 26 ||
        memcmp(padding.data, padding.data + 1, padding.size - 1) != 0) {
        world_fail("damaged state", "write %" PRIu64 " has changed", number);
    }
    return number;
}

static struct bytes without_version(struct bytes bytes)
{
    return bytes.size > 0 && bytes.data[0] == EXTERNAL_VERSION
               ? bytes_of(bytes.data + 1, bytes.size - 1)
               : bytes;
}

struct bytes values_opaque(struct bytes binary)
{
    return without_version(term_binary(binary));
}

/* --- Chains: erl/state/README.md has the format --------------------------- */

static void put_extras(struct buf *out, const struct record *record)
{
    if (record->timer_ms != 0) {
        buf_put_u8(out, EXTRA_TIMERS);
        buf_put_u8(out, EXTRA_SIZE);
        buf_put_u32(out, 1);
        buf_put_u64(out, record->timer_ms);
    }
    buf_put_u8(out, EXTRA_RELEASE);
    buf_put_u8(out, EXTRA_SIZE);
    buf_put_u64(out, record->deployment);
    buf_put_u32(out, record->schema);
}

static void put_record(struct buf *out, const struct record *record)
{
    struct buf content;
    size_t state_size;

    buf_init(&content, CONTENT_SIZE_MAX);
    if (record->number != 0) {
        etf_put_version(&content);
        values_put(&content, record->number);
    }
    state_size = content.size;
    if (record->timer_ms != 0) {
        struct term_map timers;

        etf_put_version(&content);
        timers = term_map_begin(&content);
        TERM_PUT_TUPLE(pair_key(&timers, "tick"), OF_U64(record->timer_ms),
                       OF_ATOM("tick"), OF_U64(0));
    }
    buf_put_u8(out, CHAIN_WHOLE);
    buf_put_u8(out, 0);
    buf_put_u64(out, record->epoch);
    buf_put_u64(out, record->seq);
    buf_put_u64(out, record->number); /* as its time, which must not fall */
    buf_put_u32(out, (uint32_t)state_size);
    buf_put_u32(out, (uint32_t)(content.size - state_size));
    buf_put_u16(out, (record->timer_ms != 0 ? 2 : 1) * (2 + EXTRA_SIZE));
    buf_put_u32(out, (uint32_t)content.size);
    put_extras(out, record);
    buf_put_bytes(out, buf_bytes(&content));
    buf_close(&content);
}

void values_put_chain(struct buf *out, const struct record *chain, size_t from,
                      size_t to)
{
    if (from == 0) {
        buf_put_bytes(out, bytes_of_string("\xC8QH\x01"));
    }
    for (size_t i = from; i < to; i++) {
        put_record(out, &chain[i]);
    }
}

size_t values_read(struct bytes value, struct record *chain, size_t max)
{
    struct chain read = {.count = 0};
    size_t count;

    if (!chain_is(value)) {
        chain[0] = (struct record){.epoch = 1, .number = values_number(value)};
        return value.size > 0;
    }
    if (chain_read(value, &read) != 0) {
        world_fail("damaged state", "a chain can't be read");
    }
    count = size_min(read.count, max);
    for (size_t i = 0; i < count; i++) {
        const struct chain_record *each = &read.records[read.count - count + i];

        ensure(each->kind == CHAIN_WHOLE);
        chain[i] = (struct record){
            .epoch = each->version.epoch,
            .seq = each->version.seq,
            .number = values_number(
                without_version(bytes_of(each->body.data, each->state_size))),
            .timer_ms = each->timer_count > 0 ? each->timer_ms : 0,
            .deployment = each->deployment,
            .schema = each->schema};
    }
    chain_close(&read);
    return count;
}
