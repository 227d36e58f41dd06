/* SPDX-License-Identifier: Apache-2.0
 * Each line is a word, a blank, and a value. The order of lines is fixed, so a
 * descriptor has only one form. */
#include "cluster/descriptor.h"

#include "base/err.h"
#include "base/numbers.h"

#include <inttypes.h>
#include <string.h>

enum { HEX_DIGITS = 16 };

static const char first_line[] = "quorate 2";
static const char first_line_versioned[] = "quorate 3";

static void put_hex(struct buf *text, const char *word, uint64_t value)
{
    if (value == 0) {
        buf_printf(text, "%s -\n", word);
    } else {
        buf_printf(text, "%s %016" PRIx64 "\n", word, value);
    }
}

static const char *or_dash(const char *text)
{
    return text[0] == '\0' ? "-" : text;
}

void descriptor_print(struct buf *text, const struct descriptor *descriptor)
{
    if (descriptor->version > 1) {
        buf_printf(text, "%s\ncluster_version %" PRIu32 "\n",
                   first_line_versioned, descriptor->version);
    } else {
        buf_printf(text, "%s\n", first_line);
    }
    buf_printf(text, "name %s\n", descriptor->name);
    put_hex(text, "id", descriptor->id);
    put_hex(text, "cluster", descriptor->cluster);
    put_hex(text, "instance", descriptor->instance);
    buf_printf(text, "address %s\n", or_dash(descriptor->address));
    for (uint32_t i = 0; i < descriptor->voter_count; i++) {
        buf_printf(text, "voter %s\n", descriptor->voters[i]);
    }
    buf_printf(text, "index %" PRIu64 "\n", descriptor->directory.index);
    for (uint32_t i = 0; i < descriptor->directory.count; i++) {
        const struct directory_entry *entry = &descriptor->directory.entries[i];

        buf_printf(text, "member %016" PRIx64 " %016" PRIx64 " %s %s\n",
                   entry->id, entry->instance, entry->name,
                   or_dash(entry->address));
    }
}

/* Takes the text before the first `end`, and skips the `end`. */
static bool take_until(struct bytes *text, char end, struct bytes *ret_part)
{
    const uint8_t *at =
        text->size == 0 ? NULL : memchr(text->data, end, text->size);

    if (at == NULL) {
        return false;
    }
    *ret_part = bytes_of(text->data, (size_t)(at - text->data));
    *text = bytes_of(at + 1, text->size - ret_part->size - 1);
    return true;
}

/* Takes the rest of the next line, if it begins with the word. */
static bool take_line(struct bytes *text, const char *word,
                      struct bytes *ret_rest)
{
    struct bytes left = *text;
    struct bytes line;
    struct bytes first;

    if (!take_until(&left, '\n', &line) || !take_until(&line, ' ', &first) ||
        !bytes_is(first, word)) {
        return false;
    }
    *ret_rest = line;
    *text = left;
    return true;
}

static bool read_hex(struct bytes text, uint64_t *ret_value)
{
    uint64_t value = 0;

    if (text.size != HEX_DIGITS) {
        return false;
    }
    for (size_t i = 0; i < text.size; i++) {
        uint8_t digit = text.data[i];

        if (digit >= '0' && digit <= '9') {
            value = value << 4 | (uint64_t)(digit - '0');
        } else if (digit >= 'a' && digit <= 'f') {
            value = value << 4 | (uint64_t)(digit - 'a' + 10);
        } else {
            return false;
        }
    }
    *ret_value = value;
    return true;
}

static bool take_hex(struct bytes *text, const char *word, uint64_t *ret_value)
{
    struct bytes rest;

    return take_line(text, word, &rest) &&
           (bytes_is(rest, "-") ||
            (read_hex(rest, ret_value) && *ret_value != 0));
}

