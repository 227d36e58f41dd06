/* SPDX-License-Identifier: Apache-2.0
 * Signs requests, and reads the XML of answers. libcurl can sign, too, but
 * before version 8 it doesn't encode and sort as S3 does. */
#include "backup/crypto.h"
#include "backup/object.h"
#include "backup/s3.h"
#include "base/err.h"
#include "base/hex.h"
#include "io/sys.h"
#include "settings/text.h"
#include "settings/timestamp.h"
#include "settings/value.h"

#include <ctype.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { TEXT_SIZE_MAX = 64 * 1024, DATE_SIZE = 8, TAG_SIZE = 64 };

#define NOTHING bytes_of(NULL, 0)

void s3_put_encoded(struct buf *out, struct bytes text, bool is_path)
{
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = text.data[i];

        if ((c < 0x80 && isalnum(c)) || c == '-' || c == '.' || c == '_' ||
            c == '~' || (c == '/' && is_path)) {
            buf_put_u8(out, c);
        } else {
            buf_printf(out, "%%%02X", c);
        }
    }
}

/* --- Signatures ----------------------------------------------------------- */

/* Appends the signed headers in their order, as "name:value" and `end`. */
static void put_signed(struct buf *out, const struct s3_config *config,
                       const struct digest *body, const char *time, char end)
{
    buf_printf(out, "host:%s%c", config->host, end);
    buf_printf(out, "x-amz-content-sha256:");
    hex_put(out, digest_bytes(body));
    buf_printf(out, "%cx-amz-date:%s%c", end, time, end);
    if (config->credentials.token[0] != '\0') {
        buf_printf(out, "x-amz-security-token:%s%c", config->credentials.token,
                   end);
    }
}

static const char *signed_names(const struct s3_config *config)
{
    return config->credentials.token[0] != '\0'
               ? "host;x-amz-content-sha256;x-amz-date;x-amz-security-token"
               : "host;x-amz-content-sha256;x-amz-date";
}

static void put_scope(struct buf *out, const struct s3_config *config,
                      const char *time)
{
    buf_printf(out, "%.*s/%s/s3/aws4_request", (int)DATE_SIZE, time,
               config->region);
}

static struct digest sign(const struct s3_config *config, const char *time,
                          struct bytes text)
{
    const struct bytes steps[] = {bytes_of_string(config->region),
                                  bytes_of_string("s3"),
                                  bytes_of_string("aws4_request"), text};
    char secret[sizeof(config->credentials.secret_key) + 4];
    struct digest key;

    (void)snprintf(secret, sizeof(secret), "AWS4%s",
                   config->credentials.secret_key);
    key = crypto_hmac(bytes_of_string(secret), bytes_of(time, DATE_SIZE),
                      NOTHING);
    explicit_bzero(secret, sizeof(secret));
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        const struct digest previous = key;

        key = crypto_hmac(digest_bytes(&previous), steps[i], NOTHING);
    }
    return key;
}

/* Some servers ignore the SHA-256 of a body, but check this. Buckets with
 * Object Lock require it. */
static void put_md5(struct buf *out, struct bytes body)
{
    uint8_t md5[16];
    uint8_t base64[25];

    sys_md5(body, md5);
    (void)EVP_EncodeBlock(base64, md5, sizeof(md5));
    buf_printf(out, "content-md5:%s%c", (const char *)base64, '\0');
}

void s3_put_headers(struct buf *out, const struct s3_config *config,
                    const struct s3_request *request)
{
    const struct digest body = crypto_sha256(request->body, NOTHING);
    const struct timestamp now =
        timestamp_text((int64_t)request->time_s, TIMESTAMP_BASIC);
    const char *time = now.text;
    struct digest digest;
    struct buf text;

    buf_init(&text, TEXT_SIZE_MAX);
    buf_printf(&text, "%s\n%s\n%s\n", request->method, request->path,
               request->query);
    put_signed(&text, config, &body, time, '\n');
    buf_printf(&text, "\n%s\n", signed_names(config));
    hex_put(&text, digest_bytes(&body));
    digest = crypto_sha256(buf_bytes(&text), NOTHING);

    buf_truncate(&text, 0);
    buf_printf(&text, "AWS4-HMAC-SHA256\n%s\n", time);
    put_scope(&text, config, time);
    buf_put_u8(&text, '\n');
    hex_put(&text, digest_bytes(&digest));
    digest = sign(config, time, buf_bytes(&text));
    out->error = out->error != 0 ? out->error : buf_error(&text);
    buf_close(&text);

    put_signed(out, config, &body, time, '\0');
    buf_printf(out, "authorization:AWS4-HMAC-SHA256 Credential=%s/",
               config->credentials.access_key);
    put_scope(out, config, time);
    buf_printf(out, ", SignedHeaders=%s, Signature=", signed_names(config));
    hex_put(out, digest_bytes(&digest));
    buf_put_u8(out, '\0');
    if (request->body.size > 0) {
        put_md5(out, request->body);
    }
}

