/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/s3_profile.h"

#include "base/err.h"
#include "io/sys.h"
#include "settings/text.h"
#include "settings/value.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

enum { FILE_SIZE_MAX = 1024 * 1024 };

#define NOTHING bytes_of(NULL, 0)

static struct bytes either(struct bytes first, struct bytes second)
{
    return first.size > 0 ? first : second;
}

struct bytes s3_variable(const char *name)
{
    const char *value = name == NULL ? NULL : getenv(name);

    return text_trimmed(bytes_of_string(value == NULL ? "" : value));
}

/* --- The syntax ----------------------------------------------------------- */

/* The command of `credential_process` may have a `#` or a `;` in quotes. */
static struct bytes without_comment(struct bytes line)
{
    uint8_t quote = 0;

    for (size_t i = 0; i < line.size; i++) {
        uint8_t byte = line.data[i];

        if (quote != 0) {
            quote = byte == quote ? 0 : quote;
        } else if (byte == '"' || byte == '\'') {
            quote = byte;
        } else if ((byte == '#' || byte == ';') &&
                   (i == 0 || line.data[i - 1] <= ' ')) {
            line.size = i;
        }
    }
    return text_trimmed(line);
}

/* The file `credentials` has [NAME] for [profile NAME]. */
static bool is_section(struct bytes line, const char *kind, struct bytes name)
{
    struct bytes title =
        text_trimmed(bytes_of(line.data + 1, text_find(line, "]") - 1));
    size_t blank = text_find(title, " \t");

    if (blank < title.size && bytes_is(bytes_of(title.data, blank), kind)) {
        return bytes_equal(text_unquoted(text_trimmed(text_from(title, blank))),
                           name);
    }
    return strcmp(kind, "profile") == 0 && bytes_equal(title, name);
}

struct bytes s3_find_setting(struct bytes text, const char *kind,
                             struct bytes name, const char *group,
                             const char *key)
{
    struct bytes open_group = NOTHING;
    struct bytes raw;
    ptrdiff_t group_indent = 0;
    bool is_inside = false;

    while (text_next_line(&text, &raw)) {
        struct bytes line = without_comment(raw);
        size_t sign = text_find(line, "=:");

        if (text_begins(line, "[")) {
            is_inside = is_section(line, kind, name);
            open_group = NOTHING;
            if (is_inside && key == NULL) {
                return line;
            }
        } else if (is_inside && sign < line.size) {
            struct bytes found = text_trimmed(bytes_of(line.data, sign));
            struct bytes value = text_trimmed(text_from(line, sign + 1));

            if (open_group.size == 0 || line.data - raw.data <= group_indent) {
                open_group = value.size == 0 ? found : NOTHING;
                group_indent = line.data - raw.data;
            }
            if (text_is(open_group, group) && text_is(found, key)) {
                return value;
            }
        }
    }
    return NOTHING;
}

/* --- Settings ------------------------------------------------------------- */

static struct bytes find(const struct s3_profile *profile, const char *group,
                         const char *key)
{
    return either(s3_find_setting(profile->texts[0], "profile", profile->name,
                                  group, key),
                  s3_find_setting(profile->texts[1], "profile", profile->name,
                                  group, key));
}

bool s3_profile_is_unknown(const struct s3_profile *profile)
{
    return !bytes_is(profile->name, "default") &&
           find(profile, "", NULL).size == 0;
}

struct bytes s3_profile_get(const struct s3_profile *profile,
                            const char *variable, const char *key)
{
    return either(s3_variable(variable),
                  either(find(profile, "", key), find(profile, "s3", key)));
}

/* A section that is missing or not indented would send the backup elsewhere. */
static int find_in_services(const struct s3_profile *profile,
                            const char *service, struct bytes *ret_url,
                            struct buf *error)
{
    const struct bytes name = text_unquoted(find(profile, "", "services"));
    const struct bytes text = profile->texts[1];

