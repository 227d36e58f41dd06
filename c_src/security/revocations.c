/* SPDX-License-Identifier: Apache-2.0 */
#include "security/revocations.h"

#include "base/ascii.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/hex.h"
#include "base/mem.h"
#include "base/numbers.h"

static const char digits[] = "0123456789abcdef";

/* --- Serial numbers ------------------------------------------------------- */

struct serial serial_of(struct bytes number)
{
    size_t size = size_min(number.size, SERIAL_NUMBER_SIZE);
    struct serial serial = {{0}};

    if (size > 0) {
        memcpy(serial.bytes + SERIAL_NUMBER_SIZE - size,
               number.data + number.size - size, size);
    }
    return serial;
}

static struct bytes without(struct bytes text, const char *prefix)
{
    size_t size = 0;

    while (text.size > 0 && ascii_is_space(text.data[0])) {
        text = bytes_of(text.data + 1, text.size - 1);
    }
    for (; prefix[size] != '\0'; size++) {
        if (size == text.size ||
            ascii_lower(text.data[size]) != (uint8_t)prefix[size]) {
            return text;
        }
    }
    return bytes_of(text.data + size, text.size - size);
}

bool serial_parse(struct bytes text, struct serial *ret_serial)
{
    struct serial serial = {{0}};
    size_t count = 0;

    text = without(without(text, "serial="), "0x");
    for (size_t i = text.size; i > 0; i--) {
        uint8_t character = ascii_lower(text.data[i - 1]);
        const char *digit = memchr(digits, character, sizeof(digits) - 1);

        if (character == ':' || ascii_is_space(character)) {
            continue;
        }
        if (digit == NULL || (count >= SERIAL_TEXT_SIZE - 1 && *digit != '0')) {
            return false;
        }
        if (*digit != '0') {
            serial.bytes[SERIAL_NUMBER_SIZE - 1 - count / 2] |=
                (uint8_t)((digit - digits) << (count % 2 * 4));
        }
        count++;
    }
    if (count > 0) {
        *ret_serial = serial;
    }
    return count > 0;
}

void serial_format(const struct serial *serial, char ret_text[SERIAL_TEXT_SIZE])
{
    size_t zeros = 0;

    while (zeros + 1 < SERIAL_NUMBER_SIZE && serial->bytes[zeros] == 0) {
        zeros++;
    }
    hex_format(ret_text, SERIAL_TEXT_SIZE,
               bytes_of(serial->bytes + zeros, SERIAL_NUMBER_SIZE - zeros));
}

/* --- Entries -------------------------------------------------------------- */

void revocation_put(struct buf *entries, const struct revocation *revocation)
{
    buf_put(entries, revocation->serial.bytes, SERIAL_NUMBER_SIZE);
    buf_put_u64(entries, revocation->expiry_s);
}

bool revocation_next(struct cursor *entries, struct revocation *ret_revocation)
{
    struct bytes entry;

    if (cursor_take(entries, REVOCATION_SIZE, &entry) != 0) {
        return false;
    }
    ret_revocation->serial =
        serial_of(bytes_of(entry.data, SERIAL_NUMBER_SIZE));
    ret_revocation->expiry_s =
        big_endian_get(entry.data + SERIAL_NUMBER_SIZE, 8);
    return true;
}

/* --- The list ------------------------------------------------------------- */

void revocations_close(struct revocations *list)
{
    mem_free(list->entries);
    *list = (struct revocations){0};
}

struct bytes revocations_bytes(const struct revocations *list)
{
    return bytes_of(list->entries, (size_t)list->count * REVOCATION_SIZE);
}

/* Finds the position that a serial number has, or would have. */
static bool find(const struct revocations *list, const uint8_t *serial,
                 size_t *ret_position)
{
    size_t low = 0;
    size_t high = list->count;

    while (low < high) {
        size_t middle = (low + high) / 2;
        int order = memcmp(list->entries + middle * REVOCATION_SIZE, serial,
                           SERIAL_NUMBER_SIZE);

        if (order == 0) {
            *ret_position = middle;
            return true;
        }
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    *ret_position = low;
    return false;
}

bool revocations_have(const struct revocations *list,
                      const struct serial *serial)
{
    size_t position;

    return find(list, serial->bytes, &position);
}

/* The memory of the list must suffice for the entry. */
static void insert(struct revocations *list, const uint8_t *entry)
{
    size_t position;
    bool is_there = find(list, entry, &position);
    uint8_t *place = list->entries + position * REVOCATION_SIZE;

    if (!is_there) {
        memmove(place + REVOCATION_SIZE, place,
                (list->count - position) * REVOCATION_SIZE);
        list->count++;
    }
    if (!is_there || memcmp(entry, place, REVOCATION_SIZE) > 0) {
        memcpy(place, entry, REVOCATION_SIZE);
    }
}

int revocations_add(struct revocations *list, struct bytes entries,
                    uint64_t now_s)
{
    struct cursor old = cursor_of(revocations_bytes(list));
    struct revocations next = {0};
    struct revocation revocation;

    if (entries.size % REVOCATION_SIZE != 0) {
        return ERR_MALFORMED;
    }
    if (entries.size > REVOCATIONS_SIZE_MAX) {
        return ERR_LIMIT;
    }
    next.entries = mem_alloc(cursor_left(&old) + entries.size + 1);
    if (next.entries == NULL) {
        return ERR_NOMEM;
    }
    while (revocation_next(&old, &revocation)) {
        if (now_s <= REVOCATION_KEPT_S ||
            revocation.expiry_s >= now_s - REVOCATION_KEPT_S) {
            insert(&next, old.next - REVOCATION_SIZE);
        }
    }
    for (size_t at = 0; at < entries.size; at += REVOCATION_SIZE) {
        insert(&next, entries.data + at);
    }
    if (next.count > REVOCATIONS_MAX) {
        revocations_close(&next);
        return ERR_LIMIT;
    }
    next.sum = crc32c(0, revocations_bytes(&next));
    revocations_close(list);
    *list = next;
    return 0;
}
