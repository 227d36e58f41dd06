/* SPDX-License-Identifier: Apache-2.0
 * Where a repository is: a directory, or a prefix in an S3 bucket. Both hold
 * named objects, which appear whole or not at all. Calls block.
 *
 * After an error, a sentence is appended to the `error` of storage_open(),
 * except for ERR_NOT_FOUND of `get`. ERR_IO, ERR_NO_SPACE, ERR_TIMEOUT,
 * ERR_REFUSED (access or configuration), ERR_NOMEM. */
#ifndef QUORATE_BACKUP_STORAGE_H
#define QUORATE_BACKUP_STORAGE_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

/* An error ends the listing. */
typedef int storage_visit_cb(void *arg, const char *name, uint64_t size);

struct storage {
    int (*put)(struct storage *storage, const char *name, struct bytes content);
    /* Replaces the content of the buffer; ERR_LIMIT if that is too small. */
    int (*get)(struct storage *storage, const char *name, struct buf *content);
    /* An object that doesn't exist is no error. */
    int (*remove)(struct storage *storage, const char *name);
    /* Visits all objects below a folder such as "backups/", in any order. */
    int (*list)(struct storage *storage, const char *folder,
                storage_visit_cb *visit, void *arg);
    void (*close)(struct storage *storage);
    struct buf *error;
    const char *warning; /* about the configuration; NULL: none */
    /* Set by `remove`: the bucket has versioning, so the bytes stay. */
    bool keeps_removed;
};

/* `url`: a path, file:///PATH or s3://BUCKET/PREFIX; else ERR_BADARG.
 * `timeout_ms`: how long a request may make no progress. */
[[nodiscard]] int storage_open(const char *url, uint32_t timeout_ms,
                               struct buf *error, struct storage **ret_storage);

/* Private to backup/. */
[[nodiscard]] int storage_open_directory(const char *path, struct buf *error,
                                         struct storage **ret_storage);
[[nodiscard]] int storage_open_s3(const char *location, uint32_t timeout_ms,
                                  struct buf *error,
                                  struct storage **ret_storage);

#endif
