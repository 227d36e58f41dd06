/* SPDX-License-Identifier: Apache-2.0
 * Recognizes repeated commands: a command with a request id is applied once,
 * and a repetition gets the same result. Only the outcome is stored; the
 * records in the result are looked up again. */
#include "base/err.h"
#include "command/apply.h"

/* Returns the sandbox that a claim with this outcome created or found. */
static struct sandbox *claimed(const struct session_outcome *outcome,
                               struct sandbox *sandbox)
{
    if (sandbox != NULL && outcome->rv == 0 &&
        sandbox->created_epoch != outcome->index) {
        return NULL;
    }
    return sandbox;
}

/* Returns the sandbox if it is still being stopped. That always ends with its
 * removal. */
static struct sandbox *stopped(struct sandbox *sandbox)
{
    return sandbox != NULL && sandbox->status == SANDBOX_STOPPING ? sandbox
                                                                  : NULL;
}

static struct registered_name *registered(const struct session_outcome *outcome,
                                          struct registered_name *name)
{
    if (name != NULL && outcome->rv == 0 && name->epoch != outcome->epoch) {
        return NULL;
    }
    return name;
}

/* The records in the answer of a repeated command, besides its outcome. */
enum answer {
    ANSWER_NOTHING,
    ANSWER_WORKER,
    ANSWER_SANDBOX,
    ANSWER_CLAIMED,
    ANSWER_STOPPING,
    ANSWER_REGISTERED,
    ANSWER_UNREGISTERED,
};

static enum answer answer_of(enum command_type type)
{
#define ANSWER(name, number, since, function, fields, answer, ...) \
    [COMMAND_##name] = ANSWER_##answer,
    static const enum answer answers[] = {COMMAND_TABLE(ANSWER)};
#undef ANSWER

    return answers[type];
}

bool command_is_about_worker(enum command_type type)
{
    return answer_of(type) == ANSWER_WORKER;
}

static void look_up(const struct apply *apply,
                    const struct session_outcome *outcome)
{
    const struct registry *registry = &apply->machine->registry;
    const struct command *command = apply->command;
    struct command_result *result = apply->result;

    switch (answer_of(command->type)) {
    case ANSWER_NOTHING:
        return;
    case ANSWER_WORKER:
        result->worker = registry_worker(registry, command->worker);
        return;
    case ANSWER_SANDBOX:
        result->sandbox = registry_sandbox(registry, command->id);
        return;
    case ANSWER_CLAIMED:
        result->sandbox =
            claimed(outcome, registry_sandbox(registry, command->id));
        return;
    case ANSWER_STOPPING:
        result->sandbox = stopped(registry_sandbox(registry, command->id));
        return;
    case ANSWER_REGISTERED:
        result->name =
            registered(outcome, registry_name(registry, command->name.key));
        return;
    case ANSWER_UNREGISTERED:
        result->name = outcome->rv == ERR_STALE_EPOCH
                           ? registry_name(registry, command->name.key)
                           : NULL;
        return;
    }
}

bool apply_recall(struct apply *apply, struct session **ret_session)
{
    const struct command *command = apply->command;
    struct command_result *result = apply->result;
    const struct session_outcome *outcome;
    int rv = ERR_STALE_REQUEST;

    *ret_session = NULL;
    if (command->request.number == 0) {
        return false;
    }
    *ret_session = sessions_find(&apply->machine->sessions, &command->request);
    if (*ret_session != NULL) {
        rv = session_look(*ret_session, command->request.number, &outcome);
    }
    if (rv == ERR_NOT_FOUND || (rv == 0 && COMMAND_IS_MUTATED(APPLY_TWICE))) {
        return false;
    }
    if (rv != 0) {
        result->rv = ERR_STALE_REQUEST;
        return true;
    }
    result->rv = outcome->rv;
    result->index = outcome->index;
    result->epoch = outcome->epoch;
    result->is_repeated = true;
    look_up(apply, outcome);
    return true;
}

/* Returns whether the leader tries again under the same request id: with
 * another worker, after a look at the entries or at a lock, or after validating
 * against a newer configuration. */
static bool is_tried_again(const struct command *command, int rv)
{
    if (rv == ERR_EVICTED) {
        return true;
    }
    if (command->type == COMMAND_LOCK ||
        command->type == COMMAND_LOCK_EPHEMERAL) {
        return rv != 0;
    }
    if (command->type == COMMAND_CONFIGURE) {
        return rv == ERR_STALE_VERSION;
    }
    return command->type == COMMAND_CLAIM &&
           (rv == ERR_CLOSED || rv == ERR_BUSY || rv == ERR_NO_CAPACITY ||
            rv == ERR_REFUSED);
}

void apply_remember(const struct apply *apply)
{
    const struct command_result *result = apply->result;
    struct session *session =
        sessions_find(&apply->machine->sessions, &apply->command->request);

    if (session != NULL && !is_tried_again(apply->command, result->rv)) {
        session_remember(session, &(struct session_outcome){
                                      .number = apply->command->request.number,
                                      .index = apply->index,
                                      .epoch = result->epoch,
                                      .rv = result->rv});
    }
}
