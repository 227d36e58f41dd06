/* SPDX-License-Identifier: Apache-2.0 */
#include "base/fields.h"
#include "base/numbers.h"
#include "node/links/links.h"
#include "node/memory/internal.h"
#include "node/shared/metric_read.h"

#include <malloc.h>

enum {
    MIB = 1024 * 1024,
    SMALL_BELOW = 384 * MIB,
    LOG_SHARE = 32, /* the log takes this fraction of a small memory */
    /* For the caches of files, and for bursts between two measurements. A
     * worker puts idle servers to sleep before that (quorate_admission, from
     * which the Makefile takes the number). */
    RESERVE = MEMBER_RESERVE_MIB * MIB,
    /* The record of a sleeping sandbox, and as much of log as it adds to a
     * snapshot. The next measurement corrects this estimate. */
    SLEEPER_SIZE = 1024,
    SLEEPING_MIN = 2000,      /* evicting these would free too little */
    SMALL_CHANGES_MAX = 1024, /* each may take a page of 4 KiB */
    SMALL_EVERY_MS = 500,
    LARGE_EVERY_MS = 5000, /* the limit of a container can change */
    SHORT_MS = 60000,
};

static bool is_small(struct host_memory memory)
{
    return memory.limit != 0 && memory.limit < SMALL_BELOW;
}

/* Returns how many sleeping sandboxes fit into this member: those that it has,
 * more by its free memory above the reserve, or fewer by what the reserve
 * lacks. So nothing is evicted early while the reserve is free. 0: any number.
 */
static uint32_t count_fitting(const struct node *node)
{
    struct host_memory memory = node->memory->measured;
    uint64_t fitting = u64_minus(node->machine.registry.sleeping_count +
                                     memory.available / SLEEPER_SIZE,
                                 RESERVE / SLEEPER_SIZE);
    uint64_t least = settings_is_default(node->settings, "sleeping_max")
                         ? SLEEPING_MIN
                         : u64_max(node->settings->sleeping_max, 1);

    return is_small(memory) ? (uint32_t)u64_max(fitting, least) : 0;
}

/* A member that is down still counts, or it might not fit when it returns. */
static void follow_members(struct node *node)
{
    uint32_t least = node->settings->sleeping_max;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member->is_expected && member->sleepers_fitting != 0 &&
            member->sleepers_fitting < least) {
            least = member->sleepers_fitting;
        }
    }
    node->lowered.sleeping_max =
        settings_is_default(node->settings, "sleeping_max") ? least : 0;
}

static void measure(struct node *node)
{
    struct host_memory memory = host_memory_read(node->memory->root);

    node->memory->measured = memory;
    node->lowered.snapshot_log_size =
        is_small(memory) &&
                settings_is_default(node->settings, "snapshot_log_size")
            ? u64_max(memory.limit / LOG_SHARE / MIB, 1) * MIB
            : 0;
}

static void log_changes(struct node *node)
{
    struct memory *memory = node->memory;

    if (memory->logged_size != node->lowered.snapshot_log_size) {
        memory->logged_size = node->lowered.snapshot_log_size;
        log_line(LOG_INFO, "memory_limit",
                 "limit_mib=%llu snapshot_log_size=%llu",
                 (unsigned long long)(memory->measured.limit / MIB),
                 (unsigned long long)node_snapshot_log_size(node));
    }
}

static void note_shortage(struct node *node)
{
    struct memory *memory = node->memory;

    if (!memory_is_short(node)) {
        log_line(LOG_WARN, "memory_short",
                 "limit_mib=%llu available_mib=%llu sleeping_max=%u",
                 (unsigned long long)(memory->measured.limit / MIB),
                 (unsigned long long)(memory->measured.available / MIB),
                 (unsigned)node->self->sleepers_fitting);
    }
    memory->short_until_ms = node->now_ms + SHORT_MS;
#ifdef __GLIBC__
    (void)malloc_trim(0); /* else it keeps what evictions have freed */
#endif
}

