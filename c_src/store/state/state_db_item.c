/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_db_item.h"

#include "base/mem.h"
#include "store/state/state_values.h"

#include <string.h>

struct state_item *state_item_new(struct bytes data)
{
    /* Not mem_alloc(), which would write 64 MiB of zeros first. */
    struct state_item *item = mem_realloc(NULL, sizeof(*item) + data.size);

    if (item == NULL) {
        return NULL;
    }
    *item = (struct state_item){.size = data.size, .data_size = data.size};
    list_init(&item->link);
    buf_init(&item->answer, STATE_MESSAGE_SIZE_MAX);
    if (data.size > 0) {
        memcpy(item->data, data.data, data.size);
    }
    return item;
}

void state_item_free(struct state_item *item)
{
    blob_release(item->blob);
    buf_close(&item->answer);
    mem_free(item);
}

bool state_item_may_place(const struct state_item *item)
{
    return !item->is_forget && item->log.may_place &&
           item->request.kind == STATE_KIND_WRITE &&
           item->request.base.seq == 0 &&
           item->request.value.size >= STATE_PLACED_MIN;
}

struct bytes state_item_head(const struct state_item *item)
{
    struct bytes data = bytes_of(item->data, item->data_size);

    return item->blob != NULL
               ? data
               : bytes_of(data.data, state_message_head_size(data));
}
