/* SPDX-License-Identifier: Apache-2.0
 * Sends requests to S3, and renews temporary credentials. All requests are
 * idempotent, so they are repeated after errors of the network and of the
 * server. Errors are those of storage.h. Private to backup/. */
#ifndef QUORATE_BACKUP_S3_CLIENT_H
#define QUORATE_BACKUP_S3_CLIENT_H

#include "backup/s3.h"
#include "outbound/libcurl.h"

struct s3_client {
    struct s3_config config;
    CURL *easy;
    uint32_t timeout_ms;
    uint64_t renew_ms; /* Unix time at which new credentials are due */
    bool has_answered; /* so the address of S3 is right */
    bool has_given_up; /* the last request */
    char reason[CURL_ERROR_SIZE];
    struct buf problem; /* the body of an answer that is no success */
    struct buf *error;
};

struct s3_exchange {
    struct s3_client *s3;
    struct s3_request request;
    const char *name;   /* for errors */
    struct buf *answer; /* the body of a success; NULL: not wanted */
    bool is_for_sts;    /* an unsigned form */
    /* The outcome. */
    CURLcode code;
    long status;
    bool is_delete_marker;
};

/* `s3` is zeroed, and must be closed in either case. */
[[nodiscard]] int s3_client_open(struct s3_client *s3, const char *location,
                                 uint32_t timeout_ms, struct buf *error);
void s3_client_close(struct s3_client *s3);

[[nodiscard]] int s3_client_perform(struct s3_exchange *exchange);

#endif
