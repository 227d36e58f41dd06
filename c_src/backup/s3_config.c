/* SPDX-License-Identifier: Apache-2.0
 * The configuration of S3, from the variables and files that Amazon's tools
 * use. A variable wins over a file. */
#include "backup/s3.h"
#include "backup/s3_profile.h"
#include "base/err.h"
#include "settings/text.h"
#include "settings/value.h"

#include <stdio.h>
#include <strings.h>

enum { BUCKET_SIZE_MAX = 255 };

#define NAME_CHARACTERS \
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

int s3_copy(struct bytes value, const char *name, char *ret_text, size_t room,
            struct buf *error)
{
    bool is_valid = value.size < room && text_find(value, "\"'") == value.size;

    for (size_t i = 0; i < value.size; i++) {
        is_valid = is_valid && value.data[i] >= ' ';
    }
    if (!is_valid) {
        buf_printf(error, "%s is too long, or has quotes or control characters",
                   name);
        return ERR_REFUSED;
    }
    /* Docker and systemd keep the comments in a file of variables. */
    if (text_find_comment(value, "#") < value.size) {
        buf_printf(error, "%s contains a comment; move that to its own line",
                   name);
        return ERR_REFUSED;
    }
    return text_copy(value, ret_text, room - 1, error);
}

static int take(const struct s3_profile *profile, const char *variable,
                const char *key, char ret_text[S3_TEXT_SIZE], struct buf *error)
{
    return s3_copy(s3_profile_get(profile, variable, key),
                   s3_variable(variable).size > 0 ? variable : key, ret_text,
                   S3_TEXT_SIZE, error);
}

/* --- The address ---------------------------------------------------------- */

static int take_region(struct s3_config *config,
                       const struct s3_profile *profile, struct buf *error)
{
    int rv = take(profile,
                  s3_variable("AWS_REGION").size > 0 ? "AWS_REGION"
                                                     : "AWS_DEFAULT_REGION",
                  "region", config->region, error);

    if (config->region[0] == '\0') {
        (void)snprintf(config->region, sizeof(config->region), "us-east-1");
    }
    if (config->region[strspn(config->region, NAME_CHARACTERS)] != '\0' ||
        strlen(config->region) > BUCKET_SIZE_MAX) {
        buf_printf(error, "the S3 region (AWS_REGION) is invalid");
        return ERR_REFUSED;
    }
    return rv;
}

/* Only Amazon's dual-stack endpoints have IPv6 addresses. */
static void put_amazon_url(const struct s3_config *config,
                           const struct s3_profile *profile,
                           const char *service, char ret_url[S3_TEXT_SIZE])
{
    static const char *const domains[2][2] = {
        {"amazonaws.com", "api.aws"},
        {"amazonaws.com.cn", "api.amazonwebservices.com.cn"}};
    bool is_china = strncmp(config->region, "cn-", 3) == 0;
    bool is_s3 = strcmp(service, "s3") == 0;
    bool is_dual = text_is(s3_profile_get(profile, "AWS_USE_DUALSTACK_ENDPOINT",
                                          "use_dualstack_endpoint"),
                           "true");

    (void)snprintf(ret_url, S3_TEXT_SIZE, "https://%s%s.%.255s.%s", service,
                   is_dual && is_s3 ? ".dualstack" : "", config->region,
                   domains[is_china][is_dual && !is_s3]);
}

static bool split_endpoint(const char *url, struct bytes *ret_host,
                           struct bytes *ret_path)
{
    const char *rest;

    if (strncasecmp(url, "http://", 7) != 0 &&
        strncasecmp(url, "https://", 8) != 0) {
        return false;
    }
    rest = url + strcspn(url, "/") + 2;
    *ret_host = bytes_of(rest, strspn(rest, NAME_CHARACTERS ":[]"));
    rest = &rest[ret_host->size];
    *ret_path = bytes_of_string(rest);
    while (ret_path->size > 0 && rest[ret_path->size - 1] == '/') {
        ret_path->size--;
    }
    return ret_host->size > 0 && (rest[0] == '\0' || rest[0] == '/') &&
           rest[strspn(rest, NAME_CHARACTERS "/~%")] == '\0' &&
           strstr(rest, "/.") == NULL;
}

