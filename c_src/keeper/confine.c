/* SPDX-License-Identifier: Apache-2.0 */
#include "keeper/confine.h"

#include "keeper/filter.h"
#include "keeper/landlock.h"
#include "keeper/report.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    CALL_CLOSE_RANGE = 436,
    EXIT_SETUP = 125,
    /* Also limits the kernel's memory for pipes. */
    OPEN_FILES_MAX = 256,
    WORDS_MAX = 3 * PLAN_MOUNTS_MAX + 2 * PLAN_ENVIRONMENT_MAX + 256,
};

static void must(bool is_done, const char *step)
{
    char text[256];

    if (!is_done) {
        snprintf(text, sizeof(text), "%s: %s", step, strerror(errno));
        send(DESCRIPTOR_SETUP, text, strlen(text), MSG_NOSIGNAL);
        _exit(EXIT_SETUP);
    }
}

/* Gives the descriptors their numbers, and closes all others. */
static void arrange(const int descriptors[DESCRIPTOR_COUNT])
{
    int copies[DESCRIPTOR_COUNT];

    for (int i = 0; i < DESCRIPTOR_COUNT; i++) {
        copies[i] = fcntl(descriptors[i], F_DUPFD, DESCRIPTOR_COUNT);
    }
    for (int i = 0; i < DESCRIPTOR_COUNT; i++) {
        if (copies[i] < 0 || dup2(copies[i], i) < 0) {
            _exit(EXIT_SETUP);
        }
    }
    must(syscall(CALL_CLOSE_RANGE, DESCRIPTOR_COUNT, ~0U, 0) == 0,
         "close_range");
}

struct words {
    const char *all[WORDS_MAX + 1];
    size_t count;
};

static void add(struct words *words, const char *word)
{
    errno = E2BIG;
    must(words->count < WORDS_MAX, "bubblewrap");
    words->all[words->count++] = word;
}

static void add_mount(struct words *words, const char *how, const char *path)
{
    add(words, how);
    add(words, path);
    add(words, path);
}

static bool is_needed_inside(const char *option)
{
    return strcmp(option, "--env") == 0 || strcmp(option, "--memory") == 0 ||
           strcmp(option, "--worker") == 0 ||
           strcmp(option, "--bubblewrap") == 0;
}

/* Without --new-session: this process has its own session already, and the
 * keeper kills its process group. */
static _Noreturn void run_in_bubblewrap(const struct plan *plan)
{
    static struct words words;
    static char self[PATH_MAX];
    char *no_environment[] = {NULL};
    char **argument = plan->arguments;

    must(readlink("/proc/self/exe", self, sizeof(self) - 1) > 0,
         "/proc/self/exe");
    add(&words, plan->bubblewrap);
    add(&words, "--unshare-all");
    add(&words, "--die-with-parent");
    for (size_t i = 0; i < plan->mount_count; i++) {
        add_mount(&words, "--ro-bind-try", plan->mounts[i]);
    }
    add_mount(&words, "--ro-bind", self);
    add_mount(&words, "--dev-bind", "/dev/null");
    add_mount(&words, "--dev-bind", "/dev/urandom");
    add(&words, self);
    add(&words, CONFINE_ARGUMENT);
    for (; argument + 1 != plan->command; argument += 2) {
        if (is_needed_inside(argument[0])) {
            add(&words, argument[0]);
            add(&words, argument[1]);
        }
    }
    for (; *argument != NULL; argument++) {
        add(&words, *argument);
    }
    execve(plan->bubblewrap, (char **)(void *)words.all, no_environment);
    must(false, "exec of bubblewrap");
    _exit(EXIT_SETUP);
}

void confine_begin(const struct plan *plan, const struct cgroups *groups,
                   const int descriptors[DESCRIPTOR_COUNT], pid_t keeper)
{
    arrange(descriptors);
    must(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == keeper,
         "death signal");
    must(setsid() >= 0, "setsid");
    must(cgroups_enter(groups), "enter the cgroup");
    /* A host without memory then kills the machine before its worker. */
    (void)write_setting("/proc/self", "oom_score_adj", "1000");
    if (plan->bubblewrap != NULL) {
        run_in_bubblewrap(plan);
    }
    confine_run(plan);
}

/* A lower limit stays. The type of `resource` is signed in musl, and unsigned
 * in glibc. */
static bool limit(uint8_t resource, uint64_t value)
{
    struct rlimit present;

    if (getrlimit(resource, &present) != 0) {
        return false;
    }
    present.rlim_max = value < present.rlim_max ? value : present.rlim_max;
    present.rlim_cur = present.rlim_max;
    return setrlimit(resource, &present) == 0;
}

/* With no_new_privs, exec gives none back, not even to root. */
static bool drop_capabilities(void)
{
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {{0}};

    return syscall(SYS_capset, &header, none) == 0;
}

static bool pass_listener(int listener)
{
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(int))];
    } control = {.bytes = {0}};
    char nothing = '\0';
    struct iovec part = {.iov_base = &nothing, .iov_len = 1};
    const struct msghdr message = {.msg_iov = &part,
                                   .msg_iovlen = 1,
                                   .msg_control = &control,
                                   .msg_controllen = sizeof(control)};

    control.header.cmsg_level = SOL_SOCKET;
    control.header.cmsg_type = SCM_RIGHTS;
    control.header.cmsg_len = CMSG_LEN(sizeof(int));
    memcpy(control.bytes + CMSG_LEN(0), &listener, sizeof(int));
    return sendmsg(DESCRIPTOR_SETUP, &message, MSG_NOSIGNAL) == 1;
}

void confine_run(const struct plan *plan)
{
    int listener;

    must(chdir("/") == 0, "chdir");
    /* With 1, unlike 0, the kernel also pipes no core dump to a program. */
    must(limit(RLIMIT_AS, plan->memory_mib << 20) && limit(RLIMIT_CORE, 1) &&
             limit(RLIMIT_MEMLOCK, 0),
         "resource limits");
    must(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0, "no_new_privs");
    must(drop_capabilities(), "drop capabilities");
    must(landlock_enter(DESCRIPTOR_RULESET), "Landlock");
    must(syscall(CALL_CLOSE_RANGE, DESCRIPTOR_RULESET, ~0U, 0) == 0 &&
             fcntl(DESCRIPTOR_SETUP, F_SETFD, FD_CLOEXEC) == 0,
         "close_range");
    listener = filter_enter(plan->bubblewrap != NULL);
    must(listener >= 0, "seccomp with a listener");
    must(pass_listener(listener) && close(listener) == 0, "pass the listener");
    /* Not earlier: this limit is also compared with the descriptors that all
     * processes of the user have in flight, which other sandboxes can raise. */
    must(limit(RLIMIT_NOFILE, OPEN_FILES_MAX), "limit of descriptors");
    execve(plan->command[0], plan->command, plan->environment);
    must(false, "exec of the runtime");
    _exit(EXIT_SETUP);
}
