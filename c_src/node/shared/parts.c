/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shared/parts.h"

#include "base/err.h"
#include "base/mem.h"
#include "node/shared/node.h"

#include <string.h>

/* Calls a function of all parts that have it, in the order of the list. */
#define EACH(NODE, FUNCTION, ...)                                         \
    for (const struct part *const *part_ = (NODE)->parts; *part_ != NULL; \
         part_++) {                                                       \
        if ((*part_)->FUNCTION != NULL) {                                 \
            (*part_)->FUNCTION(__VA_ARGS__);                              \
        }                                                                 \
    }

static size_t count_of(const struct node *node)
{
    size_t count = 0;

    while (node->parts != NULL && node->parts[count] != NULL) {
        count++;
    }
    return count;
}

static void *kept_by(const struct node *node, const struct part *part)
{
    void *kept;

    memcpy(&kept, (const char *)node + part->place, sizeof(kept));
    return kept;
}

int parts_open(struct node *node, const struct part *const *parts)
{
    node->parts = parts;
    for (const struct part *const *part = parts; *part != NULL; part++) {
        void *kept = mem_alloc((*part)->size);

        if (kept == NULL) {
            return ERR_NOMEM;
        }
        memcpy((char *)node + (*part)->place, &kept, sizeof(kept));
    }
    EACH(node, open, node)
    return 0;
}

void parts_close(struct node *node)
{
    for (size_t i = count_of(node); i > 0; i--) {
        if (node->parts[i - 1]->close != NULL) {
            node->parts[i - 1]->close(node);
        }
    }
}

void parts_free(struct node *node)
{
    for (size_t i = 0; i < count_of(node); i++) {
        mem_free(kept_by(node, node->parts[i]));
    }
}

void parts_tick(struct node *node)
{
    EACH(node, tick, node)
}

void parts_link_up(struct node *node, struct link *link)
{
    EACH(node, link_up, node, link)
}

void parts_link_down(struct node *node, struct link *link)
{
    for (size_t i = count_of(node); i > 0; i--) {
        if (node->parts[i - 1]->link_down != NULL) {
            node->parts[i - 1]->link_down(node, link);
        }
    }
}

void parts_member_up(struct node *node, struct member *member)
{
    EACH(node, member_up, node, member)
}

void parts_member_down(struct node *node, struct member *member)
{
    EACH(node, member_down, node, member)
}

void parts_dial_failed(struct node *node, struct bytes name, const char *reason)
{
    EACH(node, dial_failed, node, name, reason)
}

void parts_event(struct node *node, const struct command_event *event)
{
    EACH(node, before_event, node, event)
    EACH(node, event, node, event)
}

void parts_refused(struct node *node, const struct command *command, int rv)
{
    EACH(node, refused, node, command, rv)
}

void parts_applied(struct node *node)
{
    EACH(node, applied, node)
}

void parts_role_changed(struct node *node)
{
    EACH(node, role_changed, node)
}

void parts_leader_known(struct node *node)
{
    EACH(node, leader_known, node)
}

void parts_state_leaves(struct node *node)
{
    EACH(node, state_leaves, node)
}

void parts_state_restored(struct node *node)
{
    EACH(node, state_restored, node)
}

int parts_sandbox_replaced(struct node *node, const struct sandbox *was)
{
    int rv = 0;

    for (size_t i = 0; rv == 0 && node->parts[i] != NULL; i++) {
        if (node->parts[i]->sandbox_replaced != NULL) {
            rv = node->parts[i]->sandbox_replaced(node, was);
        }
    }
    return rv;
}

void parts_members_changed(struct node *node)
{
    EACH(node, members_changed, node)
}

void parts_expelled(struct node *node)
{
    EACH(node, expelled, node)
}

bool parts_may_be_member(const struct node *node, const struct link *link)
{
    bool may = false;

    for (size_t i = 0; !may && node->parts[i] != NULL; i++) {
        may = node->parts[i]->may_be_member != NULL &&
              node->parts[i]->may_be_member(node, link);
    }
    return may;
}

bool parts_keep_link(const struct node *node, struct bytes name,
                     uint32_t creation)
{
    bool keep = false;

    for (size_t i = 0; !keep && node->parts[i] != NULL; i++) {
        keep = node->parts[i]->keeps_link != NULL &&
               node->parts[i]->keeps_link(node, name, creation);
    }
    return keep;
}

enum majority parts_majority(const struct node *node)
{
    enum majority majority = MAJORITY_THERE;

    for (size_t i = 0; node->parts[i] != NULL; i++) {
        if (node->parts[i]->majority != NULL) {
            majority = node->parts[i]->majority(node);
        }
    }
    return majority;
}

bool parts_expect_version(const struct node *node, uint32_t version)
{
    for (size_t i = 0; node->parts[i] != NULL; i++) {
        if (node->parts[i]->expects_version != NULL) {
            return node->parts[i]->expects_version(node, version);
        }
    }
    return false;
}

bool parts_continue(const struct node *node, uint64_t cluster)
{
    for (size_t i = 0; node->parts[i] != NULL; i++) {
        if (node->parts[i]->continues != NULL) {
            return node->parts[i]->continues(node, cluster);
        }
    }
    return true;
}

bool parts_are_hearing(const struct node *node, uint64_t id)
{
    bool is_heard = false;

    for (size_t i = 0; !is_heard && node->parts[i] != NULL; i++) {
        is_heard = node->parts[i]->is_heard != NULL &&
                   node->parts[i]->is_heard(node, id);
    }
    return is_heard;
}

bool parts_without_quorum(struct node *node, struct request *request)
{
    bool is_begun = false;

    for (size_t i = 0; !is_begun && node->parts[i] != NULL; i++) {
        is_begun = node->parts[i]->without_quorum != NULL &&
                   node->parts[i]->without_quorum(node, request);
    }
    return is_begun;
}

bool parts_are_bound(struct node *node)
{
    bool are_bound = true;

    for (size_t i = 0; are_bound && node->parts[i] != NULL; i++) {
        are_bound =
            node->parts[i]->is_bound == NULL || node->parts[i]->is_bound(node);
    }
    return are_bound;
}

bool parts_defer_answer(struct node *node, struct request *request)
{
    bool is_deferred = false;

    for (size_t i = 0; !is_deferred && node->parts[i] != NULL; i++) {
        is_deferred = node->parts[i]->defers_answer != NULL &&
                      node->parts[i]->defers_answer(node, request);
    }
    return is_deferred;
}
