/* SPDX-License-Identifier: Apache-2.0
 * Makes the files of a member private, since they contain states, names and
 * owners. */
#include "io/sys.h"

#include <dirent.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { OF_OTHERS = 077 }; /* all permissions of the group and of others */

/* Returns whether a file name is one of a data directory, by its end or as a
 * whole. */
static bool is_ours(const char *name)
{
    static const char *const ends[] = {".wal", ".snap", ".snap.new",
                                       ".snap.part", ".ownership"};
    static const char *const names[] = {"lock",
                                        "identity",
                                        "identity.new",
                                        "recovery",
                                        "recovery.new",
                                        "joining",
                                        "joining.new",
                                        "host",
                                        "host.new",
                                        "hold_version",
                                        "awaits_peers",
                                        "project",
                                        "progress",
                                        "probe",
                                        "log",
                                        "state.mdb",
                                        "state.mdb.new",
                                        "state.mdb-lock",
                                        "state.journal",
                                        "state.awaited",
                                        "state.awaited.new",
                                        "state.redundant",
                                        "state.redundant.new",
                                        "predecessor",
                                        "predecessor.new",
                                        "capacity",
                                        "capacity.new",
                                        "revoked",
                                        "revoked.new",
                                        "audit.jsonl",
                                        "audit.1.jsonl",
                                        "refused.jsonl",
                                        "refused.1.jsonl",
                                        "entries.mdb",
                                        "entries.mdb.new",
                                        "entries.mdb-lock",
                                        "state.evicted",
                                        "state.evicted.new"};
    size_t size = strlen(name);

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (strcmp(name, names[i]) == 0) {
            return true;
        }
    }
    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        size_t end = strlen(ends[i]);

        if (size > end && strcmp(name + size - end, ends[i]) == 0) {
            return true;
        }
    }
    return strncmp(name, "before-", 7) == 0;
}

static void close_to_others(int dir_fd, const char *name)
{
    struct stat status;

    /* Symbolic links are skipped: they lead to files elsewhere. */
    if (fstatat(dir_fd, name, &status, AT_SYMLINK_NOFOLLOW) == 0 &&
        (S_ISREG(status.st_mode) || S_ISDIR(status.st_mode)) &&
        (status.st_mode & OF_OTHERS) != 0) {
        /* Fails if another user owns the file, who then decides. */
        (void)!fchmodat(dir_fd, name, status.st_mode & 0700, 0);
    }
}

void sys_make_private(const char *dir)
{
    DIR *all = opendir(dir);
    const struct dirent *entry;
    bool has_others = false;

    if (all == NULL) {
        return;
    }
    while ((entry = readdir(all)) != NULL) {
        const char *name = entry->d_name;

        if (is_ours(name)) {
            close_to_others(dirfd(all), name);
        } else if (strcmp(name, ".") != 0 && strcmp(name, "..") != 0) {
            has_others = true;
        }
    }
    if (!has_others) {
        close_to_others(dirfd(all), ".");
    }
    (void)closedir(all); /* only read from */
}
