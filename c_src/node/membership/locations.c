/* SPDX-License-Identifier: Apache-2.0
 * Finds the zone and the host of each member. A member tells both once on each
 * link, with the message `location`. Without the setting `zone`, its zone is
 * the label of its node, which every member has in the log.
 *
 * A member that is down keeps its last location. */
#include "node/membership/internal.h"
#include "registry/custom.h"
#include "settings/text.h"

#include <string.h>

static_assert((int)SETTINGS_LOCATION_SIZE_MAX == (int)LOCATION_NAME_SIZE_MAX,
              "no setting is cut");

enum { LOOK_MS = 1000 };

/* An embedded member has the name of its node after this prefix. */
#define EMBEDDED_PREFIX "quorate-"

/* --- The message ---------------------------------------------------------- */

static struct location own_location(const struct node *node)
{
    const struct settings *settings = node->settings;
    struct location location;

    location_set(&location, SPREAD_ZONE, bytes_of_string(settings->zone));
    location_set(&location, SPREAD_HOST,
                 bytes_of_string(settings->host_id[0] != '\0'
                                     ? settings->host_id
                                     : host_boot_id()));
    return location;
}

void locations_tell(struct node *node, struct link *link)
{
    struct location location;
    struct buf content;

    if (link->is_location_told) {
        return;
    }
    location = own_location(node);
    buf_init(&content, LOCATION_MESSAGE_SIZE_MAX);
    location_encode(&content, &location);
    if (buf_error(&content) == 0) {
        links_send_binary(node, link, "location", buf_bytes(&content));
        link->is_location_told = true;
    }
    buf_close(&content);
}

/* It only counts once the peer is a member, or may ask to become one. */
int locations_receive(struct node *node, struct link *link,
                      struct bytes content, struct blob *shared)
{
    (void)shared;
    if (link->member != NULL) {
        locations_hurry(node);
    }
    return location_decode(content, &link->location);
}

/* --- Labels --------------------------------------------------------------- */

struct bytes membership_zone_of_worker(const struct node *node,
                                       const struct worker *worker)
{
    const char *key = node->settings->zone_label;
    struct bytes zone;

    /* Votes in several regions would slow every write. */
    if (worker == NULL || strcasestr(key, "region") != NULL ||
        !registry_find_label(worker, bytes_of_string(key), &zone)) {
        return bytes_of(NULL, 0);
    }
    return zone;
}

static struct bytes host_part(struct bytes name)
{
    return text_from(name, text_find(name, "@"));
}

/* Returns the zone of the workers whose names have the host of this name, if
 * they agree. */
static struct bytes zone_of_neighbours(const struct node *node,
                                       struct bytes name)
{
    const struct map *workers = &node->machine.registry.workers;
    struct bytes found = bytes_of(NULL, 0);
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        struct bytes zone;

        if (!bytes_equal(host_part(worker->name), host_part(name))) {
            continue;
        }
        zone = membership_zone_of_worker(node, worker);
        if (zone.size == 0 && worker->lease == 0) {
            continue;
        }
        if (zone.size == 0 ||
            (found.size > 0 &&
             location_domain_of(zone) != location_domain_of(found))) {
            return bytes_of(NULL, 0);
        }
        found = zone;
    }
    return found;
}

static struct bytes zone_by_label(const struct node *node, struct bytes name)
{
    if (!text_begins(name, EMBEDDED_PREFIX)) {
        return zone_of_neighbours(node, name);
    }
    return membership_zone_of_worker(
        node, registry_worker(&node->machine.registry,
                              text_from(name, sizeof(EMBEDDED_PREFIX) - 1)));
}

static struct location completed(const struct node *node,
                                 struct location location, struct bytes name)
{
    if (location.domains.at[SPREAD_ZONE] == 0) {
        location_set(&location, SPREAD_ZONE, zone_by_label(node, name));
    }
    return location;
}

/* --- Members -------------------------------------------------------------- */

struct spread_domains locations_of_newcomer(const struct node *node,
                                            const struct newcomer *newcomer)
{
    struct bytes name = bytes_of_string(newcomer->entry.name);
    const struct link *link = links_find(node, name);

    if (link == NULL) {
        return (struct spread_domains){{0}};
    }
    return completed(node, link->location, name).domains;
}

static void update(const struct node *node, struct member *member)
{
    const struct link *link = links_member(node, member->id);
    struct location told = member->location;

    if (member == node->self) {
        told = own_location(node);
    } else if (link != NULL) {
        told = link->location;
    }
    member->location = completed(node, told, member->name);
}

void locations_hurry(struct node *node)
{
    node->membership->locations_due_ms = 0;
}

void locations_tick(struct node *node)
{
    bool is_due = node->now_ms >= node->membership->locations_due_ms;

    if (is_due) {
        node->membership->locations_due_ms = node->now_ms + LOOK_MS;
    }
    for (uint32_t i = 0; i < node->members.count; i++) {
        struct member *member = members_at(&node->members, i);
        struct link *link = links_member(node, member->id);

        if (link != NULL) {
            locations_tell(node, link);
        }
        if (is_due) {
            update(node, member);
        }
    }
}
