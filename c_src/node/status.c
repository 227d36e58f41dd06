/* SPDX-License-Identifier: Apache-2.0
 * The status of this member, from all of its parts. */
#include "api/results.h"
#include "base/version.h"
#include "etf/build.h"
#include "node/calls/requests.h"
#include "node/internal.h"
#include "node/membership/membership.h"
#include "node/monitoring/monitoring.h"
#include "node/partitions/partitions.h"
#include "node/postgres/postgres.h"
#include "node/sandboxes/sandboxes.h"
#include "node/states/states.h"
#include "node/workers/workers.h"

enum { RISK_SIZE_MAX = 2048 };

static size_t find_failing_voters(const struct node *node,
                                  struct bytes ret_names[MEMBERSHIP_VOTERS_MAX])
{
    const struct membership *now = consensus_membership(node);
    size_t count = 0;

    for (uint32_t i = 0; i < now->voter_count; i++) {
        const struct member *member =
            members_by_id(&node->members, now->voters[i]);

        if (member_store_fails(member)) {
            ret_names[count++] = member->name;
        }
    }
    return count;
}

static size_t count_failed_disks(const struct node *node)
{
    const struct membership *now = consensus_membership(node);
    size_t count = 0;

    for (uint32_t i = 0; i < now->voter_count; i++) {
        count += member_disk_has_failed(
            members_by_id(&node->members, now->voters[i]));
    }
    return count;
}

static void put_status(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    const struct member *leader =
        members_by_id(&node->members, consensus_leader(node));
    struct bytes failing[MEMBERSHIP_VOTERS_MAX];
    struct results_status status = {
        .name = node->self->name,
        .version = version_release,
        .commit = version_commit,
        .role = consensus_role(node),
        .leader = leader == NULL ? bytes_of(NULL, 0) : leader->name,
        .quorum = consensus_accepts_changes(node) ? "true" : "false",
        .store = states_store(node),
        .pacing = states_pacing(node),
        .consistency = api->route == API_LOCAL ? "local" : "linearizable",
        .failing_voters = failing,
        .failing_count = find_failing_voters(node, failing),
        .failed_disks = count_failed_disks(node),
        .awaits_takeover = postgres_awaits_takeover(node),
        .metrics = monitoring_rows(node),
        .source = node,
    };
    struct buf risk;

    buf_init(&risk, RISK_SIZE_MAX);
    monitoring_explain_stop_risk(node, &risk);
    status.stop_risk = buf_bytes(&risk);
    results_put_status(result, &status);
    buf_close(&risk);
    versions_put_members(node, result);
}

/* Returns the role of a member in the log's membership. */
static const char *standing_of(const struct node *node, uint32_t roles)
{
    if (membership_is_joint(consensus_membership(node))) {
        switch (roles & ROLES_VOTING) {
        case ROLE_VOTER:
            return "joining";
        case ROLE_VOTER_OLD:
            return "leaving";
        default:
            break;
        }
    }
    if ((roles & ROLE_VOTER) != 0) {
        return "voter";
    }
    return (roles & ROLE_LEARNER) != 0 ? "learner" : "none";
}

/* Returns whether a member has been silent for so long that it is replaced. The
 * leader decides, which may have counted from a later time on. */
static bool is_lost(const struct node *node, const struct member *member)
{
    uint64_t after_ms = membership_replaces_after_ms(node);
    uint64_t silent_ms = partitions_silence(node, member);

    if (silent_ms == RESULTS_NEVER_HEARD) {
        silent_ms = node->now_ms - node->started_ms;
    }
    return after_ms != 0 && member->is_expected &&
           !membership_has_left(node, member->id) &&
           !parts_are_hearing(node, member->id) && silent_ms >= after_ms;
}

static void put_members(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    uint64_t leader = consensus_leader(node);

    (void)api;
    etf_put_list(result, node->members.count);
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        uint32_t roles =
            membership_roles(consensus_membership(node), member->id);
        struct results_member row = {
            .name = member->name,
            .is_up = member->is_up,
            .role = "unknown",
            .standing = standing_of(node, roles),
            .is_outdated = members_is_void(member->instance),
            .address = member->address,
            .version = versions_known(node, member),
            .silent_ms =
                member == node->self ? 0 : partitions_silence(node, member),
            .is_lost = is_lost(node, member),
            .has_left = membership_has_left(node, member->id),
            .zone = member->location.names[SPREAD_ZONE],
            .host = member->location.names[SPREAD_HOST]};

        if (member == node->self) {
            row.role = consensus_role(node);
            row.is_outdated = membership_is_outdated(node);
        } else if (leader != 0 && member->is_up && member->id == leader) {
            row.role = "leader";
        } else if (leader != 0 && member->is_up) {
            row.role = (roles & ROLES_VOTING) != 0 ? "follower" : "learner";
        }
        results_put_member(result, &row);
    }
    etf_put_nil(result);
}

static void put_token(struct node *node, const struct api_request *api,
                      struct buf *result)
{
    uint32_t up = members_up(&node->members);

    if (up < api->required) {
        results_put_error_number(result, "too_few_members", up);
        return;
    }
    etf_put_u64(term_tagged(result, "ok"),
                command_epoch(&node->machine, node->machine.applied_index));
}

static void put_version(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    (void)node;
    (void)api;
    etf_put_string_binary(result, version_release);
}

static void put_has_quorum(struct node *node, const struct api_request *api,
                           struct buf *result)
{
    (void)api;
    etf_put_bool(result, consensus_accepts_changes(node));
}

const struct handler status_handlers[] = {
    {.type = API_VERSION, .answer = put_version},
    {.type = API_STATUS, .answer = put_status, .at_read = gates_answer_status},
    {.type = API_MEMBERS, .answer = put_members},
    {.type = API_HAS_QUORUM, .answer = put_has_quorum},
    {.type = API_TOKEN, .answer = put_token},
    {0},
};
