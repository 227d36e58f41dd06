/* SPDX-License-Identifier: Apache-2.0
 * Digests, keys and encryption for backups, from OpenSSL. */
#ifndef QUORATE_BACKUP_CRYPTO_H
#define QUORATE_BACKUP_CRYPTO_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

enum {
    CRYPTO_DIGEST_SIZE = 32,
    CRYPTO_TAG_SIZE = 16,
    CRYPTO_KEY_TEXT_SIZE_MIN = 32,
};

struct digest {
    uint8_t bytes[CRYPTO_DIGEST_SIZE];
};

/* The key of a repository; all zero without encryption. */
struct backup_key {
    bool is_set;
    struct digest secret;
};

static inline struct bytes digest_bytes(const struct digest *digest)
{
    return bytes_of(digest->bytes, sizeof(digest->bytes));
}

/* SHA-256 and HMAC-SHA-256 of `first` followed by `second`. */
struct digest crypto_sha256(struct bytes first, struct bytes second);
struct digest crypto_hmac(struct bytes key, struct bytes first,
                          struct bytes second);

/* HMAC of a purpose and some bytes under the key of a repository. */
struct digest crypto_derive(const struct backup_key *key, const char *purpose,
                            struct bytes bytes);

/* Encrypts or decrypts `size` bytes in place with AES-256-GCM. The nonce is
 * zero, so `key` must be used for one message only. Decryption fails with
 * ERR_CORRUPT if the tag doesn't match; ERR_NOMEM. */
[[nodiscard]] int crypto_encrypt(const struct digest *key,
                                 struct bytes associated, uint8_t *data,
                                 size_t size, uint8_t ret_tag[CRYPTO_TAG_SIZE]);
[[nodiscard]] int crypto_decrypt(const struct digest *key,
                                 struct bytes associated, uint8_t *data,
                                 size_t size,
                                 const uint8_t tag[CRYPTO_TAG_SIZE]);

/* The keys that a file can stand for. The first is for new repositories.
 * Earlier releases used the exact bytes of a text of several lines, so the
 * others are those of the ways in which the text may have been saved. */
enum { CRYPTO_KEYS_MAX = 32 };
struct backup_keys {
    struct backup_key list[CRYPTO_KEYS_MAX];
    size_t count;
};

/* Reads a key file: a text, whose byte-order mark, line ends and white space
 * around lines don't count, or binary data. On error (ERR_REFUSED) appends a
 * sentence. */
[[nodiscard]] int crypto_read_key(const char *path,
                                  struct backup_keys *ret_keys,
                                  struct buf *error);

#endif
