/* SPDX-License-Identifier: Apache-2.0
 * The directory of members: names and addresses for the ids in the log's
 * membership, which decides who votes. Also the members' sessions, by which
 * repeated commands are recognized, and the cluster version. */
#include "base/err.h"
#include "command/apply.h"

int apply_put_member(struct apply *apply)
{
    const struct command *command = apply->command;
    struct directory *directory = &apply->machine->directory;
    struct directory_entry entry;
    int rv = directory_entry_init(
        &entry, command->member.id, command->member.instance,
        command->member.node, command->member.address);

    rv = rv == 0 ? directory_put(directory, &entry) : rv;
    if (rv == 0) {
        directory->index = apply->index;
        apply_emit_members(apply);
    }
    return rv;
}

int apply_drop_member(struct apply *apply)
{
    struct directory *directory = &apply->machine->directory;

    if (!directory_drop(directory, apply->command->member.id)) {
        return ERR_NOT_FOUND;
    }
    sessions_drop(&apply->machine->sessions, apply->command->member.id);
    directory->index = apply->index;
    apply_emit_members(apply);
    return 0;
}

int apply_raise(struct apply *apply)
{
    struct command_machine *machine = apply->machine;
    uint32_t version = apply->command->cluster.version;

    /* The command of an earlier leader may have been committed after all. */
    if (version <= machine->version) {
        return ERR_STALE_VERSION;
    }
    if (machine->version < COMMAND_VERSION_2) {
        machine->raised_epoch = apply->index;
    }
    /* No earlier version can enforce a policy. */
    if (machine->version == COMMAND_VERSION_4 &&
        apply_record_earlier_policies(apply) != 0) {
        return ERR_NOMEM;
    }
    machine->version = version;
    apply_emit_raised(apply);
    return 0;
}

int apply_open_session(struct apply *apply)
{
    const struct command *command = apply->command;

    return sessions_open(&apply->machine->sessions, command->member.id,
                         command->member.nonce, apply->index);
}
