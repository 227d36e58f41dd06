/* SPDX-License-Identifier: Apache-2.0 */
#include "api/serials.h"

#include "api/arguments.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "security/revocations.h"

static int read_serial(struct bytes raw, void *serial)
{
    uint8_t room[REGISTRY_ID_SIZE_MAX];
    struct bytes text;

    return TERM_MATCH(raw, AS_ID(&text, room)) == 0 &&
                   serial_parse(text, serial)
               ? 0
               : ERR_BADARG;
}

static int add(struct bytes raw, struct buf *entries)
{
    struct revocation entry = {.expiry_s = REVOCATION_FOREVER};
    struct bytes wrong;
    const struct term_key keys[] = {
        {"serial", AS_REQUIRED(AS_CALL(read_serial, &entry.serial))},
        {"expires", IS_ATOM_OR("undefined", AS_U64(&entry.expiry_s))},
    };

    if (read_serial(raw, &entry.serial) != 0 &&
        TERM_MATCH(raw, AS_CLOSED_MAP(keys, &wrong)) != 0) {
        return ERR_BADARG;
    }
    if (entries != NULL) {
        revocation_put(entries, &entry);
    }
    return 0;
}

int serials_read(struct bytes raw, struct buf *entries)
{
    struct term_iterator list = term_elements(raw);

    if (list.error != 0 || term_string(raw).size > 0) {
        return add(raw, entries);
    }
    while (term_next(&list)) {
        list.error = list.index == REVOCATIONS_MAX ? ERR_LIMIT
                                                   : add(list.value, entries);
    }
    return list.error;
}

int serials_take(struct bytes raw, struct api_request *request,
                 struct buf *reason)
{
    request->meta = raw;
    return serials_read(raw, NULL) == 0 ? 0 : arguments_fail(reason, "serial");
}

void serials_put(struct buf *term, struct bytes entries)
{
    struct cursor cursor = cursor_of(entries);
    struct revocation entry;
    struct term_map map;

    etf_put_list(term, (uint32_t)(entries.size / REVOCATION_SIZE));
    while (revocation_next(&cursor, &entry)) {
        char text[SERIAL_TEXT_SIZE];

        serial_format(&entry.serial, text);
        map = term_map_begin(term);
        pair_string(&map, "serial", text);
        pair_u64_if(&map, "expires", entry.expiry_s != REVOCATION_FOREVER,
                    entry.expiry_s);
    }
    etf_put_nil(term);
}
