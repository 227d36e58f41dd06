/* SPDX-License-Identifier: Apache-2.0 */
#include "node/workers/attach_message.h"

#include "base/err.h"
#include "etf/reader.h"
#include "registry/releases.h"

static uint32_t capped(uint64_t value)
{
    return value > UINT32_MAX ? UINT32_MAX : (uint32_t)value;
}

static int read_capacity(struct etf_reader *reader,
                         struct attach_message *message)
{
    uint32_t pairs;
    int rv = etf_read_map(reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        struct bytes key;
        uint64_t value = 0;

        rv = etf_read_atom(reader, &key);
        rv = rv == 0 ? etf_read_u64(reader, &value) : rv;
        if (rv != 0) {
            return rv;
        }
        if (bytes_is(key, "cpu")) {
            message->capacity.cpu = capped(value);
        } else if (bytes_is(key, "memory")) {
            message->capacity.memory = capped(value);
        } else if (bytes_is(key, "sandboxes")) {
            message->sandboxes_max = capped(value);
            message->takes_none = value == 0;
        }
    }
    return rv;
}

static int read_os(struct etf_reader *reader, struct worker_process *process)
{
    uint32_t pairs;
    int rv = etf_read_map(reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        struct bytes key;

        rv = etf_read_atom(reader, &key);
        if (rv != 0) {
            return rv;
        }
        if (bytes_is(key, "pid")) {
            rv = etf_read_u64(reader, &process->pid);
        } else if (bytes_is(key, "start_time")) {
            rv = etf_read_u64(reader, &process->start_time);
        } else if (bytes_is(key, "boot_id")) {
            rv = etf_read_binary(reader, &process->boot_id);
        } else if (bytes_is(key, "pid_namespace")) {
            rv = etf_read_binary(reader, &process->space);
        } else if (bytes_is(key, "host")) {
            rv = etf_read_binary(reader, &process->host);
        } else {
            rv = etf_skip(reader);
        }
    }
    return rv;
}

bool attach_message_serves(struct bytes atom, enum worker_serves *ret_serves)
{
    for (int i = SERVES_ALL; i <= SERVES_NONE; i++) {
        enum worker_serves serves = (enum worker_serves)i;

        if (bytes_is(atom, registry_serves_name(serves))) {
            *ret_serves = serves;
            return true;
        }
    }
    return false;
}

static int read_value(struct etf_reader *reader, struct bytes key,
                      struct attach_message *message)
{
    struct bytes atom;
    int rv;

    if (bytes_is(key, "pid")) {
        return etf_read_raw(reader, &message->pid);
    }
    if (bytes_is(key, "incarnation")) {
        return etf_read_binary(reader, &message->incarnation);
    }
    if (bytes_is(key, "clock")) {
        return etf_read_u64(reader, &message->clock);
    }
    if (bytes_is(key, "cluster")) {
        return etf_read_u64(reader, &message->cluster);
    }
    if (bytes_is(key, "capacity")) {
        return read_capacity(reader, message);
    }
    if (bytes_is(key, "os")) {
        return read_os(reader, &message->process);
    }
    if (bytes_is(key, "running")) {
        return etf_read_raw(reader, &message->running);
    }
    if (bytes_is(key, "provisional")) {
        return etf_read_raw(reader, &message->provisional);
    }
    if (bytes_is(key, "config")) {
        return etf_read_bool(reader, &message->takes_config);
    }
    if (bytes_is(key, "surveys")) {
        return etf_read_bool(reader, &message->answers_surveys);
    }
    if (bytes_is(key, "chains")) {
        return etf_read_bool(reader, &message->reads_chains);
    }
    if (bytes_is(key, "periodic_timers")) {
        return etf_read_bool(reader, &message->repeats_timers);
    }
    if (bytes_is(key, "releases")) {
        rv = etf_read_binary(reader, &message->releases);
        return rv == 0 && !release_offer_is_valid(message->releases)
                   ? ERR_BADARG
                   : rv;
    }
    if (bytes_is(key, "serves")) {
        rv = etf_read_atom(reader, &atom);
        return rv == 0 && !attach_message_serves(atom, &message->serves)
                   ? ERR_BADARG
                   : rv;
    }
    return etf_skip(reader);
}

int attach_message_read(struct bytes body, struct attach_message *ret_message)
{
    struct etf_reader reader = etf_reader_of(body);
    struct attach_message message = {.clock = 0};
    uint32_t pairs;
    int rv = etf_read_map(&reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        struct bytes key;

        rv = etf_read_atom(&reader, &key);
        rv = rv == 0 ? read_value(&reader, key, &message) : rv;
    }
    if (rv == 0 &&
        (message.incarnation.size != REGISTRY_INCARNATION_SIZE ||
         message.pid.size == 0 || message.pid.size > REGISTRY_PID_SIZE_MAX ||
         message.running.size == 0)) {
        rv = ERR_BADARG;
    }
    if (rv == 0) {
        *ret_message = message;
    }
    return rv;
}

bool attach_message_has_outlived(const struct attach_message *message)
{
    struct etf_reader reader = etf_reader_of(message->running);
    struct etf_list list;
    bool more = false;

    return etf_list_begin(&reader, &list) == 0 &&
           etf_list_next(&list, &more) == 0 && more;
}
