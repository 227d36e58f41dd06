/* SPDX-License-Identifier: Apache-2.0
 * Makes one remaining member a new cluster, in steps that can be repeated:
 *
 *   copy of what is replaced ──> file `recovery` ──> states of the others
 *   ──> the log's new end ──> `recovery` becomes `identity`
 *
 * Nothing has changed before the file `recovery` exists. From then on a member
 * refuses to start, until the last step makes the directory that of the new
 * cluster. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/numbers.h"
#include "command/recovery_hold.h"
#include "consensus/membership.h"
#include "recovery/recover.h"
#include "settings/value.h"
#include "store/wal/wal_segment.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + 64, /* bytes */
    COPY_SIZE_MAX = 256 * 1024 * 1024,           /* bytes of one file */
};

/* --- Checks --------------------------------------------------------------- */

static int check_cluster(const struct survivor *survivor, const char *typed,
                         struct buf *error)
{
    char name[32];

    (void)snprintf(name, sizeof(name), "%016" PRIx64,
                   survivor->descriptor.cluster);
    if (strcmp(name, typed) != 0) {
        buf_printf(error,
                   "--cluster %s is not the cluster of %s; give the one that "
                   "`quorate recover plan` shows",
                   typed, survivor->dir);
        return ERR_BADARG;
    }
    return 0;
}

/* Parses TERM:INDEX. */
static bool parse_position(const char *text, struct survivor *ret_position)
{
    const char *colon = strchr(text, ':');
    struct buf ignored;
    bool is_good;

    if (colon == NULL) {
        return false;
    }
    buf_init(&ignored, SETTINGS_ERROR_SIZE_MAX);
    is_good = value_number(bytes_of(text, (size_t)(colon - text)), 0, INT64_MAX,
                           &ret_position->last_term, &ignored) == 0 &&
              value_number(bytes_of_string(colon + 1), 0, INT64_MAX,
                           &ret_position->last_index, &ignored) == 0;
    buf_close(&ignored);
    return is_good;
}

static int check_position(const struct recover *recover,
                          const struct recover_request *request,
                          struct buf *error)
{
    static struct survivor elsewhere;
    const struct survivor *target = &recover->survivors[0];
    const struct survivor *newest = &recover->survivors[recover->newest];

    if (request->behind) {
        return 0;
    }
    if (survivor_compare(target, newest) < 0) {
        buf_printf(error,
                   "%s lacks entries that %s has; give that directory first, "
                   "or --behind to discard the entries",
                   target->dir, newest->dir);
        return ERR_FORBIDDEN;
    }
    if (request->position == NULL) {
        return 0;
    }
    if (!parse_position(request->position, &elsewhere)) {
        buf_printf(error,
                   "--position %s is invalid; give TERM:INDEX as `quorate "
                   "recover plan` shows it",
                   request->position);
        return ERR_BADARG;
    }
    if (survivor_compare(target, &elsewhere) < 0) {
        buf_printf(error,
                   "%s is at %" PRIu64 ":%" PRIu64
                   " and lacks entries up to %s; recover the member that has "
                   "them, or give --behind to discard them",
                   target->dir, target->last_term, target->last_index,
                   request->position);
        return ERR_FORBIDDEN;
    }
    return 0;
}

/* --- Copies of replaced files --------------------------------------------- */

static int copy_file(const char *from_dir, const char *to_dir, const char *name)
{
    char path[PATH_SIZE_MAX];
    struct buf content;
    int rv;

    buf_init(&content, COPY_SIZE_MAX);
    (void)snprintf(path, sizeof(path), "%s/%s", from_dir, name);
    rv = sys_read_file(path, COPY_SIZE_MAX, &content);
    if (rv == 0) {
        (void)snprintf(path, sizeof(path), "%s/%s", to_dir, name);
        rv = sys_write_file(path, buf_bytes(&content));
    }
    buf_close(&content);
    return rv;
}

/* Finds the newest segment, the only one that is written to. */
static int find_newest_segment(const char *dir, uint64_t *ret_number)
{
    DIR *stream = opendir(dir);
    const struct dirent *entry;

    if (stream == NULL) {
        return ERR_IO;
    }
    *ret_number = 0;
    while ((entry = readdir(stream)) != NULL) {
        uint64_t number = wal_segment_number(entry->d_name);

        *ret_number = number > *ret_number ? number : *ret_number;
    }
    (void)closedir(stream); /* only used for reading */
    return 0;
}

