/* SPDX-License-Identifier: Apache-2.0
 * Missing on purpose: calls that make sockets, processes or threads, signal or
 * trace other processes, or change files. Landlock covers few of them. */
#include "keeper/filter.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <seccomp.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
/* The kernel reads only the low half of an int. */
#define INT_IS(index, value) \
    {(index), SCMP_CMP_MASKED_EQ, 0xffffffff, (uint32_t)(value)}
#define BITS_ARE(index, mask, value) \
    {(index), SCMP_CMP_MASKED_EQ, (mask), (value)}
#define IS_NULL(index) {(index), SCMP_CMP_EQ, 0, 0}

/* A name that this architecture lacks is skipped. */
/* clang-format off */
static const char *const always[] = {
    /* open descriptors */
    "read", "readv", "pread64", "preadv", "write", "writev", "lseek", "close",
    "close_range", "dup", "dup2", "dup3", "pipe", "pipe2", "getdents64",
    "fadvise64", "recvfrom", "recvmsg", "shutdown", "getsockname",
    "getpeername", "getsockopt",
    /* names of files */
    "fstat", "access", "faccessat", "faccessat2", "readlink", "readlinkat",
    "getcwd",
    /* memory */
    "brk", "munmap", "mremap", "mprotect", "madvise", "membarrier",
    /* waiting */
    "poll", "ppoll", "select", "pselect6", "epoll_create", "epoll_create1",
    "epoll_ctl", "epoll_wait", "epoll_pwait", "timerfd_create",
    "timerfd_settime", "futex", "nanosleep", "clock_nanosleep", "sched_yield",
    "wait4", "restart_syscall",
    /* the process itself */
    "rt_sigaction", "rt_sigprocmask", "rt_sigreturn", "sigaltstack",
    "arch_prctl", "set_tid_address", "set_robust_list", "rseq", "exit",
    "exit_group", "getpid", "getppid", "gettid", "getuid", "geteuid", "getgid",
    "getegid", "getrlimit", "getrusage", "times", "sched_getaffinity", "getcpu",
    /* the host */
    "clock_gettime", "clock_getres", "gettimeofday", "time", "getrandom",
    "uname", "sysinfo",
};
/* clang-format on */

static const char *const stats[] = {"stat", "lstat", "newfstatat", "statx"};

/* Both conditions must hold. */
static const struct conditional {
    const char *name;
    unsigned count;
    struct scmp_arg_cmp conditions[2];
} conditionals[] = {
    /* An address or MSG_FASTOPEN would connect a TCP socket again. */
    {"sendto", 2, {IS_NULL(4), BITS_ARE(3, MSG_FASTOPEN, 0)}},
    {"sendmsg", 1, {BITS_ARE(2, MSG_FASTOPEN, 0)}},
    /* Shared anonymous pages outlive their address space, and its limit. */
    {"mmap", 1, {BITS_ARE(3, MAP_SHARED, 0)}},
    {"mmap", 1, {BITS_ARE(3, MAP_ANONYMOUS, 0)}},
    {"prlimit64", 2, {INT_IS(0, 0), IS_NULL(2)}},
    /* F_SETOWN would send signals, and locks would block other processes. */
    {"fcntl", 1, {INT_IS(1, F_GETFD)}},
    {"fcntl", 1, {INT_IS(1, F_SETFD)}},
    {"fcntl", 1, {INT_IS(1, F_GETFL)}},
    {"fcntl", 1, {INT_IS(1, F_SETFL)}},
    {"fcntl", 1, {INT_IS(1, F_DUPFD)}},
    {"fcntl", 1, {INT_IS(1, F_DUPFD_CLOEXEC)}},
    {"ioctl", 1, {INT_IS(1, FIONBIO)}},
    {"ioctl", 1, {INT_IS(1, FIONREAD)}},
    {"ioctl", 1, {INT_IS(1, TCGETS)}},
    /* TCGETS2, for isatty() of glibc 2.42; no header of libc defines it. */
    {"ioctl", 1, {INT_IS(1, 0x802c542aU)}},
    {"ioctl", 1, {INT_IS(1, TIOCGWINSZ)}},
    {"prctl", 1, {INT_IS(0, PR_SET_NAME)}},
    {"prctl", 1, {INT_IS(0, PR_GET_NAME)}},
    {"setsockopt", 2, {INT_IS(1, SOL_SOCKET), INT_IS(2, SO_KEEPALIVE)}},
    {"setsockopt", 2, {INT_IS(1, SOL_SOCKET), INT_IS(2, SO_LINGER)}},
    {"setsockopt", 2, {INT_IS(1, SOL_SOCKET), INT_IS(2, SO_PRIORITY)}},
    {"setsockopt", 2, {INT_IS(1, SOL_SOCKET), INT_IS(2, SO_RCVBUF)}},
    {"setsockopt", 2, {INT_IS(1, SOL_SOCKET), INT_IS(2, SO_SNDBUF)}},
    {"setsockopt", 2, {INT_IS(1, SOL_SOCKET), INT_IS(2, SO_REUSEADDR)}},
    {"setsockopt", 2, {INT_IS(1, IPPROTO_IP), INT_IS(2, IP_TOS)}},
    {"setsockopt", 2, {INT_IS(1, IPPROTO_TCP), INT_IS(2, TCP_NODELAY)}},
    {"setsockopt", 2, {INT_IS(1, IPPROTO_TCP), INT_IS(2, TCP_CORK)}},
    {"setsockopt", 2, {INT_IS(1, IPPROTO_TCP), INT_IS(2, TCP_KEEPIDLE)}},
    {"setsockopt", 2, {INT_IS(1, IPPROTO_TCP), INT_IS(2, TCP_KEEPINTVL)}},
    {"setsockopt", 2, {INT_IS(1, IPPROTO_TCP), INT_IS(2, TCP_KEEPCNT)}},
};

