/* SPDX-License-Identifier: Apache-2.0
 * The S3 protocol without its transport: configuration, signatures (AWS
 * Signature Version 4), and the XML of answers. Private to backup/. */
#ifndef QUORATE_BACKUP_S3_H
#define QUORATE_BACKUP_S3_H

#include "backup/storage.h"

enum { S3_TEXT_SIZE = 1024, S3_TOKEN_SIZE = 8192 };

struct s3_credentials {
    char access_key[S3_TEXT_SIZE];
    char secret_key[S3_TEXT_SIZE];
    char token[S3_TOKEN_SIZE]; /* "": none */
    uint64_t expires_ms;       /* Unix time; 0: never */
};

struct s3_config {
    struct s3_credentials credentials;
    /* Without fixed credentials, either `process` or `token_file` is set. */
    char process[S3_TOKEN_SIZE];
    char token_file[S3_TEXT_SIZE];
    char role[S3_TEXT_SIZE];
    char session[S3_TEXT_SIZE];
    char sts_url[S3_TEXT_SIZE];
    char region[S3_TEXT_SIZE];
    char ca_file[S3_TEXT_SIZE];  /* "": the system's */
    bool is_plain;               /* http */
    bool is_virtual;             /* the bucket is in `host`, not in `root` */
    char host[2 * S3_TEXT_SIZE]; /* with the port, if one was given */
    char root[2 * S3_TEXT_SIZE]; /* path of the bucket, without a final slash */
    char prefix[S3_TEXT_SIZE];   /* of all keys: "", or with a final slash */
    char warning[3 * S3_TEXT_SIZE]; /* a sentence for the operator, or "" */
};

/* s3_config.c: reads BUCKET/PREFIX, the variables AWS_..., and the files
 * `credentials` and `config`. It asks no service for credentials. ERR_BADARG or
 * ERR_REFUSED, with a sentence in `error`. */
[[nodiscard]] int s3_configure(const char *location,
                               struct s3_config *ret_config, struct buf *error);

/* Copies a value that may go into a header. ERR_REFUSED, with a sentence that
 * has the name and not the value. */
[[nodiscard]] int s3_copy(struct bytes value, const char *name, char *ret_text,
                          size_t room, struct buf *error);

/* s3_credentials.c: temporary credentials. Errors have a sentence. */
[[nodiscard]] int s3_credentials_from_process(struct s3_config *config,
                                              uint32_t timeout_ms,
                                              struct buf *error);

/* The form and the answer of AssumeRoleWithWebIdentity. */
[[nodiscard]] int s3_credentials_put_form(struct buf *form,
                                          const struct s3_config *config,
                                          struct buf *error);
[[nodiscard]] int s3_credentials_from_sts(struct s3_config *config,
                                          struct bytes xml, struct buf *error);

/* s3_protocol.c */
struct s3_request {
    const char *method;
    const char *path;  /* encoded */
    const char *query; /* encoded and sorted; or "" */
    struct bytes body;
    uint64_t time_s; /* Unix time */
};

/* Appends a text, percent-encoded; slashes only if it is not a path. */
void s3_put_encoded(struct buf *out, struct bytes text, bool is_path);

/* Appends the headers of a signed request, each with a zero byte. */
void s3_put_headers(struct buf *out, const struct s3_config *config,
                    const struct s3_request *request);

/* Replaces `ret_text` by the text of the first element of this name, with a
 * zero byte after its end. False: there is none. */
bool s3_find_element(struct bytes xml, const char *name, struct buf *ret_text);

/* Visits the objects in a page of ListObjectsV2, without `prefix` in their
 * names. `ret_token` gets the token of the next page, or is emptied.
 * ERR_MALFORMED, or the error of `visit`. */
[[nodiscard]] int s3_read_page(struct bytes xml, const char *prefix,
                               storage_visit_cb *visit, void *arg,
                               struct buf *ret_token);

#endif
