/* SPDX-License-Identifier: Apache-2.0 */
#include "node/workers/attach_message.h"

#include "base/err.h"
#include "cluster/location.h"
#include "etf/match.h"
#include "registry/releases.h"

/* Unknown keys must have numbers, too. */
static int read_capacity(struct bytes raw, void *arg)
{
    struct term_iterator pairs = term_pairs(raw);
    struct attach_message *message = arg;
    struct bytes key;
    uint64_t value;

    while (term_next(&pairs)) {
        if (TERM_MATCH(pairs.key, AS_ATOM(&key)) != 0 ||
            TERM_MATCH(pairs.value, AS_U64(&value)) != 0) {
            return ERR_BADARG;
        }
        value = value > UINT32_MAX ? UINT32_MAX : value;
        if (bytes_is(key, "cpu")) {
            message->capacity.cpu = (uint32_t)value;
        } else if (bytes_is(key, "memory")) {
            message->capacity.memory = (uint32_t)value;
        } else if (bytes_is(key, "sandboxes")) {
            message->sandboxes_max = (uint32_t)value;
            message->takes_none = value == 0;
        }
    }
    return pairs.error;
}

int attach_message_serves(struct bytes raw, void *ret_serves)
{
    for (int i = SERVES_ALL; i <= SERVES_NONE; i++) {
        if (term_is(raw, registry_serves_name((enum worker_serves)i))) {
            *(enum worker_serves *)ret_serves = (enum worker_serves)i;
            return 0;
        }
    }
    return ERR_BADARG;
}

static int read_releases(struct bytes raw, void *arg)
{
    struct bytes *offer = arg;
    int rv = TERM_MATCH(raw, AS_BINARY(offer));

    return rv == 0 && !release_offer_is_valid(*offer) ? ERR_BADARG : rv;
}

int attach_message_read(struct bytes body, struct attach_message *ret_message)
{
    struct attach_message message = {.clock = 0};
    const struct term_key os[] = {
        {"pid", AS_U64(&message.process.pid)},
        {"start_time", AS_U64(&message.process.start_time)},
        {"boot_id", AS_BINARY(&message.process.boot_id)},
        {"pid_namespace", AS_BINARY(&message.process.space)},
        {"host", AS_BINARY(&message.process.host)},
    };
    const struct term_key keys[] = {
        {"pid", AS_REQUIRED(AS_RAW_IN(&message.pid, 1, REGISTRY_PID_SIZE_MAX))},
        {"incarnation", AS_REQUIRED(AS_BINARY_IN(&message.incarnation,
                                                 REGISTRY_INCARNATION_SIZE,
                                                 REGISTRY_INCARNATION_SIZE))},
        {"running", AS_REQUIRED(AS_RAW(&message.running))},
        {"clock", AS_U64(&message.clock)},
        {"cluster", AS_U64(&message.cluster)},
        {"born", AS_U64(&message.born)},
        {"capacity", AS_CALL(read_capacity, &message)},
        {"os", AS_MAP(os)},
        {"provisional", AS_RAW(&message.provisional)},
        {"connects_manually",
         AS_NOTED(&message.is_current, AS_BOOL(&message.connects_manually))},
        {"probes_ports", AS_BOOL(&message.probes_ports)},
        {"releases", AS_CALL(read_releases, &message.releases)},
        {"zone", AS_BINARY_IN(&message.zone, 0, LOCATION_NAME_SIZE_MAX)},
        {"serves", AS_CALL(attach_message_serves, &message.serves)},
    };
    int rv = TERM_MATCH(body, AS_MAP(keys));

    if (rv == 0) {
        *ret_message = message;
    }
    return rv;
}

bool attach_message_has_outlived(const struct attach_message *message)
{
    struct term_iterator running = term_elements(message->running);

    return term_next(&running);
}
