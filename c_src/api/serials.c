/* SPDX-License-Identifier: Apache-2.0 */
#include "api/serials.h"

#include "api/arguments.h"
#include "base/err.h"
#include "etf/build.h"
#include "security/revocations.h"

static bool read_serial(struct bytes raw, struct serial *ret_serial)
{
    uint8_t room[REGISTRY_ID_SIZE_MAX];
    struct buf nowhere;
    struct bytes text;

    buf_init(&nowhere, 0);
    return arguments_id(raw, "serial", room, &text, &nowhere) == 0 &&
           serial_parse(text, ret_serial);
}

static bool read_entry(struct bytes raw, struct revocation *entry)
{
    struct etf_reader reader = etf_reader_of(raw);
    bool has_serial = false;
    uint32_t pairs;

    entry->expiry_s = REVOCATION_FOREVER;
    if (etf_read_map(&reader, &pairs) != 0) {
        return read_serial(raw, &entry->serial);
    }
    for (; pairs > 0; pairs--) {
        struct bytes value;

        if (etf_take_atom(&reader, "serial")) {
            has_serial = etf_read_raw(&reader, &value) == 0 &&
                         read_serial(value, &entry->serial);
        } else if (!etf_take_atom(&reader, "expires") ||
                   (!etf_take_atom(&reader, "undefined") &&
                    etf_read_u64(&reader, &entry->expiry_s) != 0)) {
            return false;
        }
    }
    return has_serial;
}

static int add(struct bytes raw, struct buf *entries)
{
    struct revocation entry;

    if (!read_entry(raw, &entry)) {
        return ERR_BADARG;
    }
    if (entries != NULL) {
        revocation_put(entries, &entry);
    }
    return 0;
}

int serials_read(struct bytes raw, struct buf *entries)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct etf_list list;
    bool has_more = false;
    int rv = 0;

    if (etf_list_begin(&reader, &list) != 0 || list.string.size > 0) {
        return add(raw, entries);
    }
    for (size_t count = 0; rv == 0; count++) {
        struct bytes element;

        if (etf_list_next(&list, &has_more) != 0 ||
            (has_more && etf_read_raw(&list.element, &element) != 0)) {
            return ERR_BADARG;
        }
        if (!has_more) {
            break;
        }
        rv = count == REVOCATIONS_MAX ? ERR_LIMIT : add(element, entries);
    }
    return rv;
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

    if (entries.size >= REVOCATION_SIZE) {
        etf_put_list(term, (uint32_t)(entries.size / REVOCATION_SIZE));
    }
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
