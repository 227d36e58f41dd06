/* SPDX-License-Identifier: Apache-2.0 */
#include "state/timers.h"

#include "base/err.h"
#include "base/map.h"
#include "base/numbers.h"
#include "etf/match.h"
#include "etf/writer.h"

static int read_timer(const struct term_iterator *pair, uint64_t returned_ms,
                      struct returned_timers *read)
{
    struct bytes time = term_at(pair->value, 0);
    uint64_t at_ms = term_u64(time);
    uint64_t period_ms;

    if (at_ms == 0 || at_ms > INT64_MAX) {
        return ERR_CORRUPT;
    }
    if (term_is(pair->key, "$delete_after") &&
        TERM_MATCH(term_at(pair->value, 1), AS_U64(&period_ms)) == 0 &&
        period_ms <= INT64_MAX - returned_ms &&
        at_ms < returned_ms + period_ms) {
        at_ms = returned_ms + period_ms;
        read->outdated = time;
        read->deletion_ms = at_ms;
    }
    if (term_is(pair->key, "$wake")) { /* see quorate_timers:wake/1 */
        at_ms = u64_min(at_ms, u64_max(term_u64(term_at(pair->value, 1)), 1));
    }
    if (read->earliest_ms == 0 || at_ms < read->earliest_ms) {
        read->earliest_ms = at_ms;
    }
    return 0;
}

int timers_read(struct bytes timers, uint64_t returned_ms,
                struct returned_timers *ret_read)
{
    struct term_iterator pairs = term_pairs(timers);

    *ret_read = (struct returned_timers){.earliest_ms = 0};
    while (term_next(&pairs)) {
        pairs.error = read_timer(&pairs, returned_ms, ret_read);
    }
    return timers.size == 0 || pairs.error == 0 ? 0 : ERR_CORRUPT;
}

int timers_read_newest(const struct chain *chain, uint64_t returned_ms,
                       struct buf *single, struct bytes *ret_timers,
                       struct returned_timers *ret_read)
{
    size_t size = chain->records[chain->count - 1].timers_size;
    const struct etf_limits limits = etf_limits_default(size);
    size_t valid_size = 0;
    int rv = size == 0 ? 0 : chain_extract(chain, chain->count - 1, single);

    *ret_timers = bytes_of(NULL, 0);
    if (rv == 0 && size > 0) {
        /* Without the version byte. */
        *ret_timers =
            bytes_of(single->data + single->size - size + 1, size - 1);
        rv = etf_validate(*ret_timers, &limits, &valid_size) == 0 &&
                     valid_size == ret_timers->size
                 ? 0
                 : ERR_CORRUPT;
    }
    return rv != 0 ? rv : timers_read(*ret_timers, returned_ms, ret_read);
}

void timers_put(struct buf *out, struct bytes timers,
                const struct returned_timers *read)
{
    size_t before;
    size_t after;

    if (read->outdated.size == 0) {
        buf_put_bytes(out, timers);
        return;
    }
    before = (size_t)(read->outdated.data - timers.data);
    after = before + read->outdated.size;
    buf_put(out, timers.data, before);
    etf_put_u64(out, read->deletion_ms);
    buf_put(out, timers.data + after, timers.size - after);
}

static uint64_t mix(uint64_t digest, struct bytes part)
{
    const uint64_t seed[2] = {digest, 0};

    return map_hash(seed, part);
}

/* A period is {Ms, Phase} or {cron, {Expression, Zone, Since}}. */
static uint64_t digest_of(struct bytes key, struct bytes timer)
{
    struct bytes period = term_at(timer, 3);
    struct bytes schedule = term_at(period, 1);
    uint64_t digest = mix(0, key);

    if (period.size == 0) {
        return mix(digest, timer);
    }
    digest = mix(mix(digest, term_at(timer, 1)), term_at(period, 0));
    return mix(mix(digest, term_at(schedule, 0)), term_at(schedule, 1));
}

uint64_t timers_digest(struct bytes timers)
{
    struct term_iterator pairs = term_pairs(timers);
    uint64_t digest = 0;

    while (term_next(&pairs)) {
        if (!term_is(pairs.key, "$outbox") && !term_is(pairs.key, "$wake") &&
            !term_is(pairs.key, "$delete_after")) {
            digest ^= digest_of(pairs.key, pairs.value);
        }
    }
    return digest;
}

static int append(struct buf *value, const struct chain *chain,
                  struct bytes timers, const struct returned_timers *read)
{
    struct buf changed;
    int rv;

    buf_init(&changed, CHAIN_SIZE_MAX);
    etf_put_version(&changed);
    timers_put(&changed, timers, read);
    rv = chain->count == CHAIN_RECORDS_MAX ? ERR_LIMIT : buf_error(&changed);
    if (rv == 0) {
        chain_put_timers(value, &chain->records[chain->count - 1],
                         buf_bytes(&changed), read->earliest_ms);
        rv = buf_error(value);
    }
    buf_close(&changed);
    return rv;
}

int timers_return(struct buf *value, uint64_t returned_ms)
{
    struct chain chain = {0};
    struct returned_timers read;
    struct bytes timers;
    struct buf single;
    int rv = chain_read(buf_bytes(value), &chain);

    buf_init(&single, CHAIN_SINGLE_SIZE_MAX);
    rv = rv != 0
             ? rv
             : timers_read_newest(&chain, returned_ms, &single, &timers, &read);
    if (rv == 0 && read.outdated.size > 0) {
        rv = append(value, &chain, timers, &read);
    }
    buf_close(&single);
    chain_close(&chain);
    return rv == ERR_CORRUPT || rv == ERR_UNSUPPORTED ? 0 : rv;
}

int timers_remove(struct buf *value)
{
    struct chain chain = {0};
    struct buf changed;
    int rv;

    if (!chain_is(buf_bytes(value))) {
        return 0;
    }
    buf_init(&changed, value->size_max);
    rv = chain_read(buf_bytes(value), &chain);
    rv = rv != 0 ? rv : chain_without_timers(&chain, &changed);
    if (rv == 0) {
        buf_clear(value);
        buf_put_bytes(value, buf_bytes(&changed));
        rv = buf_error(value);
    }
    buf_close(&changed);
    chain_close(&chain);
    return rv;
}
