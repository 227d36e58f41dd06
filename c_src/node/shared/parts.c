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

/* Returns the first answer of a part that is not the default, or else that. */
#define RETURN_ANSWER(TYPE, DEFAULT, FUNCTION, ...)                \
    for (size_t i = 0; node->parts[i] != NULL; i++) {              \
        TYPE answer = node->parts[i]->FUNCTION == NULL             \
                          ? (DEFAULT)                              \
                          : node->parts[i]->FUNCTION(__VA_ARGS__); \
        if (answer != (DEFAULT)) {                                 \
            return answer;                                         \
        }                                                          \
    }                                                              \
    return DEFAULT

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

void parts_process_down(struct node *node, struct link *link,
                        const struct inbox_event *event)
{
    EACH(node, process_down, node, link, event)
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

void parts_submitted(struct node *node, const struct command *command)
{
    EACH(node, submitted, node, command)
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
    RETURN_ANSWER(int, 0, sandbox_replaced, node, was);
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
    RETURN_ANSWER(bool, false, may_be_member, node, link);
}

bool parts_keep_link(const struct node *node, struct bytes name,
                     uint32_t creation)
{
    RETURN_ANSWER(bool, false, keeps_link, node, name, creation);
}

enum majority parts_majority(const struct node *node)
{
    RETURN_ANSWER(enum majority, MAJORITY_THERE, majority, node);
}

bool parts_delay_creations(const struct node *node)
{
    RETURN_ANSWER(bool, false, delays_creations, node);
}

bool parts_delay_command(const struct node *node, const struct command *command)
{
    RETURN_ANSWER(bool, false, delays_command, node, command);
}

bool parts_describe_lock(const struct node *node, struct bytes id,
                         struct lock_use *ret_use)
{
    RETURN_ANSWER(bool, false, describes_lock, node, id, ret_use);
}

bool parts_delay_snapshot(struct node *node, uint64_t index)
{
    RETURN_ANSWER(bool, false, delays_snapshot, node, index);
}

bool parts_keep_loaded(const struct node *node, const struct sandbox *sandbox)
{
    RETURN_ANSWER(bool, false, keeps_loaded, node, sandbox);
}

/* Each call asks this, so the search ends at the one part that knows. */
bool parts_continue(const struct node *node, uint64_t cluster)
{
    const struct part *const *part = node->parts;

    while (*part != NULL && (*part)->continues == NULL) {
        part++;
    }
    return *part == NULL || (*part)->continues(node, cluster);
}

bool parts_await_states(const struct node *node)
{
    RETURN_ANSWER(bool, false, awaits_states, node);
}

bool parts_are_hearing(const struct node *node, uint64_t id)
{
    RETURN_ANSWER(bool, false, is_heard, node, id);
}

bool parts_without_quorum(struct node *node, struct request *request)
{
    RETURN_ANSWER(bool, false, without_quorum, node, request);
}

bool parts_are_bound(struct node *node)
{
    RETURN_ANSWER(bool, true, is_bound, node);
}

bool parts_defer_answer(struct node *node, struct request *request)
{
    RETURN_ANSWER(bool, false, defers_answer, node, request);
}
