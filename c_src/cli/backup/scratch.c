/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/scratch.h"

#include "base/err.h"
#include "base/hex.h"
#include "base/mem.h"
#include "io/sys.h"
#include "settings/value.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define PREFIX "quorate-drill-"
#define NAME   "quorate-drill@127.0.0.1"

enum { LINE_SIZE = 128, OPEN_FOLDERS_MAX = 8 };

/* --- The directory -------------------------------------------------------- */

static int remove_entry(const char *path, const struct stat *status, int type,
                        struct FTW *position)
{
    (void)status;
    (void)type;
    (void)position;
    (void)remove(path); /* the next drill tries again */
    return 0;
}

static void remove_tree(const char *dir)
{
    (void)nftw(dir, remove_entry, OPEN_FOLDERS_MAX, FTW_DEPTH | FTW_PHYS);
}

/* Returns the locked directory, or -1. */
static int lock_dir(const char *dir)
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

/* A drill locks its directory before its member creates `data` in it. */
static void remove_abandoned(const char *parent)
{
    DIR *entries = opendir(parent);
    const struct dirent *entry;

    while (entries != NULL && (entry = readdir(entries)) != NULL) {
        char path[SETTINGS_PATH_SIZE_MAX + sizeof(entry->d_name) + 8];
        size_t size;
        struct stat status;
        int fd;

        if (strncmp(entry->d_name, PREFIX, sizeof(PREFIX) - 1) != 0 ||
            strlen(entry->d_name) != sizeof(PREFIX "XXXXXX") - 1) {
            continue;
        }
        size = (size_t)snprintf(path, sizeof(path), "%s/%s/data", parent,
                                entry->d_name);
        if (size >= sizeof(path) || lstat(path, &status) != 0 ||
            status.st_uid != geteuid()) {
            continue;
        }
        path[size - strlen("/data")] = '\0';
        fd = lock_dir(path);
        if (fd >= 0) {
            remove_tree(path);
            (void)close(fd);
        }
    }
    if (entries != NULL) {
        (void)closedir(entries);
    }
}

static int make_dir(struct scratch *scratch, struct backup_job *job,
                    const char *parent, uint64_t states_size)
{
    uint64_t free_size = UINT64_MAX;
    uint64_t size;

    remove_abandoned(parent);
    if (sys_disk_space(parent, &free_size, &size) == 0 &&
        free_size < states_size) {
        return backup_fail(job, ERR_NO_SPACE,
                           "%s has %" PRIu64 " MiB of free space, but the "
                           "states take %" PRIu64 " MiB; give another --dir",
                           parent, free_size >> 20, (states_size >> 20) + 1);
    }
    (void)snprintf(scratch->dir, sizeof(scratch->dir), "%.*s/" PREFIX "XXXXXX",
                   (int)SETTINGS_PATH_SIZE_MAX, parent);
    if (mkdtemp(scratch->dir) == NULL) {
        scratch->dir[0] = '\0';
        return backup_fail(job, ERR_IO,
                           "cannot create a directory in %s: %s; give another "
                           "--dir",
                           parent, strerror(errno));
    }
    scratch->dir_fd = lock_dir(scratch->dir);
    return 0;
}

/* --- The process ---------------------------------------------------------- */

/* Returns 0 or an errno. The environment is empty, since it may have the
 * settings of a real member. */
static int spawn(struct scratch *scratch, uint64_t states_size, int input,
                 int output)
{
    char data_dir[sizeof(scratch->dir) + 32];
    char map_size[LINE_SIZE];
    char name[] = "--name=" NAME;
    char words[][40] = {"quorate",           "start",
                        "--supervised=true", "--listen=127.0.0.1:0",
                        "--epmd=false",      "--found=true",
                        "--log-level=error", "--ownership-journal-size=0"};
    char *argv[] = {words[0], words[1], words[2], words[3], words[4], words[5],
                    words[6], words[7], name,     data_dir, map_size, NULL};
    char *environment[] = {NULL};
    posix_spawn_file_actions_t actions;
    int rv = posix_spawn_file_actions_init(&actions);

    if (rv != 0) {
        return rv;
    }
    (void)snprintf(data_dir, sizeof(data_dir), "--data-dir=%s/data",
                   scratch->dir);
    (void)snprintf(map_size, sizeof(map_size),
                   "--state-map-size=%" PRIu64 "GiB",
                   16 + 3 * (states_size >> 30));
    rv = posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO);
    rv = rv != 0 ? rv
                 : posix_spawn_file_actions_adddup2(&actions, output,
                                                    STDOUT_FILENO);
    rv = rv != 0 ? rv
                 : posix_spawn(&scratch->pid, "/proc/self/exe", &actions, NULL,
                               argv, environment);
    (void)posix_spawn_file_actions_destroy(&actions);
    return rv;
}

