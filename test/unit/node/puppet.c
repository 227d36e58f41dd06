/* SPDX-License-Identifier: Apache-2.0 */
#include "unit/node/puppet.h"

#include "etf/reader.h"
#include "node/consensus/consensus.h"
#include "node/links/links.h"
#include "node/membership/internal.h"

#include <string.h>

int puppet_set_up_new(void **state)
{
    int rv = fixture_three(state);
    struct fixture *f = *state;

    fixture_set(f, 0, "election_timeout_ms", "30000");
    fixture_start(f, 0);
    return rv;
}

int puppet_set_up(void **state)
{
    int rv = puppet_set_up_new(state);

    ((struct fixture *)*state)->node->machine.version = COMMAND_VERSION_FLOOR;
    return rv;
}

struct descriptor puppet_descriptor(const struct fixture *f, const char *name)
{
    struct descriptor descriptor = f->node->membership->descriptor;

    memset(descriptor.name, 0, sizeof(descriptor.name));
    memcpy(descriptor.name, name, strlen(name));
    descriptor.id = members_id_of(bytes_of_string(name));
    descriptor.instance = 1000 + descriptor.id % 1000;
    descriptor.version = 1;
    return descriptor;
}

void puppet_tell_version(struct remote *remote,
                         const struct version_message *message)
{
    struct buf content;

    buf_init(&content, 64);
    version_message_encode(&content, message);
    remote_tell_bytes(remote, "quorate_member", "version", buf_bytes(&content));
    buf_close(&content);
}

void puppet_show(struct remote *remote, const char *kind,
                 const struct descriptor *descriptor)
{
    struct buf text;

    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    descriptor_print(&text, descriptor);
    assert_ok(buf_error(&text));
    remote_tell_bytes(remote, "quorate_member", kind, buf_bytes(&text));
    buf_close(&text);
}

void puppet_greet(struct remote *remote, const char *kind,
                  const struct descriptor *descriptor)
{
    const struct version_message message = {.word = VERSION_KNOWN,
                                            .known = COMMAND_VERSION_MAX,
                                            .cluster = COMMAND_VERSION_FIRST,
                                            .floor = COMMAND_VERSION_FLOOR};

    puppet_tell_version(remote, &message);
    puppet_show(remote, kind, descriptor);
}

struct remote *puppet_join(struct fixture *f, size_t index, const char *name)
{
    struct remote *remote = fixture_connect(f, index, name, 0);
    const struct descriptor descriptor = puppet_descriptor(f, name);

    puppet_greet(remote, "hello", &descriptor);
    await(f, links_member(f->node, descriptor.id) != NULL);
    return remote;
}

void puppet_say(struct remote *remote, const struct message *message)
{
    struct buf bytes;

    buf_init(&bytes, RAFT_MESSAGE_SIZE_MAX);
    message_put(&bytes, message);
    assert_ok(buf_error(&bytes));
    remote_tell_bytes(remote, "quorate_member", "raft", buf_bytes(&bytes));
    buf_close(&bytes);
}

uint32_t puppet_heard(const struct remote *remote, enum message_type type,
                      struct message *ret_message)
{
    uint32_t count = 0;

    LIST_FOREACH (item, &remote->heard) {
        const struct heard *heard = LIST_ENTRY(item, struct heard, link);
        struct etf_reader reader = etf_reader_of(heard->raw);
        struct message message;
        struct bytes bytes;

        if (strcmp(heard->kind, "raft") == 0) {
            assert_ok(etf_read_binary(&reader, &bytes));
            assert_ok(message_decode(bytes, &message));
            if (message.type == type) {
                *ret_message = message;
                count++;
            }
        }
    }
    return count;
}

void puppet_lead(struct fixture *f, struct remote *remote, uint64_t term)
{
    const struct message heartbeat = {.type = MESSAGE_APPEND, .term = term};
    uint64_t id = members_id_of(remote->inbox.node);

    puppet_say(remote, &heartbeat);
    await(f,
          consensus_leader(f->node) == id && consensus_term(f->node) == term);
}

void puppet_commit(struct fixture *f, struct remote *remote, uint64_t term)
{
    uint64_t last = f->node->machine.applied_index;
    const struct message append = {.type = MESSAGE_APPEND,
                                   .term = term,
                                   .index = last,
                                   .index_term =
                                       consensus_applied_term(f->node),
                                   .commit = last + 1,
                                   .entry_count = 1};
    const struct raft_entry entry = {.term = term, .type = RAFT_ENTRY_NOOP};
    struct buf bytes;

    buf_init(&bytes, RAFT_MESSAGE_SIZE_MAX);
    message_put(&bytes, &append);
    message_put_entry(&bytes, &entry);
    assert_ok(buf_error(&bytes));
    remote_tell_bytes(remote, "quorate_member", "raft", buf_bytes(&bytes));
    buf_close(&bytes);
    await(f, f->node->machine.applied_index == last + 1);
}