    if (name.size == 0) {
        return 0;
    }
    *ret_url = s3_find_setting(text, "services", name, service, "endpoint_url");
    if (s3_find_setting(text, "services", name, "", NULL).size > 0 &&
        (ret_url->size > 0 ||
         s3_find_setting(text, "services", name, "", "endpoint_url").size ==
             0)) {
        return 0;
    }
    buf_printf(error, "the AWS profile names the services ");
    value_put_quoted(error, name);
    buf_printf(error,
               "; the file `config` needs a section [services NAME] of that "
               "name, with endpoint_url indented below `%s =`",
               service);
    return ERR_REFUSED;
}

int s3_profile_endpoint(const struct s3_profile *profile, const char *service,
                        const char *variable, struct bytes *ret_url,
                        struct buf *error)
{
    struct bytes url =
        either(s3_variable(variable), s3_variable("AWS_ENDPOINT_URL"));
    int rv;

    *ret_url = NOTHING;
    if (text_is(s3_profile_get(profile, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
                               "ignore_configured_endpoint_urls"),
                "true")) {
        return 0;
    }
    rv = url.size > 0 ? 0 : find_in_services(profile, service, &url, error);
    url = either(url, find(profile, "", "endpoint_url"));
    /* As the plugin for endpoints of Amazon's command line has them. */
    url = either(url, find(profile, service, "endpoint_url"));
    *ret_url = strcmp(service, "s3") == 0
                   ? either(url, find(profile, "s3api", "endpoint_url"))
                   : url;
    return rv;
}

/* --- Files ---------------------------------------------------------------- */

/* A file that no variable names may be missing. */
static int read_file(struct s3_profile *profile, size_t index,
                     const char *variable, const char *usual, struct buf *error)
{
    const struct bytes named = s3_variable(variable);
    struct bytes rest = either(named, bytes_of_string(usual));
    struct bytes home = bytes_of_string("");
    struct bytes text = NOTHING;
    char path[PATH_MAX];
    int rv;

    if (text_begins(rest, "~/")) {
        home = s3_variable("HOME");
        rest = text_from(rest, 1);
    }
    if (named.size == 0 && home.size == 0) {
        return 0;
    }
    (void)snprintf(path, sizeof(path), "%.*s%.*s", (int)home.size, home.data,
                   (int)rest.size, rest.data);
    rv = sys_read_file(path, FILE_SIZE_MAX, &profile->contents[index]);
    rv = rv != 0 ? rv
                 : text_decode(buf_bytes(&profile->contents[index]),
                               &profile->decoded[index], &text);
    if (rv == 0) {
        profile->texts[index] = text;
    } else if (named.size > 0) {
        buf_printf(error, "cannot read %s, which %s names: %s", path, variable,
                   err_text(rv));
        return ERR_REFUSED;
    }
    return 0;
}

int s3_profile_open(struct s3_profile *profile, struct buf *error)
{
    int rv;

    profile->name = either(
        s3_variable("AWS_PROFILE"),
        either(s3_variable("AWS_DEFAULT_PROFILE"), bytes_of_string("default")));
    for (size_t i = 0; i < S3_FILES; i++) {
        profile->texts[i] = NOTHING;
        buf_init(&profile->contents[i], 0);
        buf_init(&profile->decoded[i], (size_t)2 * FILE_SIZE_MAX);
    }
    rv = read_file(profile, 0, "AWS_SHARED_CREDENTIALS_FILE",
                   "~/.aws/credentials", error);
    return rv != 0 ? rv
                   : read_file(profile, 1, "AWS_CONFIG_FILE", "~/.aws/config",
                               error);
}

void s3_profile_close(struct s3_profile *profile)
{
    for (size_t i = 0; i < S3_FILES; i++) {
        buf_wipe(&profile->contents[i]);
        buf_wipe(&profile->decoded[i]);
    }
}
