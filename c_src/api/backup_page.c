/* SPDX-License-Identifier: Apache-2.0 */
#include "api/backup_page.h"

#include "state/coordinator.h"

static const struct field head_fields[] = {
    FIELD_U8_IN(backup_row, content, ROW_RECORD, ROW_STATE),
    FIELD_U64(backup_row, stamp),
    FIELD_U64_IN(backup_row, version.epoch, 0, STATE_NUMBER_MAX),
    FIELD_U64_IN(backup_row, version.seq, 0, STATE_NUMBER_MAX),
    FIELD_BYTES(backup_row, record, 1, UINT32_MAX),
    {0},
};

void backup_row_put_head(struct buf *out, const struct backup_row *row)
{
    fields_put(out, head_fields, row);
    buf_put_u32(out, (uint32_t)row->state.size);
}

bool backup_row_take(struct fields *rows, struct backup_row *ret_row)
{
    fields_take(rows, head_fields, ret_row);
    ret_row->state = take_block(rows, 0, STATE_SIZE_MAX);
    return rows->rv == 0;
}