static int keep_copies(const struct survivor *survivor, struct buf *error)
{
    char name[WAL_SEGMENT_NAME_SIZE];
    char to[PATH_SIZE_MAX];
    uint64_t number = 0;
    int rv;

    (void)snprintf(to, sizeof(to), "%s/before-%016" PRIx64, survivor->dir,
                   survivor->next.cluster);
    rv = sys_make_dirs(to);
    if (rv == 0) {
        rv = copy_file(survivor->dir, to, "identity");
    }
    if (rv == 0) {
        rv = copy_file(survivor->dir, to, "log");
    }
    if (rv == 0) {
        rv = find_newest_segment(survivor->dir, &number);
    }
    /* Includes the previous segment, since the newest one may still be
     * empty. */
    for (uint64_t i = number > 1 ? number - 1 : 1; rv == 0 && i <= number;
         i++) {
        wal_segment_name(i, name);
        rv = copy_file(survivor->dir, to, name);
        rv = rv == ERR_NOT_FOUND ? 0 : rv;
    }
    if (rv != 0) {
        buf_printf(error, "cannot keep a copy in %s: %s", to, err_text(rv));
    }
    return rv;
}

/* --- The steps ------------------------------------------------------------ */

static void path_of(const struct survivor *survivor, const char *name,
                    char ret_path[PATH_SIZE_MAX])
{
    (void)snprintf(ret_path, PATH_SIZE_MAX, "%s/%s", survivor->dir, name);
}

/* Returns the index of the second new entry. The first one has the new
 * membership, the second one the recovery command. */
static uint64_t recovery_index(const struct survivor *survivor)
{
    return survivor->last_index + 2;
}

/* Returns an epoch above all that the lost members, or an earlier recovery from
 * a copy of these directories, may have granted. Epochs begin at the clock, and
 * grow more slowly than it, so the clock is such a number, and a later cluster
 * begins above it. If the clock is behind the known epochs, it only tells two
 * recoveries apart. */
static uint64_t choose_epoch(const struct recover *recover)
{
    uint64_t now_ms = sys_wall_ms();
    uint64_t now = (now_ms / 1000 << 20) + (now_ms % 1000 << 20) / 1000;
    uint64_t known = 0;

    for (size_t i = 0; i < recover->count; i++) {
        const struct survivor *survivor = &recover->survivors[i];
        uint64_t epoch =
            command_epoch(&survivor->machine, recovery_index(survivor));

        known = epoch > known ? epoch : known;
    }
    return now > known ? now
                       : known + COMMAND_EPOCH_JUMP + now % COMMAND_EPOCH_JUMP;
}

static void make_descriptor(struct survivor *survivor, const char *name)
{
    struct descriptor *next = &survivor->next;
    struct directory_entry self;
    int rv;

    *next = survivor->descriptor;
    if (name != NULL) {
        /* The log knows the member by its id. Once the member leads, it
         * proposes its new name (node/membership/directory.c). */
        (void)snprintf(next->name, sizeof(next->name), "%s", name);
        next->address[0] = '\0';
    }
    do {
        sys_random(&next->cluster, sizeof(next->cluster));
    } while (next->cluster == 0);
    next->directory.count = 0;
    next->directory.index =
        command_epoch(&survivor->machine, recovery_index(survivor));
    rv = directory_entry_init(&self, next->id, next->instance,
                              bytes_of_string(next->name),
                              bytes_of_string(next->address));
    rv = rv == 0 ? directory_put(&next->directory, &self) : rv;
    if (rv != 0) {
        next->directory.count = 0; /* a member knows itself without an entry */
    }
}

static int begin(struct survivor *survivor, const char *name, struct buf *error)
{
    char path[PATH_SIZE_MAX];
    struct buf text;
    int rv;

    make_descriptor(survivor, name);
    rv = keep_copies(survivor, error);
    if (rv != 0) {
        return rv;
    }
    path_of(survivor, DESCRIPTOR_RECOVERY_FILE, path);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    descriptor_print(&text, &survivor->next);
    rv = buf_error(&text);
    if (rv == 0) {
        rv = sys_write_file(path, buf_bytes(&text));
    }
    buf_close(&text);
    if (rv != 0) {
        buf_printf(error, "cannot write %s: %s", path, err_text(rv));
    }
    return rv;
}

/* Evicted sandboxes without an entry are never visited, so `lacking` begins
 * with all sandboxes. */
static uint64_t count_sandboxes(const struct registry *registry)
{
    return registry->sandboxes.count +
           (registry->evicted == NULL
                ? 0
                : registry->evicted->counts[ENTRIES_MEMBERS]);
}

static void count_found(struct recover *recover, const struct sandbox *sandbox,
                        enum recover_find find)
{
    if (find != RECOVER_LOST && !registry_id_is_reserved(sandbox->id)) {
        recover->lacking = u64_minus(recover->lacking, 1);
        recover->maybe_older += find == RECOVER_BEHIND;
    }
}

/* Replaces the state here by a newer copy of another directory. Its new
 * version, and the replica set that it is for, are higher than any that the
 * lost members may have written, and lower than future ones. */
