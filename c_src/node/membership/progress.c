/* SPDX-License-Identifier: Apache-2.0
 * Finds members whose log has gone back in time, also after the leader has
 * changed, or all members have restarted. Each member tells its peers how many
 * committed entries it has on disk, and they keep that in the file `progress`:
 *
 *   run 1 ── start 0, stored 70 ──▶ peer
 *   run 2 ── start 40 ────────────▶ peer: 40 is below 70, so it is outdated
 *
 * A clone of a running member looks the same, so links/clones.h decides first.
 *
 * Any earlier number is true, too. So the file needs no fsync, and a damaged
 * file counts as empty. test/sim/models/gone_back.py checks the rule. */
#include "base/crc32c.h"
#include "base/err.h"
#include "base/fields.h"
#include "base/mem.h"
#include "node/links/clones.h"
#include "node/membership/internal.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

enum {
    TELL_MS = 1000,
    FILE_SIZE = MEMBERS_MAX * 3 * 8 + 4,
    PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + 16,
};

static const struct field peer_fields[] = {
    FIELD_U64(peer_progress, instance),
    FIELD_U64(peer_progress, run),
    FIELD_U64(peer_progress, stored),
    {0},
};

static const struct field file_fields[] = {
    FIELD_ARRAY(progress, peers, peer_fields),
    {0},
};

/* --- The file ------------------------------------------------------------- */

static void path_of(const struct node *node, char ret_path[PATH_SIZE_MAX])
{
    (void)snprintf(ret_path, PATH_SIZE_MAX, "%s/progress",
                   node->settings->data_dir);
}

static void load(struct node *node)
{
    char path[PATH_SIZE_MAX];
    struct buf file;

    path_of(node, path);
    buf_init(&file, FILE_SIZE + 1);
    if (sys_read_file(path, FILE_SIZE + 1, &file) == 0 &&
        file.size == FILE_SIZE) {
        const struct bytes body = bytes_of(file.data, FILE_SIZE - 4);
        struct fields fields = fields_of(body);

        if (crc32c(0, body) == big_endian_get(file.data + body.size, 4)) {
            fields_take(&fields, file_fields, &node->membership->progress);
        }
    }
    buf_close(&file);
}

/* Another thread writes, since a disk that hangs would stop the loop. */
struct progress_save {
    struct progress *progress; /* NULL: the member has ended */
    struct buf file;
    char path[PATH_SIZE_MAX];
};

static void write_file(void *arg)
{
    const struct progress_save *save = (const struct progress_save *)arg;
    int fd = open(save->path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    if (fd >= 0) {
        (void)!write(fd, save->file.data, save->file.size);
        (void)close(fd);
    }
}

static void end_save(void *arg)
{
    struct progress_save *save = (struct progress_save *)arg;

    if (save->progress != NULL) {
        save->progress->save = NULL;
    }
    buf_close(&save->file);
    mem_free(save);
}

/* After an error the next change tries again. */
static void begin_save(struct node *node)
{
    struct progress_save *save = mem_alloc(sizeof(*save));

    if (save == NULL) {
        return;
    }
    save->progress = &node->membership->progress;
    save->progress->save = save;
    path_of(node, save->path);
    buf_init(&save->file, FILE_SIZE);
    fields_put(&save->file, file_fields, save->progress);
    buf_put_u32(&save->file, crc32c(0, buf_bytes(&save->file)));
    if (buf_error(&save->file) != 0 ||
        loop_work(node->loop, write_file, end_save, save) != 0) {
        end_save(save);
    }
}

void progress_close(struct node *node)
{
    if (node->membership->progress.save != NULL) {
        node->membership->progress.save->progress = NULL;
    }
}

void progress_open(struct node *node)
{
    node->membership->progress.run = rng_next(&node->rng);
    node->membership->progress.start = consensus_stored_index(node);
    load(node);
}

/* --- Peers ---------------------------------------------------------------- */

void progress_tell(struct node *node, struct link *link)
{
    const struct progress *progress = &node->membership->progress;
    uint8_t content[3 * 8];

    if (link->member == NULL) {
        return;
    }
    big_endian_put(content, progress->run, 8);
    big_endian_put(content + 8, progress->start, 8);
    big_endian_put(
        content + 16,
        u64_min(consensus_commit_index(node), consensus_stored_index(node)), 8);
    links_send_binary(node, link, "progress",
                      bytes_of(content, sizeof(content)));
}

static bool is_member(const struct node *node, uint64_t instance)
{
    for (uint32_t i = 0; instance != 0 && i < node->members.count; i++) {
        if (members_at(&node->members, i)->instance == instance) {
            return true;
        }
    }
    return false;
}

/* This member has no place, so a place is always free. */
static struct peer_progress *place_of(struct node *node, uint64_t instance)
{
    struct peer_progress *peers = node->membership->progress.peers;
    struct peer_progress *spare = peers;

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (peers[i].instance == instance) {
            return &peers[i];
        }
        if (!is_member(node, peers[i].instance)) {
            spare = &peers[i];
        }
    }
    *spare = (struct peer_progress){.instance = instance};
    return spare;
}

int progress_receive(struct node *node, struct link *link, struct bytes content,
                     struct blob *shared)
{
    struct fields fields = fields_of(content);
    uint64_t run = take_u64(&fields);
    uint64_t start = take_u64(&fields);
    uint64_t stored = take_u64(&fields);
    struct peer_progress *known;

    (void)shared;
    if (!fields_end(&fields)) {
        return ERR_MALFORMED;
    }
    if (link->member == NULL) {
        return 0;
    }
    known = place_of(node, link->member->instance);
    if (run != known->run && start < known->stored) {
        if (!clones_suspect(node, link)) {
            outdated_shut_out(node, link->member);
        }
    } else if (run != known->run || stored > known->stored) {
        known->run = run;
        known->stored = u64_max(known->stored, stored);
        node->membership->progress.is_changed = true;
    }
    return 0;
}

void progress_tick(struct node *node)
{
    struct progress *progress = &node->membership->progress;

    if (node->now_ms < progress->due_ms) {
        return;
    }
    progress->due_ms = node->now_ms + TELL_MS;
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        progress_tell(node, link);
    }
    clones_tell(node);
    if (progress->is_changed && progress->save == NULL &&
        !node->is_dir_missing) {
        progress->is_changed = false;
        begin_save(node);
    }
}
