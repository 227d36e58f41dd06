/* SPDX-License-Identifier: Apache-2.0
 * quorate-keeper: confines the virtual machine of one isolated sandbox, and
 * kills it when the worker goes away or its lease ends. It is a port program of
 * the worker; keeper/README.md has the protocol. */
#include "keeper/confine.h"
#include "keeper/denials.h"
#include "keeper/launch.h"
#include "keeper/plan.h"
#include "keeper/report.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/ioctl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

/* Since Linux 6.6: the machine and the keeper take turns on one CPU. */
#define NOTIFICATIONS_SET_FLAGS _IOW('!', 4, uint64_t)

enum {
    EXIT_USAGE = 64,
    TICK_MS = 100, /* reports are sent at most this often */
    /* The keeper works for the machine outside of its limits, so that work is
     * rationed. An allowed call costs 1. Without credit the machine waits. */
    CREDIT_MAX = 30000,
    CREDIT_A_MS = 2,
    DENIAL_COST = 10,
    OUTPUT_BYTES_A_CREDIT = 256,
    /* A command: length:32, type:8, value:64. */
    COMMAND_SIZE = 13,
    CLOCKS_APART_MS = 1000,
};

enum { INPUT, DEADLINE, SETUP, LISTENER, OUTPUT, EXIT, WAIT_COUNT };

struct keeper {
    struct plan plan;
    struct launch launch;
    struct denials denials;
    int descriptors[WAIT_COUNT]; /* -1: not open */
    int64_t clock_offset_ms;     /* from the worker's clock to CLOCK_BOOTTIME */
    int64_t credit;
    int64_t credit_ms; /* when it was last raised */
    int64_t tick_ms;   /* no reports before this time */
    uint8_t command[COMMAND_SIZE];
    size_t command_size;
    char output[REPORT_SIZE_MAX]; /* for the next tick */
    size_t output_size;
    bool has_work;          /* for the next tick */
    bool must_lower;        /* the priority of the session */
    bool is_out_of_memory;  /* so the runtime has said */
    size_t matched;         /* bytes of that message */
    const char *end_reason; /* NULL: it keeps running */
};

static int64_t now_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* The worker reads /proc/uptime, which begins with the container under lxcfs.
 */
static int64_t clock_offset_ms(void)
{
    int file = open("/proc/uptime", O_RDONLY | O_CLOEXEC);
    int64_t before_ms = now_ms();
    char text[64] = {0};
    ssize_t size = file < 0 ? 0 : read(file, text, sizeof(text) - 1);
    int64_t offset_ms = before_ms - (int64_t)(strtod(text, NULL) * 1000);

    if (file >= 0) {
        close(file);
    }
    return size > 0 && offset_ms > CLOCKS_APART_MS ? offset_ms : 0;
}

/* --- The worker ----------------------------------------------------------- */

static void set_deadline(struct keeper *keeper, uint64_t clock_ms)
{
    struct itimerspec time = {0};

    if (clock_ms < INT64_MAX / 2) {
        int64_t ms = (int64_t)clock_ms + keeper->clock_offset_ms;

        /* Zero would disarm the timer. */
        time.it_value = (struct timespec){ms / 1000, ms % 1000 * 1000000 + 1};
    }
    /* libfaketime's wrapper would shift this time as if it were a date. */
    if (syscall(SYS_timerfd_settime, keeper->descriptors[DEADLINE],
                TFD_TIMER_ABSTIME, &time, NULL) != 0) {
        keeper->end_reason = "deadline";
    }
}

static void seal(struct keeper *keeper)
{
    pid_t machine = keeper->denials.machine;
    uint8_t body[6] = {(uint8_t)keeper->launch.landlock_abi,
                       (uint8_t)keeper->launch.groups.limits};

    keeper->denials.phase = PHASE_PROVING;
    big_endian_put(body + 2, (uint32_t)machine, 4);
    if (!report(REPORT_SEALED, body, sizeof(body))) {
        keeper->end_reason = "failed";
    }
}

/* The boot runs at the normal priority, so that a failover doesn't wait for
 * idle time. */
static void end_proof(struct keeper *keeper)
{
    uint8_t body[8];

    keeper->denials.phase = PHASE_RUNNING;
    keeper->must_lower = keeper->plan.is_low_priority;
    keeper->has_work = true;
    big_endian_put(body, keeper->denials.totals[VIOLATION_READ], 4);
    big_endian_put(body + 4, keeper->denials.totals[VIOLATION_SOCKET], 4);
    if ((keeper->must_lower && !launch_lower_threads(keeper->denials.machine) &&
         !report_failure("lower the priority", "")) ||
        !report(REPORT_PROOF, body, sizeof(body))) {
        keeper->end_reason = "failed";
    }
}

