/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/alerting.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/descriptor.h"
#include "node/consensus/consensus.h"
#include "node/membership/membership.h"
#include "node/monitoring/internal.h"
#include "node/partitions/partitions.h"
#include "settings/text.h"
#include "settings/value.h"

static_assert((int)RECEIVERS_MAX <= (int)ALERT_RECEIVERS_MAX, "one bit each");

enum {
    HOUR_MS = 60 * 60 * 1000,
    /* Of a longer time between two rounds this member knows nothing. */
    ELAPSED_MS_MAX = 2 * CHECKS_LOOK_MS,
    FIRST_REPORT_MS = 3 * CHECKS_LOOK_MS, /* after a member has connected */
    /* So a short time without a leader doesn't repeat the open alerts. */
    CHOSEN_ROUNDS_MIN = 2,
};

/* Findings that planned work causes for longer than one restart takes. */
static const struct {
    const char *name;
    uint32_t delay_ms_min;
} long_delays[] = {
    /* It lasts this long after the last change. */
    {"leader_changes", CHECKS_LEADERS_MS + 60 * 1000},
    /* These last as long as a whole rolling restart, or upgrade. */
    {"no_spare_capacity", HOUR_MS},
    {"cluster_full_soon", HOUR_MS},
    {"replicas_incomplete", HOUR_MS},
    {"zone_has_majority", HOUR_MS},
    {"host_has_majority", HOUR_MS},
    {"zone_unknown", 6 * HOUR_MS},
    {"releases_differ", 6 * HOUR_MS},
    {"version_held", 7 * 24 * HOUR_MS},
};

uint32_t alerting_expected_ms(const char *check)
{
    for (size_t i = 0; i < sizeof(long_delays) / sizeof(long_delays[0]); i++) {
        if (strcmp(check, long_delays[i].name) == 0) {
            return long_delays[i].delay_ms_min;
        }
    }
    return 0;
}

/* --- Settings ------------------------------------------------------------- */

static int check_ignored(const struct settings *settings, struct buf *error)
{
    struct bytes rest = bytes_of_string(settings->alert_ignore);
    struct bytes name;

    while (text_next_part(&rest, &name)) {
        if (!checks_have(name)) {
            buf_printf(error, "alert_ignore: ");
            value_put_quoted(error, name);
            buf_printf(error, " is not a health check; "
                              "docs/reference/health-checks.md lists them");
            return ERR_BADARG;
        }
    }
    return 0;
}

static int read_labels(const struct settings *settings,
                       struct alert_labels *ret_labels, struct buf *error)
{
    size_t error_size = error->size;
    int rv;

    buf_printf(error, "alert_labels: ");
    rv = alert_labels_parse(bytes_of_string(settings->alert_labels), ret_labels,
                            error);
    if (rv == 0) {
        buf_truncate(error, error_size);
    }
    return rv;
}

/* The addresses must be closed in either case. */
static int read_settings(const struct settings *settings,
                         struct receiver_addresses *ret_addresses,
                         struct alert_labels *ret_labels, struct buf *error)
{
    int rv = receivers_read(settings, ret_addresses, error);

    rv = rv != 0 ? rv : read_labels(settings, ret_labels, error);
    return rv != 0 ? rv : check_ignored(settings, error);
}

int alerting_check(const struct settings *settings, struct buf *error)
{
    struct receiver_addresses addresses;
    struct alert_labels labels;
    int rv = read_settings(settings, &addresses, &labels, error);

    receivers_close(&addresses);
    return rv;
}

/* Replaces a receiver if its address has changed. `addresses` gets the old
 * one. */
