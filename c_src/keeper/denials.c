/* SPDX-License-Identifier: Apache-2.0 */
#include "keeper/denials.h"

#include "keeper/report.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <seccomp.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { PAGE_SIZE_MIN = 4096, NAME_SIZE = 48, NO_PATH = -1 };

enum treatment {
    OPEN,    /* its flags follow the path */
    STAT,    /* notified only under bubblewrap */
    CHANGE,  /* of a file */
    PROCESS, /* allowed during the boot */
    SESSION, /* succeeds without an effect */
    BOOT,    /* allowed during the boot */
    SOCKET,
    NETWORK,
    OTHER,
};

/* A path at index 1 is relative to the descriptor before it.
 *
 * memfd_create is denied during the boot too. The JIT then uses private memory,
 * which the limit of the address space covers. If its first block were a file,
 * it would need another file for each further block. */
/* clang-format off */
static const struct call {
    const char *name;
    enum treatment treatment;
    int path; /* the index of that argument */
} calls[] = {
    {"openat", OPEN, 1}, {"open", OPEN, 0},
    {"newfstatat", STAT, 1}, {"statx", STAT, 1},
    {"stat", STAT, 0}, {"lstat", STAT, 0},
    {"creat", CHANGE, 0}, {"truncate", CHANGE, 0},
    {"chmod", CHANGE, 0}, {"fchmodat", CHANGE, 1},
    {"chown", CHANGE, 0}, {"lchown", CHANGE, 0}, {"fchownat", CHANGE, 1},
    {"utime", CHANGE, 0}, {"utimes", CHANGE, 0}, {"utimensat", CHANGE, 1},
    {"mkdir", CHANGE, 0}, {"mkdirat", CHANGE, 1}, {"rmdir", CHANGE, 0},
    {"unlink", CHANGE, 0}, {"unlinkat", CHANGE, 1},
    {"rename", CHANGE, 0}, {"renameat", CHANGE, 1}, {"renameat2", CHANGE, 1},
    {"link", CHANGE, 0}, {"linkat", CHANGE, 1},
    {"symlink", CHANGE, 0}, {"symlinkat", CHANGE, 0},
    {"execve", PROCESS, 0}, {"clone", PROCESS, NO_PATH},
    {"fork", PROCESS, NO_PATH}, {"vfork", PROCESS, NO_PATH},
    {"setsid", SESSION, NO_PATH},
    {"socketpair", BOOT, NO_PATH}, {"prlimit64", BOOT, NO_PATH},
    {"socket", SOCKET, NO_PATH},
    {"connect", NETWORK, NO_PATH}, {"bind", NETWORK, NO_PATH},
    {"listen", NETWORK, NO_PATH}, {"sendto", NETWORK, NO_PATH},
    {"sendmsg", NETWORK, NO_PATH}, {"setsockopt", NETWORK, NO_PATH},
};
/* clang-format on */

static const char *const kinds[VIOLATION_COUNT] = {
    [VIOLATION_READ] = "read",       [VIOLATION_WRITE] = "write",
    [VIOLATION_EXEC] = "exec",       [VIOLATION_SOCKET] = "socket",
    [VIOLATION_SYSCALL] = "syscall", [VIOLATION_OUTPUT] = "output"};

/* A notification, and what is to become of it. */
struct question {
    struct seccomp_notif notification;
    struct call call;
    char name[NAME_SIZE];
    char path[PATH_MAX]; /* empty: it has none, or can't be read */
};

/* --- Counting ------------------------------------------------------------- */

static void add_to(uint32_t *sum, uint32_t count)
{
    if (ckd_add(sum, *sum, count)) {
        *sum = UINT32_MAX;
    }
}

void denials_count(struct denials *denials, enum violation kind,
                   const char *object, uint32_t count)
{
    struct denial *row = denials->rows;

    if (denials->phase == PHASE_BOOTING) {
        return;
    }
    add_to(&denials->totals[kind], count);
    if (denials->phase == PHASE_PROVING) {
        return;
    }
    for (; row < denials->rows + denials->row_count; row++) {
        if (row->kind == kind &&
            strncmp(row->object, object, DENIALS_OBJECT_SIZE - 1) == 0) {
            add_to(&row->count, count);
            return;
        }
    }
    if (denials->row_count == DENIALS_ROWS_MAX) {
        add_to(&denials->further[kind], count);
        return;
    }
    denials->row_count++;
    *row = (struct denial){.kind = kind, .count = count};
    memcpy(row->object, object, strnlen(object, DENIALS_OBJECT_SIZE - 1));
}

