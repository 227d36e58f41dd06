/* SPDX-License-Identifier: Apache-2.0
 * Dials members. If a member doesn't answer at its address in the directory,
 * the address in the settings is tried, then epmd. Each of them may be out of
 * date.
 *
 * If the setting `member` has none of the stored addresses, the data directory
 * was moved or copied to another place, such as a staging system. The stored
 * addresses and the hosts in the names may then lead to the original cluster,
 * so those members are dialled only at the addresses in the settings. */
#include "base/err.h"
#include "node/membership/internal.h"
#include "settings/value.h"

#include <string.h>

enum {
    DIAL_MIN_MS = 100,      /* first delay before dialling */
    DIAL_MAX_MS = 1000,     /* the same, after many failures */
    LINK_STABLE_MS = 10000, /* resets the delay */
};

/* Sets the time of the next attempt. The delay doubles, and half of it is
 * random, so that members that lost each other don't dial at the same time. */
static void later(struct node *node, struct redial *redial)
{
    uint64_t pause_ms = redial->pause_ms * 2;

    if (pause_ms < DIAL_MIN_MS) {
        pause_ms = DIAL_MIN_MS;
    } else if (pause_ms > DIAL_MAX_MS) {
        pause_ms = DIAL_MAX_MS;
    }
    redial->pause_ms = pause_ms;
    redial->due_ms =
        node->now_ms + pause_ms / 2 + rng_below(&node->rng, pause_ms / 2 + 1);
}

/* A list of this member alone says nothing about the others. */
void reconnect_open(struct node *node)
{
    const struct settings *settings = node->settings;
    const struct directory *stored = &node->membership->descriptor.directory;
    bool has_address = false;

    for (uint32_t i = 0; i < stored->count; i++) {
        const char *address = stored->entries[i].address;

        has_address |= address[0] != '\0';
        for (uint32_t j = 0; j < settings->member_count; j++) {
            if (strcmp(address, settings->members[j].address.text) == 0) {
                return;
            }
        }
    }
    if (has_address && settings->member_count > 1) {
        node->membership->foreign = *stored;
        log_line(LOG_WARN, "addresses_changed",
                 "why=\"`member` has none of the addresses in %s/identity, so "
                 "these are not dialled; list all members in `member`\"",
                 settings->data_dir);
    }
}

void reconnect_note_link(struct node *node, struct member *member, bool is_up)
{
    struct redial *redial = &member->redial;

    if (is_up) {
        redial->linked_ms = node->now_ms;
        redial->attempts = 0;
        return;
    }
    if (node->now_ms - redial->linked_ms >= LINK_STABLE_MS) {
        redial->pause_ms = 0;
    }
    later(node, redial);
}

void reconnect_failed(struct node *node, struct bytes name, const char *reason)
{
    (void)node;
    log_line(LOG_DEBUG, "dial_failed", "peer=%.*s reason=\"%s\"",
             (int)name.size, name.data, reason);
}

static bool parse_address(const char *text, struct settings_address *address)
{
    struct buf no_text;

    buf_init(&no_text, 0);
    return value_address(bytes_of_string(text), 1, address, &no_text) == 0;
}

static const struct settings_address *
configured(const struct settings_member *members, uint32_t count,
           struct bytes name)
{
    for (uint32_t i = 0; i < count; i++) {
        if (bytes_is(name, members[i].name)) {
            return &members[i].address;
        }
    }
    return NULL;
}

/* Lists the addresses to try in turn, and returns their number. NULL stands for
 * epmd. */
static uint32_t list_addresses(const struct node *node, struct bytes name,
                               const char *told, struct settings_address *room,
                               const struct settings_address *choices[3])
{
    const struct settings *settings = node->settings;
    const struct directory_entry *foreign =
        directory_find_name(&node->membership->foreign, name);
    const struct settings_address *address;
    uint32_t count = 0;

    if ((foreign == NULL || strcmp(told, foreign->address) != 0) &&
        parse_address(told, room)) {
        choices[count++] = room;
    }
    address = configured(settings->members, settings->member_count, name);
    if (address == NULL) {
        address = configured(settings->joins, settings->join_count, name);
    }
    if (address != NULL) {
        choices[count++] = address;
    }
    if (foreign == NULL && (count == 0 || settings->epmd)) {
        choices[count++] = NULL;
    }
    return count;
}

static void dial(struct node *node, struct bytes name, const char *told,
                 struct redial *redial)
{
    const struct settings_address *choices[3];
    const struct settings_address *address;
    struct settings_address room;
    uint32_t count;

    if (node->now_ms < redial->due_ms || links_find(node, name) != NULL) {
        return;
    }
    count = list_addresses(node, name, told, &room, choices);
    later(node, redial);
    if (count == 0) {
        return;
    }
    address = choices[redial->attempts++ % count];
    links_dial(node, name, address == NULL ? NULL : address->host,
               address == NULL ? 0 : address->port);
}

void reconnect_tick(struct node *node)
{
    struct member_change *change = &node->membership->change;

    for (uint32_t i = 0; i < node->members.count; i++) {
        struct member *member = members_at(&node->members, i);

        if (member != node->self && !member->is_up &&
            !directory_is_freed(member->name)) {
            dial(node, member->name, member->address, &member->redial);
        }
    }
    if (change->phase == MEMBER_CHANGE_GREETING) {
        dial(node, bytes_of_string(change->entry.name), change->entry.address,
             &change->redial);
    }
    for (uint32_t i = 0;
         membership_is_waiting(node) && i < node->settings->join_count; i++) {
        struct bytes name = bytes_of_string(node->settings->joins[i].name);

        if (members_by_name(&node->members, name) == NULL) {
            dial(node, name, "", &node->membership->join_redials[i]);
        }
    }
}