static void obey(struct keeper *keeper)
{
    uint8_t type = keeper->command[4];
    enum phase phase = keeper->denials.phase;
    uint64_t value = big_endian_get(keeper->command + 5, COMMAND_SIZE - 5);

    if (type == 'D') {
        set_deadline(keeper, value);
    } else if (type == 'S' && phase == PHASE_BOOTING) {
        seal(keeper);
    } else if (type == 'P' && phase == PHASE_PROVING) {
        end_proof(keeper);
    } else {
        keeper->end_reason = "stopped";
    }
}

/* Reads all that is there, so that a renewal counts before the deadline. */
static void read_commands(struct keeper *keeper)
{
    ssize_t size;

    do {
        size_t filled = keeper->command_size % COMMAND_SIZE;

        size =
            read(STDIN_FILENO, keeper->command + filled, COMMAND_SIZE - filled);
        keeper->command_size = filled + (size > 0 ? (size_t)size : 0);
        if (keeper->command_size == COMMAND_SIZE) {
            obey(keeper);
        }
    } while (size > 0);
    if (size == 0 || errno != EAGAIN) {
        keeper->end_reason = "stopped";
    }
}

/* --- The machine ---------------------------------------------------------- */

static void stop_watching(struct keeper *keeper, int index)
{
    close(keeper->descriptors[index]);
    keeper->descriptors[index] = -1;
}

static void read_setup(struct keeper *keeper)
{
    int listener = launch_receive(&keeper->launch);

    if (listener < 0) {
        stop_watching(keeper, SETUP);
        return;
    }
    syscall(SYS_ioctl, listener, NOTIFICATIONS_SET_FLAGS, 1UL);
    keeper->descriptors[LISTENER] = listener;
}

/* The runtime writes this message byte by byte, so any read may split it. */
static void find_no_memory(struct keeper *keeper, const char *bytes,
                           size_t size)
{
    static const char words[] = "bytes of memory (of type"; /* one 'b' */

    for (size_t i = 0; i < size && !keeper->is_out_of_memory; i++) {
        if (bytes[i] == words[keeper->matched]) {
            keeper->matched++;
        } else {
            keeper->matched = bytes[i] == words[0] ? 1 : 0;
        }
        keeper->is_out_of_memory = words[keeper->matched] == '\0';
    }
}

/* Keeps the beginning of what comes within a tick, and counts the rest. */
static void read_output(struct keeper *keeper)
{
    static char bytes[65536];
    ssize_t got = read(keeper->descriptors[OUTPUT], bytes, sizeof(bytes));
    size_t size = got > 0 ? (size_t)got : 0;
    size_t room = sizeof(keeper->output) - keeper->output_size;
    size_t kept = size < room ? size : room;

    if (got == 0) {
        stop_watching(keeper, OUTPUT);
    }
    find_no_memory(keeper, bytes, size);
    memcpy(keeper->output + keeper->output_size, bytes, kept);
    keeper->output_size += kept;
    if (size > room) {
        denials_count(&keeper->denials, VIOLATION_OUTPUT, "bytes dropped",
                      (uint32_t)(size - room));
    }
    keeper->credit -= 1 + (int64_t)(size / OUTPUT_BYTES_A_CREDIT);
    keeper->has_work = true;
}

static void answer(struct keeper *keeper, short events)
{
    if ((events & POLLIN) == 0) {
        stop_watching(keeper, LISTENER); /* no process has the filter */
    } else if (denials_answer(&keeper->denials,
                              keeper->descriptors[LISTENER])) {
        keeper->credit -= DENIAL_COST;
        keeper->has_work = true;
    } else {
        keeper->credit -= 1;
    }
}

static void tick(struct keeper *keeper)
{
    bool has_denials = denials_flush(&keeper->denials);

    if (keeper->output_size > 0 &&
        report(REPORT_OUTPUT, keeper->output, keeper->output_size)) {
        keeper->output_size = 0;
    }
    if (keeper->must_lower) {
        keeper->must_lower = !launch_lower_session(keeper->denials.machine);
    }
    keeper->has_work =
        has_denials || keeper->output_size > 0 || keeper->must_lower;
    keeper->tick_ms = now_ms() + TICK_MS;
}

