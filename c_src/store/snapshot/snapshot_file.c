/* SPDX-License-Identifier: Apache-2.0 */
#include "store/snapshot/snapshot_file.h"

#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/fields.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    CRC_SIZE = 4,
    DIGITS = 16, /* of an index in a name */
    HEADER_COVERED_SIZE = SNAPSHOT_HEADER_SIZE - CRC_SIZE,
    FOOTER_COVERED_SIZE = SNAPSHOT_FOOTER_SIZE - CRC_SIZE,
};

#define MAGIC        UINT64_C(0x51554f52534e500a) /* "QUORSNP\n" */
#define FOOTER_MAGIC UINT64_C(0x51554f52454e440a) /* "QUOREND\n" */

static const char *suffix_of(enum snapshot_kind kind)
{
    switch (kind) {
    case SNAPSHOT_WHOLE:
        return ".snap";
    case SNAPSHOT_OWN:
        return ".snap.new";
    case SNAPSHOT_RECEIVED:
        return ".snap.part";
    }
    ensure_unreachable();
}

void snapshot_name(uint64_t index, enum snapshot_kind kind,
                   char ret_name[SNAPSHOT_NAME_SIZE])
{
    (void)snprintf(ret_name, SNAPSHOT_NAME_SIZE, "%016" PRIx64 "%s", index,
                   suffix_of(kind));
}

uint64_t snapshot_name_index(const char *name, enum snapshot_kind kind)
{
    static const char digits[] = "0123456789abcdef";
    uint64_t index = 0;

    if (strlen(name) < DIGITS || strcmp(name + DIGITS, suffix_of(kind)) != 0) {
        return 0;
    }
    for (int i = 0; i < DIGITS; i++) {
        const char *digit = memchr(digits, name[i], DIGITS);

        if (digit == NULL) {
            return 0;
        }
        index = index << 4 | (uint64_t)(digit - digits);
    }
    return index;
}

uint64_t snapshot_chunk_count(uint64_t size)
{
    return (size + SNAPSHOT_CHUNK_SIZE - 1) / SNAPSHOT_CHUNK_SIZE;
}

uint64_t snapshot_file_size(uint64_t size)
{
    return SNAPSHOT_HEADER_SIZE + size +
           snapshot_chunk_count(size) * SNAPSHOT_CHUNK_HEADER_SIZE +
           SNAPSHOT_FOOTER_SIZE;
}

uint64_t snapshot_chunk_offset(uint64_t number)
{
    return SNAPSHOT_HEADER_SIZE +
           number * (SNAPSHOT_CHUNK_SIZE + SNAPSHOT_CHUNK_HEADER_SIZE);
}

/* --- Header -------------------------------------------------------------- */

void snapshot_header_encode(const struct snapshot_meta *meta,
                            uint8_t ret_header[SNAPSHOT_HEADER_SIZE])
{
    uint8_t *next = ret_header;

    ensure(meta->configuration_size <= SNAPSHOT_CONFIGURATION_MAX);
    memset(ret_header, 0, SNAPSHOT_HEADER_SIZE);
    next = big_endian_put(next, MAGIC, 8);
    next = big_endian_put(next, SNAPSHOT_VERSION, 4);
    next = big_endian_put(next, 0, 4);
    next = big_endian_put(next, meta->index, 8);
    next = big_endian_put(next, meta->term, 8);
    next = big_endian_put(next, meta->size, 8);
    next = big_endian_put(next, meta->checksum, 4);
    next = big_endian_put(next, meta->configuration_size, 4);
    memcpy(next, meta->configuration, meta->configuration_size);
    big_endian_put(ret_header + HEADER_COVERED_SIZE,
                   crc32c(0, bytes_of(ret_header, HEADER_COVERED_SIZE)), 4);
}

/* Returns whether the last 4 bytes are the crc of the bytes before them. */
static bool is_intact(struct bytes bytes, size_t covered)
{
    return bytes.size == covered + CRC_SIZE &&
           big_endian_get(bytes.data + covered, CRC_SIZE) ==
               crc32c(0, bytes_of(bytes.data, covered));
}

