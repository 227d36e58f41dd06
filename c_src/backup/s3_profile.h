/* SPDX-License-Identifier: Apache-2.0
 * The variables and files that Amazon's tools use. An empty value is not set.
 * Private to backup/. */
#ifndef QUORATE_BACKUP_S3_PROFILE_H
#define QUORATE_BACKUP_S3_PROFILE_H

#include "base/buf.h"

enum { S3_FILES = 2 }; /* `credentials`, then `config` */

struct s3_profile {
    struct bytes name;
    struct bytes texts[S3_FILES];
    struct buf contents[S3_FILES];
    struct buf decoded[S3_FILES];
};

/* ERR_REFUSED, with a sentence. It must be closed in either case. */
[[nodiscard]] int s3_profile_open(struct s3_profile *profile,
                                  struct buf *error);
void s3_profile_close(struct s3_profile *profile);

/* Returns whether a variable names a profile that neither file has. */
bool s3_profile_is_unknown(const struct s3_profile *profile);

struct bytes s3_variable(const char *name);

/* Returns the variable, or else the key of the profile. */
struct bytes s3_profile_get(const struct s3_profile *profile,
                            const char *variable, const char *key);

/* Finds the endpoint of "s3" or "sts", whose own variable is `variable`. Empty:
 * Amazon's. ERR_REFUSED, with a sentence. */
[[nodiscard]] int s3_profile_endpoint(const struct s3_profile *profile,
                                      const char *service, const char *variable,
                                      struct bytes *ret_url, struct buf *error);

/* Finds a key in the section [KIND NAME], indented below the line `GROUP =`
 * unless `group` is "". With `key` NULL it returns the section's header. */
struct bytes s3_find_setting(struct bytes text, const char *kind,
                             struct bytes name, const char *group,
                             const char *key);

#endif