static int replace(struct node *node, struct receiver_addresses *addresses,
                   uint32_t index)
{
    struct alerting *alerting = node->monitoring->alerting;
    struct receiver *receiver = &alerting->receivers[index];
    struct buf old = alerting->addresses.all[index];
    struct sender *sender = NULL;

    if (bytes_equal(buf_bytes(&old), buf_bytes(&addresses->all[index]))) {
        return 0;
    }
    if (addresses->all[index].size > 0 &&
        receivers_connect(node->settings, addresses, index, RECEIVER_TIMEOUT_MS,
                          &sender) != 0) {
        return ERR_NOMEM;
    }
    sender_free(receiver->sender);
    *receiver = (struct receiver){
        .sender = sender, .sent = receiver->sent, .failed = receiver->failed};
    alert_table_forget(&alerting->table, index);
    alerting->addresses.all[index] = addresses->all[index];
    addresses->all[index] = old;
    return 0;
}

int alerting_start(struct node *node, struct buf *error)
{
    struct monitoring *monitoring = node->monitoring;
    struct receiver_addresses addresses;
    struct alert_labels labels = {.count = 0};
    int rv = read_settings(node->settings, &addresses, &labels, error);

    for (uint32_t i = 0; rv == 0 && i < RECEIVERS_MAX; i++) {
        if (monitoring->alerting == NULL && addresses.all[i].size > 0) {
            monitoring->alerting = mem_alloc(sizeof(struct alerting));
            rv = monitoring->alerting == NULL ? ERR_NOMEM : 0;
        }
        if (monitoring->alerting != NULL) {
            monitoring->alerting->labels = labels;
            rv = replace(node, &addresses, i);
        }
    }
    receivers_close(&addresses);
    return rv;
}

void monitoring_reload_receivers(struct node *node)
{
    struct buf error;
    int rv;

    if (node->monitoring->alerting == NULL) {
        return;
    }
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    rv = alerting_start(node, &error);
    if (rv != 0 && error.size == 0) {
        buf_printf(&error, "%s", err_text(rv));
    }
    if (rv != 0) {
        log_line(LOG_ERROR, "alert_reload_failed", "why=\"%.*s\"",
                 (int)error.size, (const char *)error.data);
    }
    buf_close(&error);
}

void alerting_close(struct node *node)
{
    struct alerting *alerting = node->monitoring->alerting;

    if (alerting == NULL) {
        return;
    }
    alert_test_close(&alerting->test);
    for (size_t i = 0; i < RECEIVERS_MAX; i++) {
        sender_free(alerting->receivers[i].sender);
    }
    receivers_close(&alerting->addresses);
    mem_free(alerting);
    node->monitoring->alerting = NULL;
}

/* --- Who sends ------------------------------------------------------------ */

uint8_t alerting_abilities(const struct node *node)
{
    const struct alerting *alerting = node->monitoring->alerting;
    unsigned present = 0;
    unsigned unable = 0;

    if (alerting == NULL) {
        return 0;
    }
    for (uint32_t i = 0; i < RECEIVERS_MAX; i++) {
        const struct receiver *receiver = &alerting->receivers[i];
        unsigned bit = 1U << receiver_kind_of(i);

        present |= receiver->sender != NULL ? bit : 0;
        /* Another member would send during the pause that was asked for. */
        unable |= receiver_is_failing(node, receiver) && receiver->asked_ms == 0
                      ? bit
                      : 0;
    }
    if (!consensus_accepts_changes(node)) {
        unable |= 1U << RECEIVER_HEARTBEAT;
    }
    return (uint8_t)(present & ~unable);
}

static bool can_send(const struct node *node, const struct member *member,
                     enum receiver_kind kind)
{
    const struct neighbour *neighbour = neighbour_of(node, member);

    if (!member->is_up || !partitions_reaches(node, member)) {
        return false;
    }
    if (neighbour == NULL || !neighbour->has_said) {
        return node->now_ms - member->changed_ms < FIRST_REPORT_MS;
    }
    return (neighbour->said.abilities >> kind & 1) != 0;
}

/* The leader sends, since some findings are only known there. If it can't, or
 * there is none, the member with the lowest id does, of those that reach each
 * other and can. A member whose requests fail keeps trying beside it. */
