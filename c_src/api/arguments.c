/* SPDX-License-Identifier: Apache-2.0
 * Decodes ids, nodes and resources. */
#include "api/arguments.h"

#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "etf/utf8.h"
#include "registry/custom.h"
#include "settings/value.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    RESOURCE_MAX = INT32_MAX, /* so that two of them can be added */
    KEY_SHOWN_MAX = 1024,     /* bytes; longer keys are not sent back */
};

int arguments_fail(struct buf *reason, const char *what)
{
    etf_put_atom(reason, what);
    return ERR_BADARG;
}

int arguments_fail_key(struct buf *reason, struct bytes key)
{
    if (key.size > KEY_SHOWN_MAX) {
        return arguments_fail(reason, "unknown_option");
    }
    TERM_PUT_TUPLE(reason, OF_ATOM("unknown_option"), OF_RAW(key));
    return ERR_BADARG;
}

int arguments_map(struct bytes raw, struct term_pattern map, const char *what,
                  struct buf *reason)
{
    struct bytes key = bytes_of(NULL, 0);
    size_t size = reason->size;
    int rv;

    map.wrong = &key;
    rv = term_match(raw, &map);
    /* cppcheck-suppress knownConditionTrueFalse ; a pattern writes it */
    if (rv == 0 || rv == ERR_NOMEM || reason->size > size) {
        return rv;
    }
    if (rv == ERR_TRUNCATED || key.size == 0) {
        return arguments_fail(reason, what);
    }
    if (rv == ERR_NOT_FOUND) {
        return arguments_fail_key(reason, key);
    }
    etf_put_atom_bytes(reason, term_atom(key));
    return ERR_BADARG;
}

int arguments_read_consistency(struct bytes raw, void *route)
{
    bool is_local = term_is(raw, "local");

    *(enum api_route *)route = is_local ? API_LOCAL : API_READ;
    return is_local || term_is(raw, "linearizable") ? 0 : ERR_BADARG;
}

/* --- Ids ------------------------------------------------------------------ */

/* Reads a string, a list of characters. */
static int read_string(struct bytes raw, uint8_t text[REGISTRY_ID_SIZE_MAX],
                       struct bytes *ret_string)
{
    struct term_iterator characters = term_elements(raw);
    uint8_t encoded[UTF8_SIZE_MAX] = {0};
    size_t size = 0;

    while (term_next(&characters)) {
        uint64_t c = 0;
        size_t count = TERM_MATCH(characters.value, AS_U64(&c)) == 0
                           ? utf8_encode(c, encoded)
                           : 0;

        if (count == 0 || count > REGISTRY_ID_SIZE_MAX - size) {
            return ERR_BADARG;
        }
        memcpy(text + size, encoded, count);
        size += count;
    }
    *ret_string = bytes_of(text, size);
    return characters.error;
}

static int read_integer(struct etf_reader *reader,
                        uint8_t text[REGISTRY_ID_SIZE_MAX],
                        struct bytes *ret_id)
{
    char digits[sizeof("-9223372036854775808")];
    uint64_t positive;
    int64_t negative;
    int size;

    if (etf_read_u64(reader, &positive) == 0) {
        size = snprintf(digits, sizeof(digits), "%" PRIu64, positive);
    } else if (etf_read_i64(reader, &negative) == 0) {
        size = snprintf(digits, sizeof(digits), "%" PRId64, negative);
    } else {
        return ERR_BADARG;
    }
    memcpy(text, digits, (size_t)size);
    *ret_id = bytes_of(text, (size_t)size);
    return 0;
}

int arguments_id(struct bytes raw, const char *what,
                 uint8_t text[REGISTRY_ID_SIZE_MAX], struct bytes *ret_id,
                 struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct bytes id;

    if (etf_read_binary(&reader, &id) != 0 &&
        etf_read_atom(&reader, &id) != 0 && read_string(raw, text, &id) != 0) {
        return arguments_fail(reason, what);
    }
    if (id.size == 0 || id.size > REGISTRY_ID_SIZE_MAX) {
        return arguments_fail(reason, what);
    }
    *ret_id = id;
    return 0;
}

int arguments_read_id(struct bytes raw, void *text)
{
    const struct arguments_text *to = text;
    struct buf no_text;

    buf_init(&no_text, 0);
    return arguments_id(raw, "id", to->room, to->id, &no_text);
}

int arguments_sandbox_id(struct bytes raw, const char *what,
                         uint8_t text[REGISTRY_ID_SIZE_MAX],
                         struct bytes *ret_id, struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);

    return read_integer(&reader, text, ret_id) == 0
               ? 0
               : arguments_id(raw, what, text, ret_id, reason);
}

int arguments_node(struct bytes raw, struct api_request *request,
                   struct buf *reason)
{
    char name[SETTINGS_NAME_SIZE_MAX + 1];
    struct buf no_text;
    int rv =
        arguments_id(raw, "node", request->text[0], &request->node, reason);

    buf_init(&no_text, 0);
    if (rv == 0 && value_name(request->node, name, &no_text) != 0) {
        rv = arguments_fail(reason, "node");
    }
    return rv;
}

int arguments_nodes(struct bytes raw, struct api_request *request,
                    struct buf *reason)
{
    struct term_iterator nodes = term_elements(raw);
    char text[SETTINGS_NAME_SIZE_MAX + 1];
    struct bytes names[API_NODES_MAX];
    struct buf no_text;

    buf_init(&no_text, 0);
    for (size_t count = 0; term_next(&nodes); count++) {
        if (count == API_NODES_MAX) {
            return arguments_fail(reason, "nodes");
        }
        names[count] = term_atom(nodes.value);
        nodes.error = value_name(names[count], text, &no_text);
        for (size_t i = 0; nodes.error == 0 && i < count; i++) {
            nodes.error = bytes_equal(names[i], names[count]) ? ERR_EXISTS : 0;
        }
    }
    request->nodes = raw;
    return nodes.error == 0 ? 0 : arguments_fail(reason, "nodes");
}

/* --- Resources ------------------------------------------------------------ */

static int check_custom(struct bytes raw, void *needs)
{
    return custom_read(raw, needs);
}

int arguments_resources(struct bytes raw, struct resources *ret_resources,
                        struct buf *reason)
{
    struct resources resources = {0};
    struct custom_needs needs;
    const struct term_key keys[] = {
        {"cpu", AS_U32_IN(&resources.cpu, 0, RESOURCE_MAX)},
        {"memory", AS_U32_IN(&resources.memory, 0, RESOURCE_MAX)},
        {"custom", AS_CALL(check_custom, &needs)},
    };
    int rv = ARGUMENTS_MAP(raw, keys, "resources", reason);

    if (rv == 0) {
        *ret_resources = resources;
    }
    return rv;
}

int arguments_needs(struct bytes raw, struct api_request *request,
                    struct buf *reason)
{
    request->raw_resources = raw;
    return arguments_resources(raw, &request->resources, reason);
}
