/* SPDX-License-Identifier: Apache-2.0 */
#include "api/backup.h"

#include "api/arguments.h"
#include "base/err.h"
#include "etf/term.h"
#include "registry/backups.h"

#include <stddef.h>

enum key_type { KEY_NUMBER, KEY_BINARY, KEY_BOOL };

#define AT(field) offsetof(struct api_request, field)

static const struct key {
    const char *name;
    enum key_type type;
    size_t offset;
    uint64_t max; /* of a number, or of the size of a binary */
} keys[] = {
    {"id", KEY_BINARY, AT(id), REGISTRY_ID_SIZE_MAX},
    {"after", KEY_BINARY, AT(after), REGISTRY_ID_SIZE_MAX},
    {"node", KEY_BINARY, AT(node), REGISTRY_NODE_SIZE_MAX},
    {"epoch", KEY_NUMBER, AT(epoch), INT64_MAX},
    {"seq", KEY_NUMBER, AT(seq), INT64_MAX},
    {"copy", KEY_NUMBER, AT(copy), INT64_MAX},
    {"run", KEY_NUMBER, AT(backup.run), UINT64_MAX},
    {"birth", KEY_NUMBER, AT(backup.created_epoch), INT64_MAX},
    {"sandboxes", KEY_NUMBER, AT(backup.sandboxes), INT64_MAX},
    {"copies", KEY_NUMBER, AT(backup.copies), INT64_MAX},
    {"size", KEY_NUMBER, AT(backup.size), INT64_MAX},
    {"duration_ms", KEY_NUMBER, AT(backup.duration_ms), INT64_MAX},
    {"name", KEY_BINARY, AT(backup.name), BACKUPS_NAME_SIZE_MAX},
    {"ancestors", KEY_BINARY, AT(backup.ancestors),
     BACKUPS_ANCESTORS_MAX * sizeof(uint64_t)},
    {"location", KEY_BINARY, AT(backup.location), BACKUPS_LOCATION_SIZE_MAX},
    {"place", KEY_NUMBER, AT(backup.place), UINT64_MAX},
    {"record", KEY_BINARY, AT(backup.record), API_STATE_SIZE_MAX},
    {"bytes", KEY_BINARY, AT(backup.bytes), API_STATE_SIZE_MAX},
    {"seal", KEY_BOOL, AT(backup.seals), 0},
    {"drill", KEY_BOOL, AT(backup.is_drill), 0},
    {"failed", KEY_BOOL, AT(backup.has_failed), 0},
};

static int take_value(struct bytes raw, const struct key *key,
                      struct api_request *request)
{
    struct etf_reader reader = etf_reader_of(raw);
    void *field = (uint8_t *)request + key->offset;
    struct bytes *binary = field;

    if (key->type == KEY_NUMBER) {
        return arguments_number(raw, 0, key->max, field);
    }
    if (key->type == KEY_BOOL) {
        return etf_read_bool(&reader, field);
    }
    return etf_read_binary(&reader, binary) == 0 && binary->size <= key->max
               ? 0
               : ERR_BADARG;
}

static int take_pair(struct bytes name, struct bytes raw,
                     struct api_request *request, struct buf *reason)
{
    uint64_t timeout_ms;

    if (term_is(name, "timeout")) {
        if (arguments_number(raw, 1, API_TIMEOUT_MS_MAX, &timeout_ms) != 0) {
            return arguments_fail(reason, "timeout");
        }
        request->timeout_ms = (uint32_t)timeout_ms;
        return 0;
    }
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        if (term_is(name, keys[i].name)) {
            return take_value(raw, &keys[i], request) == 0
                       ? 0
                       : arguments_fail(reason, keys[i].name);
        }
    }
    return arguments_fail_key(reason, name);
}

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
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs = 0;
    int rv = 0;

    if (etf_read_map(&reader, &pairs) != 0) {
        return arguments_fail(reason, "options");
    }
    for (; rv == 0 && pairs > 0; pairs--) {
        struct bytes name;
        struct bytes value;

        rv = arguments_pair(&reader, &name, &value) == 0
                 ? take_pair(name, value, request, reason)
                 : arguments_fail(reason, "options");
    }
    if (rv == 0 && !is_name(request->backup.name)) {
        return arguments_fail(reason, "name");
    }
    return rv == 0 && registry_id_is_reserved(request->id)
               ? arguments_fail(reason, "id")
               : rv;
}
