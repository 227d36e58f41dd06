/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/worker_process.h"

#include "base/fields.h"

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

struct worker_process worker_process_decode(struct bytes bytes)
{
    struct fields fields = fields_of(bytes);
    struct worker_process process = {0};

    process.boot_id = take_block(&fields, 0, WORKER_PROCESS_TEXT_MAX);
    process.space = take_block(&fields, 0, WORKER_PROCESS_TEXT_MAX);
    process.pid = take_u64(&fields);
    process.start_time = take_u64(&fields);
    process.creation = take_u32(&fields);
    process.host = take_block(&fields, 0, WORKER_PROCESS_TEXT_MAX);
    if (fields_more(&fields)) {
        process.features = take_u8(&fields);
        fields_require(&fields, process.features != 0);
    }
    return fields_end(&fields) ? process : (struct worker_process){0};
}

bool worker_process_reads_chains(struct bytes bytes)
{
    return (worker_process_decode(bytes).features & WORKER_READS_CHAINS) != 0;
}

bool worker_process_repeats_timers(struct bytes bytes)
{
    return (worker_process_decode(bytes).features & WORKER_REPEATS_TIMERS) != 0;
}

bool worker_process_has_job_options(struct bytes bytes)
{
    return (worker_process_decode(bytes).features & WORKER_HAS_JOB_OPTIONS) !=
           0;
}

bool worker_process_has_job_states(struct bytes bytes)
{
    return (worker_process_decode(bytes).features & WORKER_HAS_JOB_STATES) != 0;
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