static int start(struct scratch *scratch, struct backup_job *job,
                 uint64_t states_size)
{
    int input[2] = {-1, -1};
    int output[2] = {-1, -1};
    int rv = pipe2(input, O_CLOEXEC) != 0 || pipe2(output, O_CLOEXEC) != 0
                 ? errno
                 : spawn(scratch, states_size, input[0], output[1]);

    scratch->input_fd = input[1];
    scratch->output_fd = output[0];
    if (input[0] >= 0) {
        (void)close(input[0]);
    }
    if (output[1] >= 0) {
        (void)close(output[1]);
    }
    if (rv == 0 &&
        dprintf(scratch->input_fd, "cookie %s\n", scratch->cookie) < 0) {
        rv = errno;
    }
    return rv == 0
               ? 0
               : backup_fail(job, ERR_IO, "cannot start the scratch member: %s",
                             strerror(rv));
}

/* Reads the line `ready NAME PORT`. */
static int await_port(struct scratch *scratch, struct backup_job *job)
{
    struct options_target *target = &scratch->options->target;
    struct pollfd events = {.fd = scratch->output_fd, .events = POLLIN};
    char line[LINE_SIZE] = "";
    char address[2 * LINE_SIZE];
    const char *port;
    size_t size = 0;

    while (strchr(line, '\n') == NULL && size + 1 < sizeof(line) &&
           poll(&events, 1, (int)job->options->timeout_ms) == 1 &&
           read(scratch->output_fd, line + size, 1) == 1) {
        size++;
    }
    port = strrchr(line, ' ');
    if (strncmp(line, "ready ", 6) != 0 || port == NULL) {
        return backup_fail(job, ERR_IO, "the scratch member did not start");
    }
    (void)snprintf(address, sizeof(address), "127.0.0.1:%.*s",
                   (int)strcspn(port + 1, "\n"), port + 1);
    (void)snprintf(target->name, sizeof(target->name), "%s", NAME);
    target->has_address = true;
    return value_address(bytes_of_string(address), 1, &target->address,
                         &job->error);
}

int scratch_open(struct scratch *scratch, struct backup_job *job,
                 const char *parent, uint64_t states_size)
{
    uint64_t random[4];
    int rv;

    *scratch = (struct scratch){.dir_fd = -1,
                                .input_fd = -1,
                                .output_fd = -1,
                                .options = mem_alloc(sizeof(struct options))};
    if (scratch->options == NULL) {
        return ERR_NOMEM;
    }
    sys_random(random, sizeof(random));
    hex_format(scratch->cookie, sizeof(scratch->cookie),
               bytes_of(random, sizeof(random)));
    settings_init(&scratch->options->settings);
    scratch->options->cookie = scratch->cookie;
    rv = make_dir(scratch, job, parent, states_size);
    rv = rv != 0 ? rv : start(scratch, job, states_size);
    rv = rv != 0 ? rv : await_port(scratch, job);
    return rv != 0 ? rv
                   : session_new(scratch->options, &scratch->options->target,
                                 job->options->timeout_ms, &job->error,
                                 &scratch->session);
}

void scratch_close(struct scratch *scratch)
{
    const int fds[] = {scratch->input_fd, scratch->output_fd, scratch->dir_fd};

    session_free(scratch->session);
    if (scratch->pid > 0) {
        (void)kill(scratch->pid, SIGKILL);
        while (waitpid(scratch->pid, NULL, 0) < 0 && errno == EINTR) {
        }
    }
    if (scratch->dir[0] != '\0') {
        remove_tree(scratch->dir);
    }
    for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++) {
        if (fds[i] >= 0) {
            (void)close(fds[i]);
        }
    }
    mem_free(scratch->options);
}
