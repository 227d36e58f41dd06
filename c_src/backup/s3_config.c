/* SPDX-License-Identifier: Apache-2.0
 * The configuration of S3, from the variables and files that Amazon's tools
 * use. A variable wins over a file. */
#include "backup/s3.h"
#include "base/err.h"
#include "config/text.h"
#include "io/sys.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

enum { FILE_SIZE_MAX = 1024 * 1024, BUCKET_SIZE_MAX = 255 };

#define NAME_CHARACTERS \
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

struct setting_source {
    const char *variable;
    const char *key; /* in the files; NULL: none */
    size_t offset;   /* in struct s3_config */
    size_t size;
};

#define SOURCE(variable, key, field)                      \
    {                                                     \
        variable, key, offsetof(struct s3_config, field), \
            sizeof(((struct s3_config *)NULL)->field)     \
    }

/* The first source of a field wins. Credentials come first. */
static const struct setting_source sources[] = {
    SOURCE("AWS_ACCESS_KEY_ID", "aws_access_key_id", access_key),
    SOURCE("AWS_SECRET_ACCESS_KEY", "aws_secret_access_key", secret_key),
    SOURCE("AWS_SESSION_TOKEN", "aws_session_token", token),
    SOURCE("AWS_REGION", "region", region),
    SOURCE("AWS_DEFAULT_REGION", NULL, region),
    SOURCE("AWS_ENDPOINT_URL_S3", NULL, endpoint),
    SOURCE("AWS_ENDPOINT_URL", "endpoint_url", endpoint),
    SOURCE("AWS_CA_BUNDLE", "ca_bundle", ca_file),
};

enum { SOURCES = sizeof(sources) / sizeof(sources[0]), CREDENTIALS = 3 };

static struct bytes variable(const char *name)
{
    const char *value = getenv(name);

    return text_trimmed(bytes_of_string(value == NULL ? "" : value));
}

/* Values go into headers, so they must be one line. Errors don't show them. */
static int set(struct s3_config *config, const struct setting_source *source,
               const char *name, struct bytes value, struct buf *error)
{
    char *field = (char *)config + source->offset;
    bool is_valid = value.size < source->size;

    if (field[0] != '\0' || value.size == 0) {
        return 0;
    }
    for (size_t i = 0; i < value.size; i++) {
        is_valid = is_valid && value.data[i] >= ' ' && value.data[i] != '"' &&
                   value.data[i] != '\'';
    }
    if (!is_valid) {
        buf_printf(error, "%s is too long, or has quotes or control characters",
                   name);
        return ERR_REFUSED;
    }
    memcpy(field, value.data, value.size);
    return 0;
}

/* --- Files ---------------------------------------------------------------- */

static struct bytes after(struct bytes text, size_t count)
{
    return bytes_of(text.data + count, text.size - count);
}

/* [NAME], or in the file `config` [profile NAME]. */
static bool is_section_of(struct bytes line, const char *profile)
{
    const uint8_t *end = memchr(line.data, ']', line.size);
    struct bytes name = text_trimmed(bytes_of(
        line.data + 1, end == NULL ? 0 : (size_t)(end - line.data) - 1));

    if (name.size > 8 && memcmp(name.data, "profile ", 8) == 0) {
        name = text_trimmed(after(name, 8));
    }
    return bytes_is(name, profile);
}

bool s3_find_setting(struct bytes text, const char *profile, const char *key,
                     struct bytes *ret_value)
{
    bool is_inside = false;

    while (text.size > 0) {
        const uint8_t *end = memchr(text.data, '\n', text.size);
        size_t size = end == NULL ? text.size : (size_t)(end - text.data) + 1;
        struct bytes line = text_trimmed(bytes_of(text.data, size));
        const uint8_t *equals =
            line.size == 0 ? NULL : memchr(line.data, '=', line.size);

        text = after(text, size);
        if (line.size > 0 && line.data[0] == '[') {
            is_inside = is_section_of(line, profile);
        } else if (is_inside && equals != NULL &&
                   text_is(text_trimmed(bytes_of(line.data,
                                                 (size_t)(equals - line.data))),
                           key)) {
            *ret_value =
                text_trimmed(after(line, (size_t)(equals - line.data) + 1));
            return true;
        }
    }
    return false;
}

/* Credentials of different sources are never mixed. */
static int take_file(struct s3_config *config, struct bytes text,
                     struct buf *error)
{
    struct bytes named = variable("AWS_PROFILE");
    char profile[S3_TEXT_SIZE] = "default";
    size_t first = config->access_key[0] != '\0' ? CREDENTIALS : 0;
    struct bytes value;
    int rv = 0;

    if (named.size > 0) {
        (void)snprintf(profile, sizeof(profile), "%.*s", (int)named.size,
                       named.data);
    }
    for (size_t i = first; rv == 0 && i < SOURCES; i++) {
        if (sources[i].key != NULL &&
            s3_find_setting(text, profile, sources[i].key, &value)) {
            rv = set(config, &sources[i], sources[i].key, value, error);
        }
    }
    return rv;
}

