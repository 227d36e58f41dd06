/* SPDX-License-Identifier: Apache-2.0
 * Checks rights once, where a request arrives: a call that a member forwards to
 * the leader was checked by that member. */
#include "node/links/access.h"

#include "base/ensure.h"
#include "dist/node_name.h"
#include "etf/term.h"
#include "io/tls.h"
#include "node/links/links.h"
#include "node/shared/parts.h"
#include "security/pattern.h"

static enum security_role role_of_setting(enum settings_role role)
{
    switch (role) {
    case SETTINGS_ROLE_CLIENT:
        return ROLE_CLIENT;
    case SETTINGS_ROLE_WORKER:
        return ROLE_WORKER;
    case SETTINGS_ROLE_MEMBER:
        return ROLE_MEMBER;
    }
    ensure_unreachable();
}

void access_set_role(const struct node *node, struct link *link)
{
    const struct settings *settings = node->settings;
    struct role_claims claims = {.is_member = parts_may_be_member(node, link),
                                 .certificate =
                                     peer_certificate_role(link->peer)};

    for (uint32_t i = 0; !claims.is_set && i < settings->role_count; i++) {
        const struct settings_role_rule *rule = &settings->roles[i];

        if (pattern_matches(bytes_of_string(rule->pattern),
                            link->inbox_peer.name)) {
            claims.is_set = true;
            claims.setting = role_of_setting(rule->role);
        }
    }
    link->role = role_decide(&claims);
    link->may_manage = role_may_manage(&claims);
}

/* `what` and `detail` describe the request. */
static void refuse(struct node *node, const struct link *link, const char *what,
                   struct bytes detail)
{
    node->counters.forbidden++;
    log_line(LOG_WARN, "forbidden",
             "peer=%.*s role=%s asked=\"%s %.*s\" total=%llu",
             (int)link->inbox_peer.name.size, link->inbox_peer.name.data,
             role_text(link->role), what, (int)detail.size, detail.data,
             (unsigned long long)node->counters.forbidden);
}

/* A node may only register and change names of its own processes. As with
 * `global`, any node may unregister a name. */
static bool is_own_name(const struct link *link, const struct api_request *api)
{
    return (api->type != API_REGISTER && api->type != API_UPDATE_META) ||
           bytes_equal(api->worker, link->inbox_peer.name);
}

bool access_may_manage(const struct link *link)
{
    return role_may(link->role, RIGHT_MANAGE) || link->may_manage;
}

/* A caller may run a function on its own node, which obeys it anyway. On other
 * nodes it could use this member to do what they would refuse to it. */
static bool runs_elsewhere(const struct link *link,
                           const struct api_request *api)
{
    return api->run_on.size > 0 &&
           !bytes_equal(api->run_on, link->inbox_peer.name);
}

/* Any other policy may be weaker. enforce_sandbox_isolation sets the first. */
static bool sets_policy(const struct api_request *api)
{
    return api->type == API_CHANGE_SANDBOX &&
           term_has(api->options, "isolation");
}

/* Returns whether a caller without the right to write states replaces one. */
static bool replaces_state(const struct api_request *api)
{
    return api->type == API_REVERT_STATE || api->type == API_RESTORE_COPY;
}

/* The command line is named NAME-cli-PID-RANDOM@HOST
 * (cli/client/client_name.h). */
static bool is_command_line(const struct link *link)
{
    enum { RANDOM_SIZE = 16 };
    struct bytes alive;
    struct bytes host;

    return node_name_split(link->inbox_peer.name, &alive, &host) == 0 &&
           alive.size > RANDOM_SIZE &&
           alive.data[alive.size - RANDOM_SIZE - 1] == '-' &&
           memmem(alive.data, alive.size, TLS_COMMAND_MARK,
                  strlen(TLS_COMMAND_MARK)) != NULL;
}

/* Programs make these calls all day, and would flood the audit log. */
static bool operator_deletes(const struct link *link,
                             const struct api_request *api)
{
    return (api->type == API_STOP_SANDBOX || api->type == API_RETRY_SANDBOX ||
            api->type == API_DISCARD_COPY || api->type == API_DISCARD_COPIES ||
            api->type == API_RELEASE_LOCK) &&
           is_command_line(link);
}

bool access_is_audited(const struct link *link, const struct api_request *api)
{
    return api->function->right == RIGHT_MANAGE || runs_elsewhere(link, api) ||
           sets_policy(api) || replaces_state(api) ||
           operator_deletes(link, api) || api->type == API_ANNOUNCE_ACTION ||
           api->type == API_CHANGE_JOBS;
}

bool access_allows_call(struct node *node, const struct link *link,
                        const struct api_request *api)
{
    if (!role_may(link->role, api->function->right) &&
        !(api->function->right == RIGHT_MANAGE && access_may_manage(link))) {
        refuse(node, link, "call", api->function->function);
        return false;
    }
    if (sets_policy(api) && !access_may_manage(link)) {
        refuse(node, link, "change the isolation of", api->id);
        return false;
    }
    if (!is_own_name(link, api)) {
        refuse(node, link, "register for", api->worker);
        return false;
    }
    if (runs_elsewhere(link, api) && !access_may_manage(link)) {
        refuse(node, link, "run on", api->run_on);
        return false;
    }
    return true;
}

bool access_allows_message(struct node *node, const struct link *link,
                           enum security_right right, struct bytes kind)
{
    if (!role_may(link->role, right)) {
        refuse(node, link,
               right == RIGHT_MEMBER ? "member message" : "agent message",
               kind);
        return false;
    }
    return true;
}

bool access_allows_pid(struct node *node, const struct link *link,
                       struct bytes pid, const char *kind)
{
    struct etf_reader reader = etf_reader_of(pid);
    struct etf_pid parts;

    if (etf_read_pid(&reader, &parts) == 0 && etf_at_end(&reader) &&
        bytes_equal(parts.node, link->inbox_peer.name)) {
        return true;
    }
    refuse(node, link,
           "agent message with a foreign pid:", bytes_of_string(kind));
    return false;
}