static bool report_violation(enum violation kind, const char *object,
                             uint32_t count)
{
    uint8_t body[4 + NAME_SIZE + DENIALS_OBJECT_SIZE];
    int size = snprintf((char *)body + 4, sizeof(body) - 4, "%s%c%s",
                        kinds[kind], '\0', object);

    big_endian_put(body, count, 4);
    return report(REPORT_VIOLATION, body, 4 + (size_t)size);
}

/* What doesn't fit into the pipe stays for the next time. */
bool denials_flush(struct denials *denials)
{
    bool has_any = denials->row_count > 0;

    while (denials->row_count > 0) {
        const struct denial *row = &denials->rows[denials->row_count - 1];

        if (!report_violation(row->kind, row->object, row->count)) {
            return true;
        }
        denials->row_count--;
    }
    for (enum violation kind = 0; kind < VIOLATION_COUNT; kind++) {
        has_any = has_any || denials->further[kind] > 0;
        if (denials->further[kind] > 0 &&
            report_violation(kind, "(others)", denials->further[kind])) {
            denials->further[kind] = 0;
        }
    }
    return has_any;
}

/* --- Reading a call ------------------------------------------------------- */

static void identify(struct question *question)
{
    int number = question->notification.data.nr;
    char *name = seccomp_syscall_resolve_num_arch(SCMP_ARCH_NATIVE, number);

    question->call = (struct call){.treatment = OTHER, .path = NO_PATH};
    if (name == NULL) {
        snprintf(question->name, NAME_SIZE, "%d", number);
        return;
    }
    snprintf(question->name, NAME_SIZE, "%s", name);
    free(name); /* allowed: libseccomp has allocated it */
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        if (strcmp(calls[i].name, question->name) == 0) {
            question->call = calls[i];
        }
    }
}

/* In two parts, since the page after the path may be missing. */
static void read_path(struct question *question)
{
    uintptr_t address =
        (uintptr_t)question->notification.data.args[question->call.path];
    size_t first = PAGE_SIZE_MIN - address % PAGE_SIZE_MIN;
    const struct iovec local = {question->path, PATH_MAX - 1};
    const struct iovec remote[2] = {{(void *)address, first},
                                    {(void *)(address + first), PATH_MAX}};
    ssize_t size = process_vm_readv((pid_t)question->notification.pid, &local,
                                    1, remote, 2, 0);

    question->path[size > 0 ? size : 0] = '\0';
}

/* Returns where the host has the path. The machine's directory is "/". */
static bool resolve(const struct question *question, char real[PATH_MAX])
{
    int directory = (int)question->notification.data.args[0];
    char whole[PATH_MAX + NAME_SIZE];

    if (question->path[0] == '/' || question->call.path == 0 ||
        directory == AT_FDCWD) {
        snprintf(whole, sizeof(whole), "/%s", question->path);
    } else {
        snprintf(whole, sizeof(whole), "/proc/%u/fd/%d/%s",
                 question->notification.pid, directory, question->path);
    }
    return question->path[0] != '\0' && realpath(whole, real) != NULL;
}

static bool is_unreadable(const struct plan *plan,
                          const struct question *question, int flags)
{
    enum grant needed = (flags & O_DIRECTORY) != 0 ? GRANT_LIST : GRANT_READ;
    char real[PATH_MAX];

    return (flags & O_PATH) == 0 && resolve(question, real) &&
           !plan_grants(plan, real, needed) && !plan_expects(plan, real);
}

