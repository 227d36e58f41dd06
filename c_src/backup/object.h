/* SPDX-License-Identifier: Apache-2.0
 * The envelope of every object in a repository
 * (backup/README.md). It covers all bytes and the object's name
 * by a checksum, or with a key by authenticated encryption. */
#ifndef QUORATE_BACKUP_OBJECT_H
#define QUORATE_BACKUP_OBJECT_H

#include "backup/crypto.h"

/* An object has the first format that can express it. */
enum object_format {
    OBJECT_FORMAT_1 = 1,
    OBJECT_FORMAT_2, /* the manifest may have parts; since cluster version 5 */
    OBJECT_FORMAT = OBJECT_FORMAT_2,
};

enum { OBJECT_NAME_SIZE_MAX = 95 };

/* Below the 5 GiB that S3 takes in one request. */
#define OBJECT_SIZE_MAX ((size_t)UINT32_MAX)

/* Replaces the content of `out` by an object. Errors of the buffer. */
[[nodiscard]] int object_seal(const struct backup_key *key, const char *name,
                              enum object_format format, struct bytes payload,
                              struct buf *out);

/* Checks an object, and decrypts it in place. The payload is borrowed from it.
 * ERR_CORRUPT; ERR_UNSUPPORTED: a newer format; ERR_AUTH: it is encrypted and
 * there is no key, or the reverse. */
[[nodiscard]] int object_open(const struct backup_key *key, const char *name,
                              struct buf *object, struct bytes *ret_payload);

#endif
