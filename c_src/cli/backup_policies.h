/* SPDX-License-Identifier: Apache-2.0
 * The enforced isolation policies in backups. Errors as in session.h. Private
 * to cli/. */
#ifndef QUORATE_CLI_BACKUP_POLICIES_H
#define QUORATE_CLI_BACKUP_POLICIES_H

#include "backup/manifest.h"
#include "cli/session.h"

/* Appends them to a manifest, after the sandboxes, so that it has the policy of
 * each. */
int policies_save(struct member_session *session,
                  struct buf *manifest) MUST_USE;

/* Adds the record of one id to the cluster, or with an empty id all records.
 * It must precede the sandboxes. */
int policies_restore(struct member_session *session,
                     const struct manifest *manifest, struct bytes id) MUST_USE;

#endif
