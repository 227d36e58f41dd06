/* SPDX-License-Identifier: Apache-2.0 */
#include "store/unreadable.h"

#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { EXIT_IOERR = 74, LINE_SIZE = 4096 + 1024 };

static _Atomic size_t page_size;
static _Atomic uint64_t count;
static thread_local volatile bool is_asked_for;
static thread_local const char *volatile used_file;
/* Set before the first thread has a file. */
static struct sigaction former_segv;
static struct sigaction former_fpe;

void unreadable_exit(const char *path, const char *cause)
{
    static const char why[] =
        "\" why=\"this file has a damaged page; check the disk, and replace "
        "this member, or restore a backup if it is the only member; see "
        "docs/operations/troubleshooting.md\"\n";
    const char *const parts[] = {"level=error event=file_damaged file=", path,
                                 " cause=\"", cause, why};
    char line[LINE_SIZE];
    size_t size = 0;

    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        size_t part = strnlen(parts[i], sizeof(line) - size);

        memcpy(line + size, parts[i], part);
        size += part;
    }
    (void)!write(STDERR_FILENO, line, size);
    /* Like a power cut: all that was acknowledged is on disk. */
    _exit(EXIT_IOERR);
}

/* A wild size or offset in a page. Other faults get their former handler when
 * the instruction is repeated. */
static void on_fault(int signum, siginfo_t *info, void *context)
{
    bool is_segv = signum == SIGSEGV;
    bool was_sent = info->si_code <= 0;

    (void)context;
    if (used_file != NULL && !was_sent) {
        unreadable_exit(used_file, is_segv ? "SIGSEGV" : "SIGFPE");
    }
    (void)sigaction(signum, is_segv ? &former_segv : &former_fpe, NULL);
    if (was_sent) {
        (void)raise(signum);
    }
}

static void catch_fault(int signum, struct sigaction *ret_former)
{
    struct sigaction action = {.sa_sigaction = on_fault,
                               .sa_flags = SA_SIGINFO | SA_ONSTACK};
    struct sigaction former;

    (void)sigemptyset(&action.sa_mask);
    if (sigaction(signum, &action, &former) == 0 &&
        former.sa_sigaction != on_fault) {
        *ret_former = former;
    }
}

/* Uses only calls that are allowed in a signal handler; mmap() is a plain
 * system call. */
static void on_bus_error(int signum, siginfo_t *info, void *context)
{
    int error = errno;
    uint8_t *address = info->si_addr;
    size_t size = atomic_load(&page_size);

    (void)context;
    if (is_asked_for && info->si_code == BUS_ADRERR &&
        mmap(address - (uintptr_t)address % size, size, PROT_READ,
             MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) != MAP_FAILED) {
        atomic_fetch_add(&count, 1);
    } else if (used_file != NULL) {
        unreadable_exit(used_file, "SIGBUS");
    } else {
        /* The access is repeated, and ends the process. */
        (void)signal(signum, SIG_DFL);
    }
    errno = error;
}

void unreadable_begin(void)
{
    struct sigaction action = {.sa_sigaction = on_bus_error,
                               .sa_flags = SA_SIGINFO};

    atomic_store(&page_size, (size_t)sysconf(_SC_PAGESIZE));
    (void)sigemptyset(&action.sa_mask);
    /* Fails only for invalid signal numbers. */
    (void)sigaction(SIGBUS, &action, NULL);
    catch_fault(SIGSEGV, &former_segv);
    catch_fault(SIGFPE, &former_fpe);
}

void unreadable_use_file(const char *path)
{
    used_file = path;
}

bool unreadable_as_zeros(bool is_on)
{
    bool was_on = is_asked_for;

    is_asked_for = is_on;
    return was_on;
}

void unreadable_note(void)
{
    atomic_fetch_add(&count, 1);
}

uint64_t unreadable_count(void)
{
    return atomic_load_explicit(&count, memory_order_relaxed);
}