int snapshot_header_decode(struct bytes header, struct snapshot_meta *ret_meta)
{
    struct fields fields = fields_of(header);
    struct snapshot_meta meta = {0};
    uint8_t *configuration = meta.configuration;

    if (!is_intact(header, HEADER_COVERED_SIZE) || take_u64(&fields) != MAGIC) {
        return ERR_MALFORMED;
    }
    /* The version, and 32 reserved bits. */
    if (take_u64(&fields) != (uint64_t)SNAPSHOT_VERSION << 32) {
        return ERR_UNSUPPORTED;
    }
    meta.index = take_u64(&fields);
    meta.term = take_u64(&fields);
    meta.size = take_u64(&fields);
    meta.checksum = take_u32(&fields);
    bytes_copy_to(&configuration,
                  take_block(&fields, 0, SNAPSHOT_CONFIGURATION_MAX));
    meta.configuration_size = (uint32_t)(configuration - meta.configuration);
    if (fields.rv != 0 || meta.index == 0 || meta.size > SNAPSHOT_SIZE_MAX) {
        return ERR_MALFORMED;
    }
    *ret_meta = meta;
    return 0;
}

/* --- Chunks -------------------------------------------------------------- */

static uint32_t chunk_crc(uint64_t index, const uint8_t *header,
                          struct bytes data)
{
    uint8_t prefix[8];
    uint32_t crc;

    big_endian_put(prefix, index, 8);
    crc = crc32c(0, bytes_of(prefix, sizeof(prefix)));
    crc = crc32c(crc, bytes_of(header + CRC_SIZE,
                               SNAPSHOT_CHUNK_HEADER_SIZE - CRC_SIZE));
    return crc32c(crc, data);
}

void snapshot_chunk_encode(uint64_t index, uint64_t number, struct bytes data,
                           uint8_t ret_header[SNAPSHOT_CHUNK_HEADER_SIZE])
{
    uint8_t *next = ret_header + CRC_SIZE;

    ensure(data.size <= SNAPSHOT_CHUNK_SIZE);
    next = big_endian_put(next, (uint32_t)data.size, 4);
    big_endian_put(next, number, 8);
    big_endian_put(ret_header, chunk_crc(index, ret_header, data), 4);
}

int snapshot_chunk_decode(struct bytes chunk, uint64_t index, uint64_t number,
                          struct bytes *ret_data, uint32_t *ret_crc)
{
    struct fields fields = fields_of(chunk);
    uint32_t crc = take_u32(&fields);
    uint32_t size = take_u32(&fields);
    uint64_t its_number = take_u64(&fields);
    struct bytes data = take_bytes(&fields, size);

    if (!fields_end(&fields) || its_number != number ||
        crc != chunk_crc(index, chunk.data, data)) {
        return ERR_CORRUPT;
    }
    *ret_data = data;
    *ret_crc = crc;
    return 0;
}

uint32_t snapshot_checksum(uint32_t checksum, uint32_t chunk_crc)
{
    uint8_t bytes[CRC_SIZE];

    big_endian_put(bytes, chunk_crc, 4);
    return crc32c(checksum, bytes_of(bytes, sizeof(bytes)));
}

/* --- Footer -------------------------------------------------------------- */

void snapshot_footer_encode(const struct snapshot_meta *meta,
                            uint8_t ret_footer[SNAPSHOT_FOOTER_SIZE])
{
    uint8_t *next = ret_footer;

    next = big_endian_put(next, FOOTER_MAGIC, 8);
    next = big_endian_put(next, snapshot_chunk_count(meta->size), 8);
    next = big_endian_put(next, meta->size, 8);
    next = big_endian_put(next, meta->checksum, 4);
    big_endian_put(next, crc32c(0, bytes_of(ret_footer, FOOTER_COVERED_SIZE)),
                   4);
}

int snapshot_footer_check(struct bytes footer, const struct snapshot_meta *meta)
{
    uint8_t expected[SNAPSHOT_FOOTER_SIZE];

    snapshot_footer_encode(meta, expected);
    return bytes_equal(footer, bytes_of(expected, sizeof(expected)))
               ? 0
               : ERR_CORRUPT;
}