/* Amazon and Tigris want the bucket in the host name, but a certificate doesn't
 * cover a bucket with dots. Other servers take it in the path. */
static bool is_virtual(struct bytes style, const char *bucket,
                       struct bytes host, bool is_amazon)
{
    struct bytes name = bytes_of(host.data, text_find(host, ":"));

    if (text_is(style, "path") || text_begins(host, "[") ||
        strspn((const char *)host.data, "0123456789.") == name.size) {
        return false;
    }
    return text_is(style, "virtual") ||
           (strchr(bucket, '.') == NULL &&
            (is_amazon || text_is(name, "fly.storage.tigris.dev") ||
             text_is(name, "t3.storage.dev")));
}

static int take_address(struct s3_config *config,
                        const struct s3_profile *profile, const char *bucket,
                        struct buf *error)
{
    const struct bytes style =
        s3_profile_get(profile, "AWS_S3_ADDRESSING_STYLE", "addressing_style");
    char url[S3_TEXT_SIZE] = "";
    struct bytes given;
    struct bytes host;
    struct bytes path;
    int rv = s3_profile_endpoint(profile, "s3", "AWS_ENDPOINT_URL_S3", &given,
                                 error);

    rv = rv != 0 ? rv
                 : s3_copy(given, "the S3 endpoint (AWS_ENDPOINT_URL)", url,
                           sizeof(url), error);
    if (rv != 0) {
        return rv;
    }
    if (given.size == 0) {
        put_amazon_url(config, profile, "s3", url);
    }
    if (!split_endpoint(url, &host, &path)) {
        buf_printf(error,
                   "the S3 endpoint (AWS_ENDPOINT_URL) must be "
                   "http://HOST[:PORT][/PATH] or https://HOST[:PORT][/PATH]");
        return ERR_REFUSED;
    }
    if (style.size > 0 && !text_is(style, "auto") && !text_is(style, "path") &&
        !text_is(style, "virtual")) {
        buf_printf(error, "addressing_style (AWS_S3_ADDRESSING_STYLE) must be "
                          "auto, path or virtual");
        return ERR_REFUSED;
    }
    config->is_plain = url[4] == ':';
    config->is_virtual = is_virtual(style, bucket, host, given.size == 0);
    (void)snprintf(config->host, sizeof(config->host), "%s%s%.*s",
                   config->is_virtual ? bucket : "",
                   config->is_virtual ? "." : "", (int)host.size, host.data);
    (void)snprintf(config->root, sizeof(config->root), "%.*s%s%s",
                   (int)path.size, path.data, config->is_virtual ? "" : "/",
                   config->is_virtual ? "" : bucket);
    return 0;
}

/* --- Credentials ---------------------------------------------------------- */

/* Reads the keys in a file, or with `file` NULL in the environment. Keys of
 * different sources are never mixed. */
static int take_keys(struct s3_credentials *keys,
                     const struct s3_profile *profile, const struct bytes *file,
                     struct buf *error)
{
    const struct {
        const char *name; /* in any letter case in a file */
        char *text;
        size_t room;
    } fields[] = {
        {"AWS_ACCESS_KEY_ID", keys->access_key, sizeof(keys->access_key)},
        {"AWS_SECRET_ACCESS_KEY", keys->secret_key, sizeof(keys->secret_key)},
        {"AWS_SESSION_TOKEN", keys->token, sizeof(keys->token)},
    };
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < sizeof(fields) / sizeof(fields[0]); i++) {
        const char *name = fields[i].name;

        rv = s3_copy(file == NULL ? s3_variable(name)
                                  : s3_find_setting(*file, "profile",
                                                    profile->name, "", name),
                     name, fields[i].text, fields[i].room, error);
    }
    return rv;
}

static int take_role(struct s3_config *config, const struct s3_profile *profile,
                     struct buf *error)
{
    struct bytes url;
    int rv = s3_profile_endpoint(profile, "sts", "AWS_ENDPOINT_URL_STS", &url,
                                 error);

