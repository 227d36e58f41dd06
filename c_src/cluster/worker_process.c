/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/worker_process.h"

#include "base/err.h"

static void put_text(struct buf *buf, struct bytes text)
{
    buf_put_block(
        buf, text.size <= WORKER_PROCESS_TEXT_MAX ? text : bytes_of(NULL, 0));
}

void worker_process_encode(struct buf *buf,
                           const struct worker_process *process)
{
    put_text(buf, process->boot_id);
    put_text(buf, process->space);
    buf_put_u64(buf, process->pid);
    buf_put_u64(buf, process->start_time);
    buf_put_u32(buf, process->creation);
    put_text(buf, process->host);
    if (process->features != 0) {
        buf_put_u8(buf, process->features);
    }
}

static int take_text(struct cursor *cursor, struct bytes *ret_text)
{
    int rv = cursor_block(cursor, ret_text);

    return rv == 0 && ret_text->size > WORKER_PROCESS_TEXT_MAX ? ERR_MALFORMED
                                                               : rv;
}

struct worker_process worker_process_decode(struct bytes bytes)
{
    struct cursor cursor = cursor_of(bytes);
    struct worker_process process = {.pid = 0};
    int rv = take_text(&cursor, &process.boot_id);

    rv = rv == 0 ? take_text(&cursor, &process.space) : rv;
    rv = rv == 0 ? cursor_u64(&cursor, &process.pid) : rv;
    rv = rv == 0 ? cursor_u64(&cursor, &process.start_time) : rv;
    rv = rv == 0 ? cursor_u32(&cursor, &process.creation) : rv;
    rv = rv == 0 ? take_text(&cursor, &process.host) : rv;
    if (rv == 0 && cursor_left(&cursor) > 0) {
        rv = cursor_u8(&cursor, &process.features);
        rv = process.features == 0 ? ERR_MALFORMED : rv;
    }
    if (rv != 0 || cursor_end(&cursor) != 0) {
        return (struct worker_process){.pid = 0};
    }
    return process;
}

bool worker_process_reads_chains(struct bytes bytes)
{
    return (worker_process_decode(bytes).features & WORKER_READS_CHAINS) != 0;
}

bool worker_process_repeats_timers(struct bytes bytes)
{
    return (worker_process_decode(bytes).features & WORKER_REPEATS_TIMERS) != 0;
}

bool worker_process_is_on(const struct worker_process *process,
                          struct bytes boot_id, struct bytes space)
{
    return process->pid != 0 && process->boot_id.size > 0 &&
           process->space.size > 0 && bytes_equal(process->boot_id, boot_id) &&
           bytes_equal(process->space, space);
}

bool worker_process_is_same(const struct worker_process *a,
                            const struct worker_process *b)
{
    return worker_process_is_on(a, b->boot_id, b->space) && a->pid == b->pid &&
           a->start_time == b->start_time;
}
