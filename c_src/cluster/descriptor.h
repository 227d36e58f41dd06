/* SPDX-License-Identifier: Apache-2.0
 * The description of a member: lines of text in its data directory (the file
 * `identity`), which it also sends first to other members.
 *
 *   quorate 2                     3, and the next line, if `version` is > 1
 *   cluster_version 2
 *   name q1@host
 *   id 0123456789abcdef
 *   cluster 0123456789abcdef      - while it waits to be added to one
 *   instance 0123456789abcdef
 *   address 10.0.0.1:4370         - if it is to be looked up
 *   voter q1@host                 for each of the first voters
 *   index 17
 *   member ID INSTANCE NAME ADDRESS
 *
 * The id of an added member comes from its name and its instance, a random
 * number of its data directory. So a member that has lost its disk is another
 * member, and the votes and replicas of the old directory don't count for the
 * empty one. The first voters must agree on their ids before they communicate,
 * so theirs come from the names alone. Their instances are added to the log
 * once they are known.
 *
 * Plain data, which may be copied. */
#ifndef QUORATE_CLUSTER_DESCRIPTOR_H
#define QUORATE_CLUSTER_DESCRIPTOR_H

#include "base/buf.h"
#include "base/bytes.h"
#include "cluster/directory.h"

#include <stdint.h>

enum { DESCRIPTOR_VOTERS_MAX = 7, DESCRIPTOR_SIZE_MAX = 16 * 1024 };

/* The file in the data directory with the descriptor that replaces `identity`
 * at the end of a recovery. */
#define DESCRIPTOR_RECOVERY_FILE "recovery"

struct descriptor {
    char name[DIRECTORY_NAME_SIZE_MAX + 1];
    uint64_t id;
    uint64_t cluster;  /* its cluster; 0: none yet */
    uint64_t instance; /* of the data directory; never 0 */
    char address[DIRECTORY_ADDRESS_SIZE_MAX + 1]; /* its own; "": unknown */
    /* The first voters of the cluster; none if the member was added later. */
    char voters[DESCRIPTOR_VOTERS_MAX][DIRECTORY_NAME_SIZE_MAX + 1];
    uint32_t voter_count;
    /* The cluster's version: the log in this directory may have its entries, so
     * programs that don't know it refuse to start. It is not sent to other
     * members, since older ones could not read the first line. */
    uint32_t version;
    struct directory directory; /* all known members */
};

void descriptor_print(struct buf *text, const struct descriptor *descriptor);

/* Parses a descriptor. 0, or ERR_UNSUPPORTED (another version), ERR_MALFORMED
 * with an untouched result. */
[[nodiscard]] int descriptor_parse(struct bytes text,
                                   struct descriptor *ret_descriptor);

#endif