/* A file that no variable names may be missing. */
static int read_file(struct s3_config *config, const char *name,
                     const char *usual, struct buf *error)
{
    struct bytes named = variable(name);
    struct bytes base = named.size > 0 ? named : variable("HOME");
    char path[S3_TEXT_SIZE];
    struct buf content;
    struct buf room;
    struct bytes text;
    int rv;

    if (base.size == 0) {
        return 0;
    }
    (void)snprintf(path, sizeof(path), "%.*s%s", (int)base.size, base.data,
                   named.size > 0 ? "" : usual);
    buf_init(&content, 0);
    buf_init(&room, (size_t)2 * FILE_SIZE_MAX);
    rv = sys_read_file(path, FILE_SIZE_MAX, &content);
    rv = rv != 0 ? rv : text_decode(buf_bytes(&content), &room, &text);
    if (rv == 0) {
        rv = take_file(config, text, error);
    } else if (named.size == 0) {
        rv = 0;
    } else {
        buf_printf(error, "cannot read %s, which %s names: %s", path, name,
                   err_text(rv));
        rv = ERR_REFUSED;
    }
    buf_wipe(&content);
    buf_wipe(&room);
    return rv;
}

/* --- The address ---------------------------------------------------------- */

static int take_endpoint(struct s3_config *config, struct buf *error)
{
    const char *host = NULL;
    size_t size = 0;

    config->is_plain = strncasecmp(config->endpoint, "http://", 7) == 0;
    if (config->is_plain || strncasecmp(config->endpoint, "https://", 8) == 0) {
        host = strstr(config->endpoint, "//") + 2;
        size = strspn(host, NAME_CHARACTERS ":[]");
    }
    if (size == 0 || (host[size] != '\0' && strcmp(host + size, "/") != 0)) {
        buf_printf(error, "the S3 endpoint (AWS_ENDPOINT_URL) must be "
                          "http://HOST[:PORT] or https://HOST[:PORT]");
        return ERR_REFUSED;
    }
    memcpy(config->host, host, size);
    return 0;
}

/* Amazon wants the bucket in the host name, but its certificate doesn't cover a
 * bucket with dots. Other servers take it in the path. */
static int take_address(struct s3_config *config, const char *bucket,
                        struct buf *error)
{
    bool is_in_path =
        config->endpoint[0] != '\0' || strchr(bucket, '.') != NULL;

    if (config->region[0] == '\0') {
        (void)snprintf(config->region, sizeof(config->region), "us-east-1");
    }
    if (config->region[strspn(config->region, NAME_CHARACTERS)] != '\0' ||
        strlen(config->region) > BUCKET_SIZE_MAX) {
        buf_printf(error, "the S3 region (AWS_REGION) is invalid");
        return ERR_REFUSED;
    }
    if (is_in_path) {
        (void)snprintf(config->root, sizeof(config->root), "/%s", bucket);
    }
    if (config->endpoint[0] != '\0') {
        return take_endpoint(config, error);
    }
    (void)snprintf(config->host, sizeof(config->host),
                   "%s%ss3.%.255s.amazonaws.com", is_in_path ? "" : bucket,
                   is_in_path ? "" : ".", config->region);
    return 0;
}

/* Copies the names in a path, each with one slash after it. */
static bool take_prefix(struct s3_config *config, const char *path)
{
    size_t size = 0;

    for (path += strspn(path, "/"); *path != '\0'; path += strspn(path, "/")) {
        size_t count = strcspn(path, "/");

        if (size + count + 1 >= sizeof(config->prefix) ||
            (count <= 2 && strspn(path, ".") == count)) {
            return false;
        }
        memcpy(config->prefix + size, path, count);
        size += count;
        config->prefix[size++] = '/';
        path += count;
    }
    return true;
}

int s3_configure(const char *location, struct s3_config *ret_config,
                 struct buf *error)
{
    char bucket[BUCKET_SIZE_MAX + 1] = "";
    size_t size = strspn(location, NAME_CHARACTERS);
    int rv = 0;

    memset(ret_config, 0, sizeof(*ret_config));
    if (size == 0 || size > BUCKET_SIZE_MAX || location[0] == '.' ||
        (location[size] != '\0' && location[size] != '/') ||
        !take_prefix(ret_config, location + size)) {
        buf_printf(error, "give s3://BUCKET/PREFIX, with a bucket of letters, "
                          "digits, dots and hyphens; AWS_ENDPOINT_URL names "
                          "the server");
        return ERR_BADARG;
    }
    memcpy(bucket, location, size);
    for (size_t i = 0; rv == 0 && i < SOURCES; i++) {
        rv = set(ret_config, &sources[i], sources[i].variable,
                 variable(sources[i].variable), error);
    }
    rv = rv != 0 ? rv
                 : read_file(ret_config, "AWS_SHARED_CREDENTIALS_FILE",
                             "/.aws/credentials", error);
    rv = rv != 0
             ? rv
             : read_file(ret_config, "AWS_CONFIG_FILE", "/.aws/config", error);
    if (rv == 0 && (ret_config->access_key[0] == '\0' ||
                    ret_config->secret_key[0] == '\0')) {
        buf_printf(error, "no S3 credentials; set AWS_ACCESS_KEY_ID and "
                          "AWS_SECRET_ACCESS_KEY, or name a file by "
                          "AWS_SHARED_CREDENTIALS_FILE");
        rv = ERR_REFUSED;
    }
    return rv != 0 ? rv : take_address(ret_config, bucket, error);
}