    rv = rv != 0 ? rv
                 : s3_copy(url, "the STS endpoint (AWS_ENDPOINT_URL_STS)",
                           config->sts_url, sizeof(config->sts_url), error);
    rv = rv != 0
             ? rv
             : take(profile, "AWS_ROLE_ARN", "role_arn", config->role, error);
    rv = rv != 0 ? rv
                 : take(profile, "AWS_ROLE_SESSION_NAME", "role_session_name",
                        config->session, error);
    if (rv == 0 && config->role[0] == '\0') {
        buf_printf(error,
                   "a web identity token needs a role; set AWS_ROLE_ARN");
        return ERR_REFUSED;
    }
    if (url.size == 0) {
        put_amazon_url(config, profile, "sts", config->sts_url);
    }
    return rv;
}

static int take_credentials(struct s3_config *config,
                            const struct s3_profile *profile, struct buf *error)
{
    struct s3_credentials *keys = &config->credentials;
    struct bytes process = s3_profile_get(profile, NULL, "credential_process");
    int rv = take_keys(keys, profile, NULL, error);

    for (size_t i = 0; rv == 0 && i < S3_FILES && keys->access_key[0] == '\0';
         i++) {
        rv = take_keys(keys, profile, &profile->texts[i], error);
    }
    if (rv == 0 && keys->access_key[0] != '\0' && keys->secret_key[0] == '\0') {
        buf_printf(error, "no S3 credentials: set AWS_SECRET_ACCESS_KEY in the "
                          "same place as AWS_ACCESS_KEY_ID");
        return ERR_REFUSED;
    }
    if (rv != 0 || keys->access_key[0] != '\0') {
        return rv;
    }
    rv = take(profile, "AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file",
              config->token_file, error);
    if (rv != 0 || config->token_file[0] != '\0') {
        return rv != 0 ? rv : take_role(config, profile, error);
    }
    if (process.size > 0) {
        return text_copy(process, config->process, sizeof(config->process) - 1,
                         error);
    }
    buf_printf(
        error,
        "no S3 credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "
        "or AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN, or give keys or a "
        "credential_process to the AWS profile ");
    value_put_quoted(error, profile->name);
    return ERR_REFUSED;
}

/* --- The location --------------------------------------------------------- */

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

/* The endpoint of a misspelled profile is missed, and keys in the environment
 * hide that mistake. */
static void warn_of_profile(struct s3_config *config,
                            const struct s3_profile *profile)
{
    struct buf name;

    buf_init(&name, S3_TEXT_SIZE);
    value_put_quoted(&name, profile->name);
    (void)snprintf(config->warning, sizeof(config->warning),
                   "the AWS profile %.*s is in no readable file `config` or "
                   "`credentials`, so it is ignored, and the S3 host is %s; "
                   "correct or unset AWS_PROFILE and AWS_DEFAULT_PROFILE",
                   (int)size_min(name.size, BUCKET_SIZE_MAX),
                   name.size == 0 ? "" : (const char *)name.data, config->host);
    buf_close(&name);
}

int s3_configure(const char *location, struct s3_config *ret_config,
                 struct buf *error)
{
    char bucket[BUCKET_SIZE_MAX + 1] = "";
    size_t size = strspn(location, NAME_CHARACTERS);
    struct s3_profile profile;
    int rv;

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
    rv = s3_profile_open(&profile, error);
    rv = rv != 0 ? rv : take_region(ret_config, &profile, error);
    rv = rv != 0 ? rv : take_credentials(ret_config, &profile, error);
    rv = rv != 0 ? rv : take_address(ret_config, &profile, bucket, error);
    rv = rv != 0 ? rv
                 : take(&profile, "AWS_CA_BUNDLE", "ca_bundle",
                        ret_config->ca_file, error);
    if (rv == 0 && s3_profile_is_unknown(&profile)) {
        warn_of_profile(ret_config, &profile);
    }
    s3_profile_close(&profile);
    return rv;
}
