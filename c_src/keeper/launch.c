/* SPDX-License-Identifier: Apache-2.0 */
#include "keeper/launch.h"

#include "keeper/confine.h"
#include "keeper/landlock.h"
#include "keeper/report.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

enum { CALL_PIDFD_OPEN = 434, BACKLOG = 16, LOWEST = 19, PROC_SIZE = 64 };

/* The kernel chooses an abstract name. */
static int listen_for_worker(void)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    socklen_t size = sizeof(address);
    int server = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (server < 0 ||
        bind(server, (struct sockaddr *)&address, sizeof(sa_family_t)) != 0 ||
        listen(server, BACKLOG) != 0 ||
        getsockname(server, (struct sockaddr *)&address, &size) != 0 ||
        !report(REPORT_LISTENING, address.sun_path,
                size - sizeof(sa_family_t))) {
        report_failure("Unix socket", "");
        return -1;
    }
    return server;
}

/* Any process may connect to an abstract name. -1: the worker has gone. */
static int accept_worker(int server, pid_t worker)
{
    struct pollfd waits[2] = {{.fd = server, .events = POLLIN},
                              {.fd = STDIN_FILENO}};

    while (poll(waits, 2, -1) >= 0 && waits[1].revents == 0) {
        int connection = accept4(server, NULL, NULL, SOCK_CLOEXEC);
        struct ucred peer;
        socklen_t size = sizeof(peer);

        if (connection < 0) {
            report_failure("accept", "");
            return -1;
        }
        if (getsockopt(connection, SOL_SOCKET, SO_PEERCRED, &peer, &size) ==
                0 &&
            peer.pid == worker) {
            return connection;
        }
        close(connection);
    }
    return -1;
}

static bool connect_worker(const struct plan *plan, int *descriptors)
{
    int server = listen_for_worker();

    if (server < 0) {
        return false;
    }
    descriptors[DESCRIPTOR_CHANNEL] =
        accept_worker(server, (pid_t)plan->worker);
    descriptors[DESCRIPTOR_CONNECTIONS] =
        accept_worker(server, (pid_t)plan->worker);
    close(server);
    return descriptors[DESCRIPTOR_CHANNEL] >= 0 &&
           descriptors[DESCRIPTOR_CONNECTIONS] >= 0;
}

static bool open_pipes(struct launch *launch, int *descriptors)
{
    int output[2];
    int setup[2];

    descriptors[DESCRIPTOR_INPUT] = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (descriptors[DESCRIPTOR_INPUT] < 0 || pipe2(output, O_CLOEXEC) != 0 ||
        fcntl(output[0], F_SETFL, O_NONBLOCK) != 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, setup) != 0) {
        return report_failure("pipes", "");
    }
    launch->output = output[0];
    launch->setup = setup[0];
    descriptors[DESCRIPTOR_OUTPUT] = output[1];
    descriptors[DESCRIPTOR_ERRORS] = output[1];
    descriptors[DESCRIPTOR_SETUP] = setup[1];
    return true;
}

/* The keeper exits after a failure, which closes what is open by then. */
bool launch_begin(struct launch *launch, const struct plan *plan)
{
    int descriptors[DESCRIPTOR_COUNT] = {0};
    pid_t keeper = getpid();
    pid_t child;

    descriptors[DESCRIPTOR_RULESET] =
        landlock_build(plan, &launch->landlock_abi);
    if (descriptors[DESCRIPTOR_RULESET] < 0 ||
        !cgroups_create(&launch->groups, plan) ||
        !connect_worker(plan, descriptors) ||
        !open_pipes(launch, descriptors)) {
        return false;
    }
    child = prctl(PR_SET_CHILD_SUBREAPER, 1) == 0 ? fork() : -1;
    if (child < 0) {
        return report_failure("fork", "");
    }
    if (child == 0) {
        confine_begin(plan, &launch->groups, descriptors, keeper);
    }
    launch->child = child;
    for (int i = 0; i < DESCRIPTOR_COUNT; i++) {
        if (i != DESCRIPTOR_ERRORS) {
            close(descriptors[i]);
        }
    }
    launch->exits = (int)syscall(CALL_PIDFD_OPEN, child, 0);
    return launch->exits >= 0 || report_failure("pidfd_open", "");
}

int launch_receive(const struct launch *launch)
{
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(int))];
    } control = {.bytes = {0}};
    char text[REPORT_SIZE_MAX];
    struct iovec part = {.iov_base = text, .iov_len = sizeof(text)};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = &control,
                             .msg_controllen = sizeof(control)};
    ssize_t size = recvmsg(launch->setup, &message, MSG_CMSG_CLOEXEC);
    int listener = -1;

    if (size > 0 && control.header.cmsg_type == SCM_RIGHTS) {
        memcpy(&listener, control.bytes + CMSG_LEN(0), sizeof(int));
    } else if (size > 0) {
        (void)report(REPORT_FAILURE, text, (size_t)size); /* the exit follows */
    }
    return listener;
}

bool launch_lower_threads(pid_t machine)
{
    char path[PROC_SIZE];
    const struct dirent *entry;
    bool are_lowered = true;
    DIR *threads;

    snprintf(path, sizeof(path), "/proc/%d/task", (int)machine);
    threads = opendir(path);
    if (threads == NULL) {
        return false;
    }
    while (are_lowered && (entry = readdir(threads)) != NULL) {
        long thread = strtol(entry->d_name, NULL, 10);

        are_lowered =
            thread <= 0 || setpriority(PRIO_PROCESS, (id_t)thread, LOWEST) == 0;
    }
    closedir(threads);
    return are_lowered;
}

bool launch_lower_session(pid_t machine)
{
    char path[PROC_SIZE];

    snprintf(path, sizeof(path), "/proc/%d", (int)machine);
    return write_setting(path, "autogroup", "19") || errno != EAGAIN;
}

int launch_end(struct launch *launch)
{
    int result = 0;
    int status;
    pid_t ended;

    if (launch->child > 0) {
        /* It may not have its process group yet. */
        kill(launch->child, SIGKILL);
        kill(-launch->child, SIGKILL);
    }
    while ((ended = wait(&status)) > 0) {
        if (ended == launch->child) {
            result = WIFEXITED(status) ? WEXITSTATUS(status)
                                       : 128 + WTERMSIG(status);
        }
    }
    cgroups_remove(&launch->groups);
    return result;
}