/* The others refuse the message until this member is added. */
static void tell_members(struct node *node)
{
    uint8_t content[4];

    if (!node->self->is_expected) {
        return;
    }
    big_endian_put(content, node->self->sleepers_fitting, sizeof(content));
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->member != NULL) {
            links_send_binary(node, link, "memory",
                              bytes_of(content, sizeof(content)));
        }
    }
}

static void tick(struct node *node)
{
    uint32_t sleeping = node->machine.registry.sleeping_count;
    uint32_t before;
    uint32_t fitting;

    if (node->now_ms < node->memory->due_ms) {
        return;
    }
    measure(node);
    before = node->self->sleepers_fitting;
    fitting = count_fitting(node);
    node->self->sleepers_fitting = fitting;
    node->memory->due_ms =
        node->now_ms + (fitting != 0 ? SMALL_EVERY_MS : LARGE_EVERY_MS);
    log_changes(node);
    if (fitting != 0 &&
        (sleeping >= fitting || (before != 0 && sleeping >= before))) {
        note_shortage(node);
    }
    follow_members(node);
    tell_members(node);
}

/* Later releases may append fields. */
static int receive(struct node *node, struct link *link, struct bytes content,
                   struct blob *shared)
{
    struct fields fields = fields_of(content);
    uint32_t fitting = take_u32(&fields);

    (void)shared;
    if (fields.rv != 0) {
        return ERR_MALFORMED;
    }
    if (link->member != NULL) {
        link->member->sleepers_fitting = fitting;
        follow_members(node);
    }
    return 0;
}

/* It may have returned with other memory, which it tells. */
static void member_up(struct node *node, struct member *member)
{
    member->sleepers_fitting = 0;
    follow_members(node);
}

/* The log is opened with the result. */
static void open_memory(struct node *node)
{
    node->memory->root = "";
    measure(node);
#ifdef __GLIBC__
    if (is_small(node->memory->measured)) {
        /* Each thread would otherwise keep 16 MiB of freed memory. */
        (void)mallopt(M_TRIM_THRESHOLD, MIB);
    }
#endif
}

struct host_memory memory_measured(const struct node *node)
{
    return node->memory->measured;
}

size_t memory_changes_max(const struct node *node)
{
    return is_small(node->memory->measured) ? SMALL_CHANGES_MAX : 0;
}

bool memory_is_short(const struct node *node)
{
    return node->now_ms < node->memory->short_until_ms;
}

METRIC_READ(limit, node->memory->measured.limit)
METRIC_READ(log_size, node_snapshot_log_size(node))
METRIC_READ(sleeping_max, node_sleeping_max(node))

static const struct metric metrics[] = {
    {"quorate_memory_limit_bytes", METRIC_GAUGE, METRIC_BYTES,
     "The memory of this member's machine, or the limit of its container.",
     .read = read_limit, .status = "memory_limit_bytes"},
    {"quorate_snapshot_log_size_bytes", METRIC_GAUGE, METRIC_BYTES,
     "The snapshot_log_size that applies; lower with a small memory.",
     .read = read_log_size, .status = "snapshot_log_size"},
    {"quorate_sandboxes_sleeping_max", METRIC_GAUGE, METRIC_COUNT,
     "The sleeping_max that applies while this member leads; lower if a "
     "member has no memory for more.",
     .read = read_sleeping_max, .status = "sleeping_max"},
    {0},
};

static const struct member_message messages[] = {
    {.kind = "memory", .is_binary = true, .receive = receive},
    {.kind = NULL},
};

const struct part memory_part = {.name = "memory",
                                 .size = sizeof(struct memory),
                                 .place = offsetof(struct node, memory),
                                 .messages = messages,
                                 .metrics = metrics,
                                 .open = open_memory,
                                 .tick = tick,
                                 .member_up = member_up,
                                 .members_changed = follow_members};
