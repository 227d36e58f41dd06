/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/storage.h"

#include "base/err.h"
#include "settings/text.h"
#include "settings/value.h"

#include <strings.h>

int storage_open(const char *url, uint32_t timeout_ms, struct buf *error,
                 struct storage **ret_storage)
{
    char path[SETTINGS_PATH_SIZE_MAX + 1];
    const char *separator;
    int rv = text_check(text_trimmed(bytes_of_string(url)), error);

    rv = rv != 0 ? rv
                 : value_path(text_trimmed(bytes_of_string(url)), path, error);
    if (rv != 0) {
        return rv;
    }
    if (strncasecmp(path, "s3://", 5) == 0) {
        return storage_open_s3(path + 5, timeout_ms, error, ret_storage);
    }
    if (strncasecmp(path, "file:///", 8) == 0) {
        return storage_open_directory(path + 7, error, ret_storage);
    }
    /* Also s3:/bucket and s3:bucket, which would become local directories. */
    separator = strstr(path, ":/");
    if (strncasecmp(path, "s3:", 3) == 0 ||
        (separator != NULL && strchr(path, '/') == separator + 1)) {
        buf_printf(error,
                   "a repository is a directory, file:///PATH or "
                   "s3://BUCKET/PREFIX; AWS_ENDPOINT_URL names an S3 server");
        return ERR_BADARG;
    }
    return storage_open_directory(path, error, ret_storage);
}