/* Returns whether the host has the path, and the machine's mounts lack it. */
static bool is_hidden(const struct plan *plan, const struct question *question)
{
    char inside[PATH_MAX + NAME_SIZE];
    char real[PATH_MAX];
    struct stat status;

    /* Most calls search the code path for a module, and find nothing. */
    if ((question->path[0] == '/' && stat(question->path, &status) != 0 &&
         errno == ENOENT) ||
        !resolve(question, real) || plan_grants(plan, real, GRANT_READ)) {
        return false;
    }
    snprintf(inside, sizeof(inside), "/proc/%u/root%s",
             question->notification.pid, real);
    return stat(inside, &status) != 0;
}

static const char *socket_name(const struct seccomp_data *data)
{
    int family = (int)data->args[0];
    int type = (int)data->args[1] & ~(SOCK_NONBLOCK | SOCK_CLOEXEC);

    if (family == AF_UNIX) {
        return "unix";
    }
    if (family != AF_INET && family != AF_INET6) {
        return "other";
    }
    if (type == SOCK_STREAM) {
        return "tcp";
    }
    return type == SOCK_DGRAM ? "udp" : "raw";
}

/* --- Deciding ------------------------------------------------------------- */

enum { PASS = -1 };

static int deny(struct denials *denials, enum violation kind,
                const struct question *question)
{
    denials_count(denials, kind,
                  question->path[0] != '\0' ? question->path : question->name,
                  1);
    return kind == VIOLATION_SYSCALL ? EPERM : EACCES;
}

static int decide_open(struct denials *denials, const struct question *question)
{
    int flags = (int)question->notification.data.args[question->call.path + 1];

    if ((flags & (O_WRONLY | O_RDWR | O_CREAT | O_TRUNC)) != 0) {
        return deny(denials, VIOLATION_WRITE, question);
    }
    if (is_unreadable(denials->plan, question, flags)) {
        denials_count(denials, VIOLATION_READ, question->path, 1);
    }
    return PASS;
}

/* Returns PASS, or the errno of the call. */
static int decide(struct denials *denials, const struct question *question)
{
    bool is_booting = denials->phase == PHASE_BOOTING;

    switch (question->call.treatment) {
    case OPEN:
        return decide_open(denials, question);
    case STAT:
        if (is_hidden(denials->plan, question)) {
            denials_count(denials, VIOLATION_READ, question->path, 1);
        }
        return PASS;
    case CHANGE:
        return deny(denials, VIOLATION_WRITE, question);
    case PROCESS:
        if (denials->machine == 0) {
            denials->machine = (pid_t)question->notification.pid;
        }
        return is_booting ? PASS : deny(denials, VIOLATION_EXEC, question);
    case SESSION:
        /* So OTP's helper stays in the process group that the keeper kills. */
        return is_booting ? 0 : deny(denials, VIOLATION_SYSCALL, question);
    case BOOT:
        return is_booting ? PASS : deny(denials, VIOLATION_SYSCALL, question);
    case SOCKET:
        denials_count(denials, VIOLATION_SOCKET,
                      socket_name(&question->notification.data), 1);
        return EACCES;
    case NETWORK:
        return deny(denials, VIOLATION_SOCKET, question);
    case OTHER:
        break;
    }
    /* A C library then falls back from a new call to an older call. */
    deny(denials, VIOLATION_SYSCALL, question);
    return question->name[0] >= '0' && question->name[0] <= '9' ? ENOSYS
                                                                : EPERM;
}

bool denials_answer(struct denials *denials, int listener)
{
    static struct question question;
    struct seccomp_notif_resp answer = {0};
    uint32_t reads = denials->totals[VIOLATION_READ];
    int decision;

    memset(&question.notification, 0, sizeof(question.notification));
    if (syscall(SYS_ioctl, listener, SECCOMP_IOCTL_NOTIF_RECV,
                &question.notification) != 0) {
        return false; /* a signal has interrupted the call */
    }
    identify(&question);
    question.path[0] = '\0';
    if (question.call.path != NO_PATH && denials->phase != PHASE_BOOTING) {
        read_path(&question);
    }
    decision = decide(denials, &question);
    answer.id = question.notification.id;
    if (decision == PASS) {
        answer.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
    } else {
        answer.error = -decision;
    }
    syscall(SYS_ioctl, listener, SECCOMP_IOCTL_NOTIF_SEND, &answer);
    return decision > 0 || denials->totals[VIOLATION_READ] != reads;
}