static int take_state(void *arg, const struct sandbox *sandbox,
                      const struct recover_found *found)
{
    struct recover *recover = arg;
    struct survivor *target = &recover->survivors[0];
    struct survivor_state state;
    int rv;

    count_found(recover, sandbox, found->find);
    /* An interrupted recovery may have chosen a greater epoch. */
    recover->epoch =
        u64_max(recover->epoch,
                u64_max(found->stamp.replica_set, found->stamp.version.epoch));
    /* The recovery removes this sandbox as it ends the lease of its owner. That
     * deletion wouldn't cover a state with the new version. */
    if (sandbox->status == SANDBOX_STOPPING) {
        return 0;
    }
    /* A former replica would drop its own copy when it replays its log. */
    if (found->holder == NULL ||
        (found->holder == target && !found->is_from_other)) {
        return 0;
    }
    rv = survivor_state(found->holder, sandbox, &state);
    if (rv == 0) {
        uint64_t epoch = recover->epoch;

        state.stamp = (struct state_stamp){
            .replica_set =
                target->machine.version >= COMMAND_VERSION_3 ? epoch : 0,
            .version = {.epoch = epoch, .seq = 1}};
        rv = survivor_put_state(target, sandbox, &state);
    }
    buf_close(&state.bytes);
    return rv;
}

/* Appends both entries in one record, so that either both are written or
 * none. */
static int append(struct survivor *target, struct bytes config,
                  struct bytes batch)
{
    uint64_t term = target->term + COMMAND_EPOCH_JUMP;
    const struct raft_entry entries[] = {{.index = target->last_index + 1,
                                          .term = term,
                                          .type = RAFT_ENTRY_CONFIG,
                                          .data = config},
                                         {.index = recovery_index(target),
                                          .term = term,
                                          .type = RAFT_ENTRY_COMMAND,
                                          .data = batch}};
    struct raft_persist persist = {
        .seq = 1, .term = term, .entries = entries, .entry_count = 2};

    if (target->is_log_reset) {
        persist.is_log_reset = true;
        persist.base_index = target->last_index;
        persist.base_term = target->last_term;
    }

    return survivor_append(target, &persist);
}

static int write_log(struct recover *recover, bool runs_work)
{
    struct survivor *target = &recover->survivors[0];
    const struct membership alone = {.voters = {target->descriptor.id},
                                     .voter_count = 1};
    struct command command = {
        .type = COMMAND_RECOVER,
        .recovery.member = target->descriptor.id,
        .recovery.jump = recover->epoch - command_epoch(&target->machine,
                                                        recovery_index(target)),
        .recovery.cluster = target->next.cluster};
    const struct command hold = recovery_hold_command(sys_wall_ms(), runs_work);
    uint8_t config[MEMBERSHIP_SIZE_MAX];
    struct buf batch;
    int rv;

    /* A repeated recovery takes no more states once the log has this command,
     * so all of them must be on disk by now. */
    ensure(target->unanswered == 0);
    ensure(!target->is_recovered);
    for (size_t i = 0; i < recover->present_count; i++) {
        command.replicas[i] = recover->present[i];
        command.replica_count++;
    }
    buf_init(&batch, RAFT_PROPOSAL_SIZE_MAX);
    /* The lost members may have raised the version that this member is prepared
     * for, and granted locks. Only a recovery under that version outwaits them.
     */
    if (target->machine.version < COMMAND_VERSION_8 &&
        target->descriptor.version >= COMMAND_VERSION_8) {
        command_encode(&batch,
                       &(struct command){.type = COMMAND_RAISE,
                                         .cluster.version = COMMAND_VERSION_8});
    }
    command_encode(&batch, &hold);
    command_encode(&batch, &command);
    rv = buf_error(&batch);
    if (rv == 0) {
        rv = append(target, bytes_of(config, membership_encode(&alone, config)),
                    buf_bytes(&batch));
    }
    buf_close(&batch);
    return rv;
}

static int finish(const struct survivor *survivor)
{
    char from[PATH_SIZE_MAX];
    char to[PATH_SIZE_MAX];

    path_of(survivor, DESCRIPTOR_RECOVERY_FILE, from);
    path_of(survivor, "identity", to);
    return rename(from, to) == 0 ? sys_sync_dir(survivor->dir) : ERR_IO;
}

int recover_apply(struct recover *recover,
                  const struct recover_request *request, struct buf *error)
{
    struct survivor *target = &recover->survivors[0];
    int rv = check_cluster(target, request->cluster, error);

    if (rv == 0) {
        rv = check_position(recover, request, error);
    }
    if (rv == 0 && target->next.id == 0) {
        rv = begin(target, request->name, error);
    }
    if (rv == 0 && !target->is_recovered) {
        const struct recover_pass pass = {.log = target,
                                          .fills_entries = true,
                                          .visit = take_state,
                                          .arg = recover};

        recover->epoch = choose_epoch(recover);
        recover->lacking = count_sandboxes(&target->machine.registry);
        rv = recover_visit(recover, &pass, error);
        rv = rv == 0 ? write_log(recover, request->runs_work) : rv;
    }
    if (rv == 0) {
        rv = finish(target);
    }
    return rv;
}