/* --- XML ------------------------------------------------------------------ */

/* Moves `xml` past a tag, and returns what is before the tag. */
static bool take_until(struct bytes *xml, const char *opening, const char *name,
                       struct bytes *ret_before)
{
    char tag[TAG_SIZE];
    size_t size = (size_t)snprintf(tag, sizeof(tag), "%s%s>", opening, name);
    const uint8_t *found =
        xml->size == 0 ? NULL : memmem(xml->data, xml->size, tag, size);

    if (found == NULL) {
        return false;
    }
    *ret_before = bytes_of(xml->data, (size_t)(found - xml->data));
    *xml = bytes_of(found + size, xml->size - ret_before->size - size);
    return true;
}

static bool take_element(struct bytes *xml, const char *name,
                         struct bytes *ret_inner)
{
    return take_until(xml, "<", name, ret_inner) &&
           take_until(xml, "</", name, ret_inner);
}

/* Returns the size of the entity at the start of a text; 0: there is none. */
static size_t read_entity(struct bytes text, uint8_t *ret_character)
{
    static const struct {
        const char *entity;
        uint8_t character;
    } entities[] = {{"&amp;", '&'},  {"&lt;", '<'},    {"&gt;", '>'},
                    {"&quot;", '"'}, {"&#34;", '"'},   {"&apos;", '\''},
                    {"&#39;", '\''}, {"&#x27;", '\''}, {"&#x22;", '"'}};

    for (size_t i = 0; i < sizeof(entities) / sizeof(entities[0]); i++) {
        size_t size = strlen(entities[i].entity);

        if (text.size >= size &&
            memcmp(text.data, entities[i].entity, size) == 0) {
            *ret_character = entities[i].character;
            return size;
        }
    }
    return 0;
}

bool s3_find_element(struct bytes xml, const char *name, struct buf *ret_text)
{
    struct bytes text;

    buf_clear(ret_text);
    if (!take_element(&xml, name, &text)) {
        return false;
    }
    for (size_t i = 0; i < text.size;) {
        uint8_t c = text.data[i];
        size_t size =
            c == '&' ? read_entity(bytes_of(text.data + i, text.size - i), &c)
                     : 0;

        buf_put_u8(ret_text, c);
        i += size > 0 ? size : 1;
    }
    buf_put_u8(ret_text, '\0');
    if (buf_error(ret_text) != 0) {
        return false;
    }
    ret_text->size--;
    return true;
}

static int read_object(struct bytes xml, const char *prefix,
                       storage_visit_cb *visit, void *arg, struct buf *text)
{
    struct buf nowhere;
    uint64_t size = 0;

    buf_init(&nowhere, 0);
    if (!s3_find_element(xml, "Size", text) ||
        value_number(text_trimmed(buf_bytes(text)), 0, INT64_MAX, &size,
                     &nowhere) != 0 ||
        !s3_find_element(xml, "Key", text) ||
        strncmp((const char *)text->data, prefix, strlen(prefix)) != 0) {
        return ERR_MALFORMED;
    }
    return text->size - strlen(prefix) > OBJECT_NAME_SIZE_MAX
               ? 0
               : visit(arg, (const char *)text->data + strlen(prefix), size);
}

int s3_read_page(struct bytes xml, const char *prefix, storage_visit_cb *visit,
                 void *arg, struct buf *ret_token)
{
    struct bytes rest = xml;
    struct bytes inner;
    int rv = 0;

    /* An answer that is cut off would look like a shorter list. */
    if (!take_until(&rest, "</", "ListBucketResult", &xml)) {
        return ERR_MALFORMED;
    }
    for (rest = xml; rv == 0 && take_element(&rest, "Contents", &inner);) {
        rv = read_object(inner, prefix, visit, arg, ret_token);
    }
    if (rv == 0 && s3_find_element(xml, "IsTruncated", ret_token) &&
        text_is(text_trimmed(buf_bytes(ret_token)), "true")) {
        return s3_find_element(xml, "NextContinuationToken", ret_token) &&
                       ret_token->size > 0
                   ? 0
                   : ERR_MALFORMED;
    }
    buf_clear(ret_token);
    return rv;
}
