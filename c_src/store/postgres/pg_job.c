/* SPDX-License-Identifier: Apache-2.0 */
#include "store/postgres/pg_job.h"

#include "base/fields.h"
#include "base/mem.h"
#include "store/state/state_db_record.h"

struct pg_job *pg_job_new(enum pg_job_type type, struct bytes id,
                          const struct state_message *request)
{
    size_t copied =
        request == NULL || request->blob != NULL ? 0 : request->value.size;
    struct pg_job *job = mem_alloc(sizeof(*job) + id.size + copied);
    uint8_t *room;

    if (job == NULL) {
        return NULL;
    }
    room = (uint8_t *)(job + 1);
    list_init(&job->link);
    job->type = type;
    job->id = bytes_copy_to(&room, id);
    buf_init(&job->entry, PG_ENTRY_SIZE_MAX);
    buf_init(&job->answer, STATE_MESSAGE_SIZE_MAX);
    if (request != NULL) {
        job->request = *request;
        job->request.id = job->id;
        job->size = request->value.size;
        if (request->blob != NULL) {
            job->request.blob = blob_hold(request->blob);
        } else {
            job->request.value = bytes_copy_to(&room, request->value);
        }
    }
    return job;
}

void pg_job_free(struct pg_job *job)
{
    if (job != NULL) {
        blob_release(job->request.blob);
        buf_close(&job->entry);
        buf_close(&job->answer);
        mem_free(job->probe);
        mem_free(job);
    }
}

/* id entry record item in_doubt:8 */
bool pg_job_next(struct cursor *answer, struct pg_listed *ret_listed)
{
    struct state_record record = {.place = 0};
    struct pg_listed listed = {.is_damaged = false};
    struct fields fields = {.cursor = *answer};
    struct bytes encoded;

    listed.id = take_block(&fields, 0, SIZE_MAX);
    listed.entry = take_block(&fields, 0, SIZE_MAX);
    encoded = take_block(&fields, 0, SIZE_MAX);
    listed.item = take_block(&fields, 0, SIZE_MAX);
    listed.is_in_doubt = take_u8(&fields) != 0;
    if (fields.rv != 0) {
        return false;
    }
    listed.is_damaged = state_record_decode(encoded, listed.id, &record) != 0;
    *answer = fields.cursor;
    *ret_listed = listed;
    return true;
}
