/* SPDX-License-Identifier: Apache-2.0
 *   plain       "QRBACKUP" format:16 0:16 payload sha256:256
 *   encrypted   "QRBACKUP" format:16 1:16 salt:256 ciphertext tag:128 */
#include "backup/object.h"

#include "base/err.h"
#include "base/fields.h"
#include "io/sys.h"

#define MAGIC "QRBACKUP"

enum { MAGIC_SIZE = 8, HEAD_SIZE = MAGIC_SIZE + 2 + 2, SALT_SIZE = 32 };

static struct bytes name_bytes(const char *name)
{
    return bytes_of(name, strlen(name) + 1);
}

/* Each object has a key of its own, which covers its head and its salt. */
static struct digest key_of(const struct backup_key *key, const uint8_t *object)
{
    return crypto_derive(key, "object",
                         bytes_of(object, HEAD_SIZE + SALT_SIZE));
}

int object_seal(const struct backup_key *key, const char *name,
                enum object_format format, struct bytes payload,
                struct buf *out)
{
    uint8_t salt[SALT_SIZE];
    uint8_t tag[CRYPTO_TAG_SIZE];
    struct digest digest;
    int rv;

    buf_clear(out);
    buf_put(out, MAGIC, MAGIC_SIZE);
    buf_put_u16(out, (uint16_t)format);
    buf_put_u16(out, key->is_set);
    if (key->is_set) {
        sys_random(salt, sizeof(salt));
        buf_put(out, salt, sizeof(salt));
    }
    if (buf_reserve(out, payload.size + sizeof(digest)) == NULL) {
        return buf_error(out);
    }
    buf_put_bytes(out, payload);
    if (!key->is_set) {
        digest = crypto_sha256(name_bytes(name), buf_bytes(out));
        buf_put_bytes(out, digest_bytes(&digest));
        return buf_error(out);
    }
    digest = key_of(key, out->data);
    rv = crypto_encrypt(&digest, name_bytes(name),
                        out->data + HEAD_SIZE + SALT_SIZE, payload.size, tag);
    explicit_bzero(&digest, sizeof(digest));
    buf_put(out, tag, sizeof(tag));
    return rv != 0 ? rv : buf_error(out);
}

static int open_plain(const char *name, const struct buf *object,
                      struct bytes *ret_payload)
{
    struct digest digest;
    size_t end;

    if (object->size < HEAD_SIZE + sizeof(digest)) {
        return ERR_CORRUPT;
    }
    end = object->size - sizeof(digest);
    digest = crypto_sha256(name_bytes(name), bytes_of(object->data, end));
    if (memcmp(digest.bytes, object->data + end, sizeof(digest)) != 0) {
        return ERR_CORRUPT;
    }
    *ret_payload = bytes_of(object->data + HEAD_SIZE, end - HEAD_SIZE);
    return 0;
}

static int open_encrypted(const struct backup_key *key, const char *name,
                          struct buf *object, struct bytes *ret_payload)
{
    struct digest secret;
    uint8_t *payload;
    size_t size;
    int rv;

    if (object->size < HEAD_SIZE + SALT_SIZE + CRYPTO_TAG_SIZE) {
        return ERR_CORRUPT;
    }
    payload = object->data + HEAD_SIZE + SALT_SIZE;
    size = object->size - HEAD_SIZE - SALT_SIZE - CRYPTO_TAG_SIZE;
    secret = key_of(key, object->data);
    rv = crypto_decrypt(&secret, name_bytes(name), payload, size,
                        payload + size);
    explicit_bzero(&secret, sizeof(secret));
    if (rv == 0) {
        *ret_payload = bytes_of(payload, size);
    }
    return rv;
}

int object_open(const struct backup_key *key, const char *name,
                struct buf *object, struct bytes *ret_payload)
{
    struct fields fields = fields_of(buf_bytes(object));
    struct bytes magic = take_bytes(&fields, MAGIC_SIZE);
    uint16_t format = take_u16(&fields);
    uint16_t cipher = take_u16(&fields);

    if (fields.rv != 0 || !bytes_is(magic, MAGIC) || format == 0) {
        return ERR_CORRUPT;
    }
    if (format > OBJECT_FORMAT) {
        return ERR_UNSUPPORTED;
    }
    if (cipher != key->is_set) {
        return cipher > 1 ? ERR_CORRUPT : ERR_AUTH;
    }
    return key->is_set ? open_encrypted(key, name, object, ret_payload)
                       : open_plain(name, object, ret_payload);
}
