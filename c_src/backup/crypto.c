/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/crypto.h"

#include "base/ensure.h"
#include "base/err.h"
#include "config/text.h"
#include "io/sys.h"

#include <openssl/core_names.h>
#include <openssl/evp.h>

enum {
    NONCE_SIZE = 12,
    STEP_SIZE = 1 << 30, /* OpenSSL counts in int */
    KEY_FILE_SIZE_MAX = 64 * 1024,
};

struct digest crypto_sha256(struct bytes first, struct bytes second)
{
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    struct digest digest;

    ensure(context != NULL);
    ensure(EVP_DigestInit_ex(context, EVP_sha256(), NULL) == 1);
    ensure(EVP_DigestUpdate(context, first.data, first.size) == 1);
    ensure(EVP_DigestUpdate(context, second.data, second.size) == 1);
    ensure(EVP_DigestFinal_ex(context, digest.bytes, NULL) == 1);
    EVP_MD_CTX_free(context);
    return digest;
}

struct digest crypto_hmac(struct bytes key, struct bytes first,
                          struct bytes second)
{
    char name[] = "SHA256";
    const OSSL_PARAM parameters[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, name, 0),
        OSSL_PARAM_construct_end()};
    EVP_MAC *mac = EVP_MAC_fetch(NULL, "HMAC", NULL);
    EVP_MAC_CTX *context = mac == NULL ? NULL : EVP_MAC_CTX_new(mac);
    struct digest digest;
    size_t size = 0;

    ensure(context != NULL);
    ensure(EVP_MAC_init(context, key.data, key.size, parameters) == 1);
    ensure(EVP_MAC_update(context, first.data, first.size) == 1);
    ensure(EVP_MAC_update(context, second.data, second.size) == 1);
    ensure(EVP_MAC_final(context, digest.bytes, &size, sizeof(digest)) == 1);
    EVP_MAC_CTX_free(context);
    EVP_MAC_free(mac);
    return digest;
}

struct digest crypto_derive(const struct backup_key *key, const char *purpose,
                            struct bytes bytes)
{
    /* With its zero byte, so that no purpose begins with another purpose. */
    return crypto_hmac(digest_bytes(&key->secret),
                       bytes_of(purpose, strlen(purpose) + 1), bytes);
}

void crypto_put_hex(struct buf *text, struct bytes bytes)
{
    static const char digits[] = "0123456789abcdef";

    for (size_t i = 0; i < bytes.size; i++) {
        buf_put_u8(text, (uint8_t)digits[bytes.data[i] >> 4]);
        buf_put_u8(text, (uint8_t)digits[bytes.data[i] & 0xf]);
    }
}

/* --- Encryption ----------------------------------------------------------- */

/* Transforms the data. The caller finishes and frees the context. NULL: no
 * memory. */
static EVP_CIPHER_CTX *transform(const struct digest *key, bool encrypts,
                                 struct bytes associated, uint8_t *data,
                                 size_t size)
{
    static const uint8_t nonce[NONCE_SIZE] = {0};
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    int count = 0;

    if (context == NULL ||
        EVP_CipherInit_ex(context, EVP_aes_256_gcm(), NULL, key->bytes, nonce,
                          encrypts) != 1) {
        EVP_CIPHER_CTX_free(context);
        return NULL;
    }
    ensure(EVP_CipherUpdate(context, NULL, &count, associated.data,
                            (int)associated.size) == 1);
    for (size_t done = 0; done < size; done += (size_t)count) {
        ensure(EVP_CipherUpdate(context, data + done, &count, data + done,
                                (int)size_min(size - done, STEP_SIZE)) == 1);
    }
    return context;
}

int crypto_encrypt(const struct digest *key, struct bytes associated,
                   uint8_t *data, size_t size, uint8_t ret_tag[CRYPTO_TAG_SIZE])
{
    EVP_CIPHER_CTX *context = transform(key, true, associated, data, size);
    int count = 0;

    if (context == NULL) {
        return ERR_NOMEM;
    }
    ensure(EVP_CipherFinal_ex(context, ret_tag, &count) == 1);
    ensure(EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_GET_TAG, CRYPTO_TAG_SIZE,
                               ret_tag) == 1);
    EVP_CIPHER_CTX_free(context);
    return 0;
}

int crypto_decrypt(const struct digest *key, struct bytes associated,
                   uint8_t *data, size_t size,
                   const uint8_t tag[CRYPTO_TAG_SIZE])
{
    EVP_CIPHER_CTX *context = transform(key, false, associated, data, size);
    uint8_t copy[CRYPTO_TAG_SIZE];
    int count = 0;
    bool is_intact;

    if (context == NULL) {
        return ERR_NOMEM;
    }
    memcpy(copy, tag, sizeof(copy));
    ensure(EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_SET_TAG, CRYPTO_TAG_SIZE,
                               copy) == 1);
    is_intact = EVP_CipherFinal_ex(context, copy, &count) == 1;
    EVP_CIPHER_CTX_free(context);
    return is_intact ? 0 : ERR_CORRUPT;
}

/* --- Key files ------------------------------------------------------------ */

static bool is_one_line(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < ' ') {
            return false;
        }
    }
    return true;
}

static int take_key(struct bytes content, const char *path,
                    struct backup_key *ret_key, struct buf *error)
{
    struct bytes secret = content;
    struct bytes text;
    struct buf room;
    int rv = 0;

    buf_init(&room, (size_t)2 * KEY_FILE_SIZE_MAX);
    if (text_decode(content, &room, &text) == 0 &&
        is_one_line(text_trimmed(text))) {
        secret = text_trimmed(text);
    }
    if (secret.size < CRYPTO_KEY_TEXT_SIZE_MIN) {
        buf_printf(error,
                   "the key file %s has %zu bytes, but a key needs at least "
                   "%d; create one with `quorate cookie new --file FILE`",
                   path, secret.size, (int)CRYPTO_KEY_TEXT_SIZE_MIN);
        rv = ERR_REFUSED;
    } else {
        ret_key->is_set = true;
        ret_key->secret = crypto_hmac(bytes_of_string("quorate backup key"),
                                      secret, bytes_of(NULL, 0));
    }
    buf_wipe(&room);
    return rv;
}

int crypto_read_key(const char *path, struct backup_key *ret_key,
                    struct buf *error)
{
    struct buf content;
    int rv;

    buf_init(&content, 0);
    rv = sys_read_secret("key file", path, KEY_FILE_SIZE_MAX, &content, error);
    rv = rv != 0 ? ERR_REFUSED
                 : take_key(buf_bytes(&content), path, ret_key, error);
    buf_wipe(&content);
    return rv;
}