/* Returns for how long poll() may wait. */
static int prepare(struct keeper *keeper, struct pollfd waits[WAIT_COUNT])
{
    int64_t now = now_ms();

    keeper->credit += (now - keeper->credit_ms) * CREDIT_A_MS;
    keeper->credit = keeper->credit < CREDIT_MAX ? keeper->credit : CREDIT_MAX;
    keeper->credit_ms = now;
    if (keeper->has_work && now >= keeper->tick_ms) {
        tick(keeper);
    }
    for (int i = 0; i < WAIT_COUNT; i++) {
        bool is_paused = keeper->credit <= 0 && (i == LISTENER || i == OUTPUT);

        waits[i] = (struct pollfd){
            .fd = is_paused ? -1 : keeper->descriptors[i], .events = POLLIN};
    }
    if (keeper->has_work) {
        return (int)(keeper->tick_ms - now);
    }
    return keeper->credit <= 0 ? TICK_MS : -1;
}

static void turn(struct keeper *keeper)
{
    struct pollfd waits[WAIT_COUNT];
    uint64_t expirations;

    if (poll(waits, WAIT_COUNT, prepare(keeper, waits)) <= 0) {
        return;
    }
    if (waits[INPUT].revents != 0) {
        read_commands(keeper);
    }
    if (waits[DEADLINE].revents != 0 &&
        read(keeper->descriptors[DEADLINE], &expirations, sizeof(expirations)) >
            0) {
        keeper->end_reason = "deadline";
    }
    if (keeper->end_reason != NULL) {
        return;
    }
    if (waits[SETUP].revents != 0) {
        read_setup(keeper);
    } else if (waits[EXIT].revents != 0) {
        keeper->end_reason = "exit";
    }
    if (waits[LISTENER].revents != 0) {
        answer(keeper, waits[LISTENER].revents);
    }
    if (waits[OUTPUT].revents != 0) {
        read_output(keeper);
    }
}

static void finish(struct keeper *keeper)
{
    int status = launch_end(&keeper->launch);
    char text[64];

    if (keeper->descriptors[OUTPUT] >= 0) {
        read_output(keeper);
    }
    keeper->must_lower = false;
    tick(keeper);
    if (strcmp(keeper->end_reason, "exit") != 0) {
        snprintf(text, sizeof(text), "%s", keeper->end_reason);
    } else if (keeper->is_out_of_memory) {
        snprintf(text, sizeof(text), "memory");
    } else {
        snprintf(text, sizeof(text), "exit %d", status);
    }
    (void)report(REPORT_END, text, strlen(text)); /* or the port closes */
}

static int keep(struct keeper *keeper)
{
    /* A service manager sends SIGTERM to all processes, but the worker has to
     * hand its sandboxes over first. The machine inherits this. */
    static const int ignored[] = {SIGTERM, SIGINT, SIGHUP, SIGPIPE};
    int deadline = timerfd_create(CLOCK_BOOTTIME, TFD_NONBLOCK | TFD_CLOEXEC);

    for (size_t i = 0; i < sizeof(ignored) / sizeof(ignored[0]); i++) {
        signal(ignored[i], SIG_IGN);
    }
    signal(SIGCHLD, SIG_DFL);
    if (deadline < 0 || fcntl(STDIN_FILENO, F_SETFL, O_NONBLOCK) != 0 ||
        fcntl(STDOUT_FILENO, F_SETFL, O_NONBLOCK) != 0) {
        report_failure("timerfd", "");
        return EXIT_FAILURE;
    }
    if (!launch_begin(&keeper->launch, &keeper->plan)) {
        launch_end(&keeper->launch);
        return EXIT_FAILURE;
    }
    keeper->descriptors[INPUT] = STDIN_FILENO;
    keeper->descriptors[DEADLINE] = deadline;
    keeper->descriptors[SETUP] = keeper->launch.setup;
    keeper->descriptors[LISTENER] = -1;
    keeper->descriptors[OUTPUT] = keeper->launch.output;
    keeper->descriptors[EXIT] = keeper->launch.exits;
    keeper->denials.plan = &keeper->plan;
    keeper->clock_offset_ms = clock_offset_ms();
    keeper->credit = CREDIT_MAX;
    keeper->credit_ms = now_ms();
    while (keeper->end_reason == NULL) {
        turn(keeper);
    }
    finish(keeper);
    return EXIT_SUCCESS;
}

int main(int argc, char **argv)
{
    static struct keeper keeper;
    bool is_inside = argc > 1 && strcmp(argv[1], CONFINE_ARGUMENT) == 0;
    const char *wrong;

    if (argc < 2 || strcmp(argv[1], "--help") == 0) {
        puts("quorate-keeper confines an isolated sandbox. Workers of Quorate "
             "start it.");
        return argc < 2 ? EXIT_USAGE : EXIT_SUCCESS;
    }
    wrong = plan_read(&keeper.plan, argv + 1 + is_inside);
    if (wrong != NULL) {
        errno = EINVAL;
        report_failure("keeper argument", wrong);
        return EXIT_USAGE;
    }
    if (is_inside) {
        confine_run(&keeper.plan);
    }
    return keep(&keeper);
}
