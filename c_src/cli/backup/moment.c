/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/moment.h"

#include "backup/amendments.h"
#include "base/err.h"
#include "cli/backup/export.h"
#include "cli/backup/tables.h"
#include "dist/frame.h"
#include "etf/match.h"
#include "io/sys.h"

enum {
    RETURN_WAIT_MS = 10000, /* for a member that restarts */
    RETURN_POLL_MS = 250,
};

struct obstacle {
    const char *error; /* of the call `changes` */
    const char *text;
    bool is_lasting;    /* another copy would meet it again */
    bool awaits_member; /* it ends when a member has all its links */
};

static const struct obstacle obstacles[] = {
    {"undef", "its member runs an older release", .is_lasting = true},
    {"too_many_changes", "states changed faster than it could read them",
     .is_lasting = true},
    {"member_silent", "a member runs an older release, or doesn't respond",
     .is_lasting = false},
    {"member_absent",
     "a member is down or cut off, and may still write to PostgreSQL",
     .awaits_member = true},
    {"members_changed", "members came and went, or can't all reach each other",
     .awaits_member = true},
    {NULL, "it lost track of the changes, or couldn't read them",
     .is_lasting = false},
};

static const struct obstacle *obstacle_of(struct bytes error)
{
    const struct obstacle *obstacle = obstacles;

    while (obstacle->error != NULL && !bytes_is(error, obstacle->error)) {
        obstacle++;
    }
    return obstacle;
}

void moment_init(struct moment *moment, struct backup_job *job)
{
    *moment = (struct moment){.job = job};
    buf_init(&moment->tables, OBJECT_SIZE_MAX / 2);
}

void moment_close(struct moment *moment)
{
    buf_close(&moment->tables);
}

/* The ids are borrowed from the session. */
static int ask(struct moment *moment, struct bytes *ret_ids,
               bool *ret_has_tables)
{
    struct member_session *session = moment->job->session;
    struct term_map *call = session_begin_backup(session, "changes", 1);
    struct session_answer answer;
    bool has_tables = false;
    int rv;

    pair_u64(call, "run", moment->run);
    pair_u64(call, "round", moment->round++);
    rv = session_call(session, &answer);
    if (rv != 0) {
        return rv;
    }
    moment->is_reached = term_is(answer.term, "moment");
    moment->obstacle = answer.error.size > 0 ? obstacle_of(answer.error) : NULL;
    if (!moment->is_reached && moment->obstacle == NULL &&
        TERM_MATCH_TUPLE(answer.term, IS_ATOM("ok"), AS_BINARY(ret_ids),
                         AS_BOOL(&has_tables)) != 0) {
        return session_unexpected(session, &answer);
    }
    *ret_has_tables = has_tables;
    return 0;
}

/* The first copy waits for no member, since it is useful without a watch. */
int moment_watch(struct moment *moment)
{
    struct backup_job *job = moment->job;
    const uint64_t until_ms =
        moment->obstacle == NULL ? 0 : backup_job_ms(job) + RETURN_WAIT_MS;
    struct bytes ids = {0};
    bool has_tables = false;
    int rv = 0;

    while (rv == 0) {
        sys_random(&moment->run, sizeof(moment->run));
        moment->round = 0;
        rv = ask(moment, &ids, &has_tables);
        if (rv != 0 || moment->obstacle == NULL ||
            !moment->obstacle->awaits_member ||
            backup_job_ms(job) >= until_ms) {
            break;
        }
        rv = session_pause(job->session, RETURN_POLL_MS);
    }
    return rv;
}

struct round {
    struct moment *moment;
    struct amendments amendments;
    struct buf ids;
};

/* A state that can't be read any more stays as the copy has it. */
static int take(void *arg, struct bytes key, const struct exported *exported)
{
    struct round *round = (struct round *)arg;
    const struct manifest_entry entry = {.record = exported->listed.bytes,
                                         .version = exported->version};

    if (exported->outcome == EXPORT_UNREADABLE) {
        round->moment->obstacle = obstacle_of(exported->error);
        return 0;
    }
    return amendments_put(&round->amendments, key,
                          exported_is_present(exported) ? &entry : NULL,
                          exported->state);
}

static int next_round(struct round *round)
{
    struct moment *moment = round->moment;
    struct member_session *session = moment->job->session;
    struct bytes ids = {0};
    bool has_tables = false;
    int rv = ask(moment, &ids, &has_tables);

    buf_clear(&round->ids);
    buf_put_bytes(&round->ids, ids);
    rv = rv != 0 ? rv : buf_error(&round->ids);
    if (rv == 0 && has_tables) {
        buf_clear(&moment->tables);
        rv = backup_tables_save(session, &moment->tables);
    }
    return rv != 0 ? rv
                   : backup_export_keys(session, buf_bytes(&round->ids), take,
                                        round);
}

int moment_settle(struct moment *moment, struct backup_writer *writer)
{
    struct round round = {.moment = moment};
    int rv = 0;

    amendments_init(&round.amendments, writer);
    buf_init(&round.ids, FRAME_SIZE_MAX);
    while (rv == 0 && !moment->is_reached && moment->obstacle == NULL) {
        rv = next_round(&round);
    }
    rv = rv != 0 ? rv : buf_error(&moment->tables);
    rv = rv != 0 ? rv : amendments_apply(&round.amendments);
    amendments_close(&round.amendments);
    buf_close(&round.ids);
    return rv;
}

bool moment_may_come(const struct moment *moment)
{
    return moment->obstacle != NULL && !moment->obstacle->is_lasting;
}

void moment_tell_lack(struct backup_job *job,
                      const struct backup_summary *backup,
                      const struct moment *moment)
{
    backup_tell(job,
                "warning: backup %s is not one moment%s%s. Its states were "
                "read at different times, so a restore can lose or repeat "
                "messages between servers",
                backup->name.text, moment != NULL ? ", because " : "",
                moment != NULL ? moment->obstacle->text : "");
}
