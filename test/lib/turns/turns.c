/* SPDX-License-Identifier: Apache-2.0 */
/* Preloaded into a member (LD_PRELOAD): how much of a CPU the longest
 * piece of work on its event loop took, from the end of one wait for events to
 * the next wait. That is what the load of the machine leaves as it is. The file
 * that TURNS_FILE names has it in nanoseconds, as 8 bytes of this machine;
 * whoever writes 0 there begins again. */
#include <dlfcn.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static _Atomic uint64_t *longest_ns;
static uint64_t begun_ns; /* 0: it has not waited yet */
static int (*real_epoll_pwait)(int, struct epoll_event *, int, int,
                               const sigset_t *);

__attribute__((constructor)) static void begin(void)
{
    const char *path = getenv("TURNS_FILE");
    int fd = path == NULL ? -1 : open(path, O_RDWR | O_CLOEXEC);

    *(void **)&real_epoll_pwait = dlsym(RTLD_NEXT, "epoll_pwait");
    if (fd >= 0) {
        void *map = mmap(NULL, sizeof *longest_ns, PROT_READ | PROT_WRITE,
                         MAP_SHARED, fd, 0);

        longest_ns = map == MAP_FAILED ? NULL : map;
        (void)close(fd);
    }
}

static uint64_t cpu_ns(void)
{
    struct timespec now = {0};

    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (uint64_t)now.tv_sec * 1000000000U + (uint64_t)now.tv_nsec;
}

int epoll_pwait(int fd, struct epoll_event *events, int count, int timeout,
                const sigset_t *mask)
{
    int rv;

    if (longest_ns == NULL || gettid() != getpid()) {
        return real_epoll_pwait(fd, events, count, timeout, mask);
    }
    if (begun_ns != 0 && cpu_ns() - begun_ns > *longest_ns) {
        *longest_ns = cpu_ns() - begun_ns;
    }
    rv = real_epoll_pwait(fd, events, count, timeout, mask);
    begun_ns = cpu_ns();
    return rv;
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout)
{
    return epoll_pwait(fd, events, count, timeout, NULL);
}
