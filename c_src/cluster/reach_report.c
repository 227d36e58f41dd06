/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/reach_report.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"

/* After the version; then each member has its id and its row. */
static const struct field head_fields[] = {
    FIELD_U64(reach_report, stamp_us),
    FIELD_U64(reach_report, echo_us),
    FIELD_U32(reach_report, held_us),
    FIELD_U8_IN(reach_report, count, 1, REACH_MAX),
    {0},
};

static const struct field row_fields[] = {
    FIELD_U64(reach_row, number),
    FIELD_U32(reach_row, age_ms),
    FIELD_U16(reach_row, heard),
    FIELD_U16(reach_row, arriving),
    {0},
};

void reach_report_encode(struct buf *out, const struct reach_report *probe)
{
    ensure(probe->count > 0);
    ensure(probe->count <= REACH_MAX);
    buf_put_u8(out, REACH_PROBE_VERSION);
    fields_put(out, head_fields, probe);
    for (uint32_t i = 0; i < probe->count; i++) {
        buf_put_u64(out, probe->ids[i]);
        fields_put(out, row_fields, &probe->rows[i]);
    }
}

int reach_report_decode(struct bytes bytes, struct reach_report *ret_probe)
{
    struct fields fields = fields_of(bytes);
    struct reach_report probe = {0};

    if (take_u8(&fields) != REACH_PROBE_VERSION && fields.rv == 0) {
        return ERR_UNSUPPORTED;
    }
    fields_take(&fields, head_fields, &probe);
    for (uint32_t i = 0; i < probe.count; i++) {
        struct reach_row *row = &probe.rows[i];

        probe.ids[i] = take_u64(&fields);
        fields_take(&fields, row_fields, row);
        fields_require(&fields,
                       probe.ids[i] != 0 &&
                           !u64_is_among(probe.ids[i], probe.ids, i) &&
                           (row->heard | row->arriving) >> probe.count == 0);
    }
    if (!fields_end(&fields) || probe.rows[0].number == 0) {
        return ERR_MALFORMED;
    }
    *ret_probe = probe;
    return 0;
}
