/* SPDX-License-Identifier: Apache-2.0 */
#include "api/backup.h"

#include "api/arguments.h"
#include "registry/backups.h"

/* The name is shown in `status` and in health findings. */
static bool is_name(struct bytes name)
{
    for (size_t i = 0; i < name.size; i++) {
        if (name.data[i] <= ' ' || name.data[i] > '~') {
            return false;
        }
    }
    return true;
}

int backup_take_arguments(struct bytes raw, struct api_request *request,
                          struct buf *reason)
{
    struct api_backup *backup = &request->backup;
    const struct term_key keys[] = {
        {"timeout", AS_TIMEOUT(&request->timeout_ms)},
        {"id", AS_BINARY_IN(&request->id, 0, REGISTRY_ID_SIZE_MAX)},
        {"after", AS_BINARY_IN(&request->after, 0, REGISTRY_ID_SIZE_MAX)},
        {"node", AS_BINARY_IN(&request->node, 0, REGISTRY_NODE_SIZE_MAX)},
        {"epoch", AS_U64_IN(&request->epoch, 0, INT64_MAX)},
        {"seq", AS_U64_IN(&request->seq, 0, INT64_MAX)},
        {"copy", AS_U64_IN(&request->copy, 0, INT64_MAX)},
        {"run", AS_U64(&backup->run)},
        {"birth", AS_U64_IN(&backup->created_epoch, 0, INT64_MAX)},
        {"sandboxes", AS_U64_IN(&backup->sandboxes, 0, INT64_MAX)},
        {"copies", AS_U64_IN(&backup->copies, 0, INT64_MAX)},
        {"size", AS_U64_IN(&backup->size, 0, INT64_MAX)},
        {"duration_ms", AS_U64_IN(&backup->duration_ms, 0, INT64_MAX)},
        {"name", AS_BINARY_IN(&backup->name, 0, BACKUPS_NAME_SIZE_MAX)},
        {"ancestors", AS_BINARY_IN(&backup->ancestors, 0,
                                   BACKUPS_ANCESTORS_MAX * sizeof(uint64_t))},
        {"location",
         AS_BINARY_IN(&backup->location, 0, BACKUPS_LOCATION_SIZE_MAX)},
        {"place", AS_U64(&backup->place)},
        {"record", AS_BINARY_IN(&backup->record, 0, API_STATE_SIZE_MAX)},
        {"bytes", AS_BINARY_IN(&backup->bytes, 0, API_STATE_SIZE_MAX)},
        {"last", AS_BINARY_IN(&backup->last, 0, REGISTRY_ID_SIZE_MAX)},
        {"digest", AS_U64(&backup->digest)},
        {"bucket", AS_U64(&backup->bucket)},
        {"round", AS_U64(&backup->round)},
        {"compare", AS_BOOL(&backup->compares)},
        {"wake", AS_BOOL(&backup->wakes)},
        {"seal", AS_BOOL(&backup->seals)},
        {"drill", AS_BOOL(&backup->is_drill)},
        {"failed", AS_BOOL(&backup->has_failed)},
    };
    int rv = ARGUMENTS_MAP(raw, keys, "options", reason);

    if (rv == 0 && !is_name(request->backup.name)) {
        return arguments_fail(reason, "name");
    }
    return rv == 0 && registry_id_is_reserved(request->id)
               ? arguments_fail(reason, "id")
               : rv;
}