static bool read_index(struct bytes text, uint64_t *ret_index)
{
    uint64_t index = 0;

    for (size_t i = 0; i < text.size; i++) {
        uint64_t digit = (uint64_t)text.data[i] - '0';

        if (digit > 9 || !u64_add_digit(&index, digit) || index > INT64_MAX) {
            return false;
        }
    }
    *ret_index = index;
    return text.size > 0 && (text.data[0] != '0' || text.size == 1);
}

static struct bytes without_dash(struct bytes text)
{
    return bytes_is(text, "-") ? bytes_of(text.data, 0) : text;
}

static bool read_member(struct bytes line, struct directory *directory)
{
    struct directory_entry entry;
    struct bytes id_text;
    struct bytes instance_text;
    struct bytes name;
    uint64_t id = 0;
    uint64_t instance = 0;

    return take_until(&line, ' ', &id_text) && read_hex(id_text, &id) &&
           take_until(&line, ' ', &instance_text) &&
           read_hex(instance_text, &instance) &&
           take_until(&line, ' ', &name) && line.size > 0 &&
           directory_entry_init(&entry, id, instance, name,
                                without_dash(line)) == 0 &&
           directory_find(directory, id) == NULL &&
           directory_put(directory, &entry) == 0;
}

/* Reads a name by the rules of an entry. */
static bool read_name(struct bytes text, char *ret_name)
{
    struct directory_entry entry;

    if (directory_entry_init(&entry, 1, 0, text, bytes_of(NULL, 0)) != 0) {
        return false;
    }
    memcpy(ret_name, entry.name, sizeof(entry.name));
    return true;
}

static bool take_version(struct bytes *text, uint32_t *ret_version)
{
    struct bytes rest;
    uint64_t version;

    if (!take_line(text, "cluster_version", &rest) ||
        !read_index(rest, &version) || version < 2 || version > UINT32_MAX) {
        return false;
    }
    *ret_version = (uint32_t)version;
    return true;
}

static bool parse(struct bytes text, struct descriptor *descriptor)
{
    struct directory_entry entry;
    struct bytes rest;

    if (!take_line(&text, "name", &rest) ||
        !read_name(rest, descriptor->name) ||
        !take_hex(&text, "id", &descriptor->id) ||
        !take_hex(&text, "cluster", &descriptor->cluster) ||
        !take_hex(&text, "instance", &descriptor->instance) ||
        descriptor->id == 0 || descriptor->instance == 0 ||
        !take_line(&text, "address", &rest) || rest.size == 0 ||
        directory_entry_init(&entry, 1, 0, bytes_of_string(descriptor->name),
                             without_dash(rest)) != 0) {
        return false;
    }
    memcpy(descriptor->address, entry.address, sizeof(descriptor->address));
    while (take_line(&text, "voter", &rest)) {
        if (descriptor->voter_count == DESCRIPTOR_VOTERS_MAX ||
            !read_name(rest, descriptor->voters[descriptor->voter_count])) {
            return false;
        }
        descriptor->voter_count++;
    }
    if (!take_line(&text, "index", &rest) ||
        !read_index(rest, &descriptor->directory.index)) {
        return false;
    }
    while (take_line(&text, "member", &rest)) {
        if (!read_member(rest, &descriptor->directory)) {
            return false;
        }
    }
    return text.size == 0;
}

int descriptor_parse(struct bytes text, struct descriptor *ret_descriptor)
{
    struct descriptor descriptor = {.version = 1};
    struct bytes line;

    if (!take_until(&text, '\n', &line)) {
        return ERR_MALFORMED;
    }
    if (bytes_is(line, first_line_versioned)) {
        if (!take_version(&text, &descriptor.version)) {
            return ERR_MALFORMED;
        }
    } else if (!bytes_is(line, first_line)) {
        return line.size > 8 && memcmp(line.data, first_line, 8) == 0
                   ? ERR_UNSUPPORTED
                   : ERR_MALFORMED;
    }
    if (!parse(text, &descriptor)) {
        return ERR_MALFORMED;
    }
    *ret_descriptor = descriptor;
    return 0;
}