static bool is_chosen(const struct node *node, enum receiver_kind kind)
{
    uint64_t leader = consensus_leader(node);
    const struct member *member;

    if (kind == RECEIVER_HEARTBEAT && !consensus_accepts_changes(node)) {
        return false;
    }
    if (kind == RECEIVER_ALERTMANAGER || leader == node->self->id) {
        return true;
    }
    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        if (member != node->self &&
            (member->id == leader || member->id < node->self->id) &&
            can_send(node, member, kind)) {
            return false;
        }
    }
    return true;
}

bool alerting_is_sender(const struct alerting *alerting,
                        enum receiver_kind kind)
{
    return alerting->chosen_rounds[kind] >= CHOSEN_ROUNDS_MIN;
}

static void choose_senders(struct node *node)
{
    struct alerting *alerting = node->monitoring->alerting;

    for (size_t kind = 0; kind < RECEIVER_KINDS; kind++) {
        uint32_t *rounds = &alerting->chosen_rounds[kind];

        if (!is_chosen(node, (enum receiver_kind)kind)) {
            *rounds = 0;
        } else if (*rounds < CHOSEN_ROUNDS_MIN) {
            ++*rounds;
        }
    }
}

/* --- Findings ------------------------------------------------------------- */

static bool is_ignored(const struct settings *settings, const char *name)
{
    struct bytes rest = bytes_of_string(settings->alert_ignore);
    struct bytes ignored;

    while (text_next_part(&rest, &ignored)) {
        if (text_names(ignored, name)) {
            return true;
        }
    }
    return false;
}

static void see(struct node *node, const struct health_finding *finding,
                uint64_t origin)
{
    const struct settings *settings = node->settings;
    uint32_t delay_ms = finding->is_critical ? settings->alert_critical_after_ms
                                             : settings->alert_warning_after_ms;
    char name[HEALTH_NAME_SIZE_MAX + 1] = "";

    memcpy(name, finding->name.data,
           size_min(finding->name.size, HEALTH_NAME_SIZE_MAX));
    if (is_ignored(settings, name)) {
        return;
    }
    if (delay_ms < alerting_expected_ms(name)) {
        delay_ms = alerting_expected_ms(name);
    }
    alert_table_see(&node->monitoring->alerting->table, finding, origin,
                    delay_ms);
}

void alerting_round(struct node *node, const struct findings *findings)
{
    struct alerting *alerting = node->monitoring->alerting;
    const struct member *member;

    if (alerting == NULL) {
        return;
    }
    alert_table_begin(
        &alerting->table,
        &(struct alert_round){
            .cluster = membership_descriptor(node)->cluster,
            .wall_ms = sys_wall_ms(),
            .elapsed_ms =
                size_min(node->now_ms - alerting->round_ms, ELAPSED_MS_MAX),
            .resolve_ms = node->settings->alert_resolve_after_ms,
            .repeat_ms = node->settings->alert_repeat_ms});
    alerting->round_ms = node->now_ms;
    checks_each_finding(node, findings, see);
    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        if (member->is_expected && !member->is_up) {
            alert_table_hold(&alerting->table, member->id);
        }
    }
    alert_table_end(&alerting->table);
    for (uint32_t i = 0; alerting->table.has_updates && i < RECEIVERS_MAX;
         i++) {
        if (receiver_kind_of(i) == RECEIVER_ALERTMANAGER) {
            alerting->receivers[i].due_ms = 0;
        }
    }
    choose_senders(node);
}

/* In a rolling restart some member is missing nearly all the time. A member
 * that stays away, or keeps crashing, has an alert of its own. */
void alerting_member_up(struct node *node)
{
    if (node->monitoring->alerting != NULL) {
        alert_table_postpone(&node->monitoring->alerting->table,
                             "no_failure_tolerance");
    }
}
