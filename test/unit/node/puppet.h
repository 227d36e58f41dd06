/* SPDX-License-Identifier: Apache-2.0
 * A node that takes part as a member of a set of three, and does only what the
 * test has it do: it greets, leads, answers, or falls silent. */
#ifndef QUORATE_TEST_UNIT_NODE_PUPPET_H
#define QUORATE_TEST_UNIT_NODE_PUPPET_H

#include "cluster/descriptor.h"
#include "cluster/version_message.h"
#include "raft/message.h"
#include "unit/node/fixture.h"

/* The first member runs, one of three; it waits long before it stands for
 * election itself. */
int puppet_set_up(void **state);
/* The same, before it has applied the floor of the cluster version. */
int puppet_set_up_new(void **state);

/* What a member of that name would show to the first one. */
struct descriptor puppet_descriptor(const struct fixture *f, const char *name);
void puppet_greet(struct remote *remote, const char *kind,
                  const struct descriptor *descriptor);
/* The two halves of that. */
void puppet_tell_version(struct remote *remote,
                         const struct version_message *message);
void puppet_show(struct remote *remote, const char *kind,
                 const struct descriptor *descriptor);

/* Linked, and taken for a member. */
struct remote *puppet_join(struct fixture *f, size_t remote, const char *name);

void puppet_say(struct remote *remote, const struct message *message);
/* The last message of that type that it got; how many there were. */
uint32_t puppet_heard(const struct remote *remote, enum message_type type,
                      struct message *ret_message);

/* It leads in this term, and the first member knows. */
void puppet_lead(struct fixture *f, struct remote *remote, uint64_t term);

/* The next entry of its log, which says nothing, is committed. */
void puppet_commit(struct fixture *f, struct remote *remote, uint64_t term);

#endif