static int add(scmp_filter_ctx filter, uint32_t action,
               const struct conditional *rule)
{
    int number = seccomp_syscall_resolve_name(rule->name);

    return number < 0 ? 0
                      : seccomp_rule_add_array(filter, action, number,
                                               rule->count, rule->conditions);
}

static int allow_all(scmp_filter_ctx filter, const char *const *names,
                     size_t count)
{
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < count; i++) {
        rv = add(filter, SCMP_ACT_ALLOW,
                 &(struct conditional){.name = names[i]});
    }
    return rv;
}

static int add_rules(scmp_filter_ctx filter, bool hides_paths)
{
    const struct conditional own_threads = {"tgkill", 1, {INT_IS(0, getpid())}};
    const struct conditional of_descriptor = {
        "newfstatat", 1, {BITS_ARE(3, AT_EMPTY_PATH, AT_EMPTY_PATH)}};
    /* Its arguments are in memory. The C library then uses clone(). */
    const struct conditional clone3 = {.name = "clone3"};
    int rv = allow_all(filter, always, COUNT(always));

    for (size_t i = 0; rv == 0 && i < COUNT(conditionals); i++) {
        rv = add(filter, SCMP_ACT_ALLOW, &conditionals[i]);
    }
    rv = rv == 0 ? add(filter, SCMP_ACT_ALLOW, &own_threads) : rv;
    rv = rv == 0 ? add(filter, SCMP_ACT_ERRNO(ENOSYS), &clone3) : rv;
    if (rv != 0) {
        return rv;
    }
    return hides_paths ? add(filter, SCMP_ACT_ALLOW, &of_descriptor)
                       : allow_all(filter, stats, COUNT(stats));
}

/* seccomp_load() makes no listener if only the default action notifies. The
 * longest program fits into a pipe. */
static int load(scmp_filter_ctx filter)
{
    static struct sock_filter code[BPF_MAXINSNS];
    struct sock_fprog program = {.filter = code};
    ssize_t size = -1;
    int ends[2];

    if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0) {
        return -1;
    }
    if (seccomp_export_bpf(filter, ends[1]) == 0) {
        size = read(ends[0], code, sizeof(code));
    }
    close(ends[0]);
    close(ends[1]);
    if (size <= 0) {
        return -1;
    }
    program.len = (unsigned short)((size_t)size / sizeof(code[0]));
    return (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                        SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
}

int filter_enter(bool hides_paths)
{
    /* Not released: exec or exit follows. */
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_NOTIFY);
    int rv = filter == NULL ? -ENOSYS : add_rules(filter, hides_paths);

    if (rv != 0) {
        errno = -rv;
        return -1;
    }
    return load(filter);
}
