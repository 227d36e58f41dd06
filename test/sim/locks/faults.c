/* SPDX-License-Identifier: Apache-2.0
 * The faults. Each seed draws how frequent they are, and which kinds occur.
 * Most of them hit the leader, which alone has the deadlines. */
#include "io/loop.h"
#include "node/consensus/consensus.h"
#include "sim/locks/world.h"

#include <string.h>

typedef void fault_fn(struct host *member, uint32_t ms);

static uint32_t interval_ms;
static uint32_t kinds; /* a bit for each */

static void stall(const struct host *from, const struct host *to, uint32_t ms)
{
    world.stalled_until_ms[from - world.hosts][to - world.hosts] =
        world.now_ms + ms;
}

static void crash(struct host *member, uint32_t ms)
{
    member_crash(member, ms);
}

static void freeze(struct host *member, uint32_t ms)
{
    member->frozen_until_ms = world.now_ms + ms;
}

/* The member has read its clock for a turn, but not yet its input. */
static void freeze_in_a_turn(struct host *member, uint32_t ms)
{
    (void)loop_now_ms(member->node->loop);
    freeze(member, ms);
}

/* Its callers still reach it. */
static void isolate(struct host *member, uint32_t ms)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        stall(member, &world.hosts[i], ms);
        stall(&world.hosts[i], member, ms);
    }
}

static void deafen(struct host *member, uint32_t ms)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        stall(&world.hosts[i], member, ms);
    }
}

static void stall_input(struct host *member, uint32_t ms)
{
    stall(&world.hosts[draw(HOSTS)], member, ms);
}

static void stall_output(struct host *member, uint32_t ms)
{
    stall(member, &world.hosts[draw(HOSTS)], ms);
}

static void break_a_link(struct host *member, uint32_t ms)
{
    (void)ms;
    net_break(member, &world.hosts[draw(chance(70) ? MEMBERS : HOSTS)]);
}

static void slow_disks(struct host *member, uint32_t ms)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        if (&world.hosts[i] == member || chance(70)) {
            world.hosts[i].slow_until_ms = world.now_ms + ms;
            world.hosts[i].slow_ms = draw_between(20, 300);
        }
    }
}

static void hand_over(struct host *member, uint32_t ms)
{
    (void)ms;
    if (consensus_is_leader(member->node)) {
        consensus_step_down(member->node);
        loop_wake(member->node->loop);
    }
}

static void freeze_a_caller(struct host *member, uint32_t ms)
{
    (void)member;
    freeze(&world.hosts[MEMBERS + draw(CALLERS - 1)], ms);
}

static const struct {
    const char *name;
    fault_fn *begin;
} faults[] = {
    {"crash", crash},
    {"freeze", freeze},
    {"freeze in a turn", freeze_in_a_turn},
    {"isolate", isolate},
    {"deafen", deafen},
    {"stall input", stall_input},
    {"stall output", stall_output},
    {"break a link", break_a_link},
    {"slow disks", slow_disks},
    {"hand over", hand_over},
    {"freeze a caller", freeze_a_caller},
};

enum { FAULT_KINDS = sizeof(faults) / sizeof(faults[0]) };

void faults_begin(void)
{
    interval_ms = 200U << draw(4);
    kinds = chance(30) ? UINT32_MAX : draw(1U << FAULT_KINDS);
}

void faults_step(void)
{
    struct host *member;
    uint32_t kind;
    uint32_t ms;

    if (draw(interval_ms) != 0) {
        return;
    }
    member = chance(60) ? members_leader() : &world.hosts[draw(MEMBERS)];
    kind = draw(FAULT_KINDS);
    ms = draw_between(20, chance(70) ? 1000 : 3000);
    if (member != NULL && member->node != NULL && (kinds >> kind & 1) != 0 &&
        world.now_ms >= member->frozen_until_ms) {
        trace("fault: %s, %s, %u ms", faults[kind].name, member->name, ms);
        world.current = member;
        faults[kind].begin(member, ms);
    }
}

void faults_repair(void)
{
    trace("all faults end");
    memset(world.stalled_until_ms, 0, sizeof(world.stalled_until_ms));
    for (size_t i = 0; i < HOSTS; i++) {
        world.hosts[i].frozen_until_ms = 0;
        world.hosts[i].down_until_ms = 0;
        world.hosts[i].slow_until_ms = 0;
    }
}
