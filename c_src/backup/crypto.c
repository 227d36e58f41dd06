/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/crypto.h"

#include "base/ensure.h"
#include "base/err.h"
#include "etf/utf8.h"
#include "io/sys.h"
#include "settings/text.h"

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

static bool is_text(struct bytes text)
{
    size_t characters;

    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.data[i];

        if (byte < ' ' && byte != '\t' && byte != '\r' && byte != '\n') {
            return false;
        }
    }
    return utf8_count(text, &characters) == 0;
}

static void add_key(struct backup_keys *keys, const char *mark,
                    struct bytes secret)
{
    ensure(keys->count < CRYPTO_KEYS_MAX);
    keys->list[keys->count++] = (struct backup_key){
        .is_set = true,
        .secret = crypto_hmac(bytes_of_string("quorate backup key"),
                              bytes_of_string(mark), secret)};
}

/* Adds the text with each kind of line end, with up to three at its end, and
 * with and without a byte-order mark. */
static void add_saved_forms(struct backup_keys *keys, struct bytes text,
                            struct buf *form)
{
    static const char *const ends[] = {"\n", "\r\n", "\r"};

    while (text.size > 0 &&
           text_find(text_from(text, text.size - 1), "\r\n") == 0) {
        text.size--;
    }
    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        struct bytes rest = text;
        struct bytes line;

        buf_truncate(form, 0);
        while (text_next_line(&rest, &line)) {
            buf_put_bytes(form, line);
            buf_printf(form, "%s", rest.size > 0 ? ends[i] : "");
        }
        for (int last = 0; last <= 3; last++) {
            add_key(keys, "", buf_bytes(form));
            add_key(keys, "\xef\xbb\xbf", buf_bytes(form));
            buf_printf(form, "%s", ends[i]);
        }
    }
}

/* The first form is that of a tidy Unix file, for which all releases derive the
 * same key. */
static int add_lines(struct backup_keys *keys, struct bytes text)
{
    struct bytes rest = text_trimmed(text);
    struct bytes line;
    struct buf form;
    int rv;

    buf_init(&form, (size_t)4 * KEY_FILE_SIZE_MAX);
    while (text_next_line(&rest, &line)) {
        buf_put_bytes(&form, text_trimmed(line));
        buf_put_u8(&form, '\n');
    }
    add_key(keys, "", buf_bytes(&form));
    add_saved_forms(keys, text, &form);
    rv = buf_error(&form);
    buf_wipe(&form);
    return rv;
}

static int take_key(struct bytes content, const char *path,
                    struct backup_keys *ret_keys, struct buf *error)
{
    struct bytes secret = content;
    struct bytes text;
    struct buf room;
    int rv = 0;

    buf_init(&room, (size_t)2 * KEY_FILE_SIZE_MAX);
    ret_keys->count = 0;
    if (text_decode(content, &room, &text) == 0) {
        if (is_one_line(text_trimmed(text))) {
            secret = text_trimmed(text);
        } else if (is_text(text)) {
            rv = add_lines(ret_keys, text);
        }
    }
    if (secret.size < CRYPTO_KEY_TEXT_SIZE_MIN) {
        buf_printf(error,
                   "the key file %s has %zu bytes, but a key needs at least "
                   "%d; create one with `quorate cookie new --file FILE`",
                   path, secret.size, (int)CRYPTO_KEY_TEXT_SIZE_MIN);
        rv = ERR_REFUSED;
    } else {
        add_key(ret_keys, "", secret);
    }
    buf_wipe(&room);
    return rv;
}

int crypto_read_key(const char *path, struct backup_keys *ret_keys,
                    struct buf *error)
{
    struct buf content;
    int rv;

    buf_init(&content, 0);
    rv = sys_read_secret("key file", path, KEY_FILE_SIZE_MAX, &content, error);
    rv = rv != 0 ? ERR_REFUSED
                 : take_key(buf_bytes(&content), path, ret_keys, error);
    buf_wipe(&content);
    return rv;
}
