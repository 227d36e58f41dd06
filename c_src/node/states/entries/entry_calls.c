/* SPDX-License-Identifier: Apache-2.0
 * Sends one request to the store of entries on this member or on another
 * member, and matches its answer by a ticket, or fails it after a timeout. It
 * also passes the requests of other members to this member's stores. All other
 * work on entries is built on these calls. */
#include "base/ensure.h"
#include "node/membership/membership.h"
#include "node/states/entries/entries.h"
#include "node/states/shared/data.h"

enum {
    LINK_LOST = 0,    /* a deadline that has always passed */
    FETCH_MS = 60000, /* for the biggest state */
};

static struct bytes key_of(const uint64_t *ticket)
{
    return bytes_of(ticket, sizeof(*ticket));
}

/* The log keeps the holders as set 0. */
const struct evicted_set *entry_holders(const struct node *node)
{
    static const struct evicted_set none = {0};
    const struct evicted_set *holders = evicted_set(&node->machine.registry, 0);

    return holders != NULL ? holders : &none;
}

void holder_send(struct node *node, uint64_t to,
                 const struct entry_message *message)
{
    struct buf out;

    buf_init(&out, ENTRIES_MESSAGE_SIZE_MAX);
    entry_message_encode(&out, message);
    if (buf_error(&out) == 0) {
        states_to_member(
            node, &(struct state_send){.to = to, .message = buf_bytes(&out)});
    }
    buf_close(&out);
}

/* A doubt resets `written`. Later writes then raise the position of a store
 * that has gone back, and a sender that doesn't know the doubt would believe
 * it. */
uint64_t entry_lowest_epoch(const struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    if (evicted == NULL) {
        return 0;
    }
    return u64_max(evicted->holders.number, evicted->doubted);
}

/* --- Answering ------------------------------------------------------------ */

/* The sender's log says that this member has the data. After a move that the
 * sender doesn't know yet, this member may have deleted it. So the sender's
 * epoch must have reached the last move of the holders, and for a fetch of
 * states that of each set. A set's `number` is the epoch of its last move. */
static bool may_answer(const struct node *node,
                       const struct entry_message *request)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    uint64_t moved = entry_lowest_epoch(node);

    for (uint32_t i = 0; evicted != NULL && request->kind == ENTRIES_FETCH &&
                         i < evicted->set_count;
         i++) {
        moved = u64_max(moved, evicted->sets[i].number);
    }
    return node->is_ready && !membership_is_outdated(node) &&
           request->epoch >= moved;
}

/* Until this member has applied a state's eviction, it may still take a write
 * that the copy would lack (test/sim/models/late_writes.py). */
static bool lacks_eviction(const struct node *node, uint64_t entry_version)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    return entry_version > eviction_epoch(node) ||
           (evicted != NULL && evicted->marked != 0 &&
            evicted->marked <= entry_version);
}

static int submit(struct node *node, uint64_t from,
                  const struct entry_message *request, struct bytes bytes)
{
    if (!may_answer(node, request) ||
        (request->kind == ENTRIES_FETCH &&
         lacks_eviction(node, request->fetch.entry_version))) {
        return ERR_BUSY;
    }
    if (node->is_dir_missing &&
        entries_traits[request->kind].handler == ENTRIES_BY_WRITER) {
        return ERR_IO;
    }
    return entries_kind_is_for_states(request->kind)
               ? state_db_list(node->states->db, from, bytes)
               : entry_db_submit(node->states->holder.db, from, bytes);
}

/* Takes an answer, a report on a round, or a request. The store's own answer to
 * a request is sent later; only a refusal is answered here. */
int holder_receive(struct node *node, uint64_t from, struct bytes bytes,
                   struct blob *blob)
{
    struct entry_message message;

    if (entry_message_decode(bytes, &message) != 0) {
        return ERR_MALFORMED;
    }
    if (message.is_answer) {
        struct entry_call *call =
            map_get(&node->states->holder.tickets, key_of(&message.ticket));

        if (call != NULL && call->to == from) {
            message.blob = blob;
            entry_call_cancel(node, call);
            call->done(node, call, &message);
        }
    } else if (message.kind == ENTRIES_REPORT) {
        entry_reports_take(node, from, &message);
    } else if (entries_traits[message.kind].is_local) {
        return ERR_MALFORMED;
    } else if (submit(node, from, &message, bytes) != 0) {
        holder_send(node, from,
                    &(struct entry_message){.kind = message.kind,
                                            .is_answer = true,
                                            .rv = ERR_BUSY,
                                            .ticket = message.ticket});
    }
    return 0;
}

/* --- Asking --------------------------------------------------------------- */

static int submit_own(struct node *node, const struct entry_message *request)
{
    struct buf out;
    int rv;

    buf_init(&out, ENTRIES_MESSAGE_SIZE_MAX);
    entry_message_encode(&out, request);
    rv = buf_error(&out) != 0
             ? ERR_NOMEM
             : submit(node, node->self->id, request, buf_bytes(&out));
    buf_close(&out);
    return rv;
}

int entry_call_start(struct node *node, struct entry_call *call, uint64_t to,
                     struct entry_message request)
{
    struct holder *holder = &node->states->holder;
    bool is_own = to == node->self->id;
    int rv = 0;

    ensure(call->ticket == 0);
    ensure(call->done != NULL);
    ensure(!request.is_answer);
    ensure(is_own || !entries_traits[request.kind].is_local);
    if (holder->db == NULL || (!is_own && links_member(node, to) == NULL)) {
        return ERR_NO_QUORUM;
    }
    call->ticket = ++holder->ticket;
    if (map_put(&holder->tickets, key_of(&call->ticket), call) != 0) {
        call->ticket = 0;
        return ERR_BUSY;
    }
    call->to = to;
    call->deadline_ms =
        node->now_ms +
        (is_own || request.kind == ENTRIES_FETCH ? FETCH_MS : ENTRY_JOB_MS);
    list_append(&holder->calls, &call->link);
    request.ticket = call->ticket;
    request.epoch = request.epoch != 0 ? request.epoch : eviction_epoch(node);
    if (is_own) {
        rv = submit_own(node, &request);
    } else {
        holder_send(node, to, &request);
    }
    if (rv != 0) {
        entry_call_cancel(node, call);
    }
    return rv;
}

/* Calls this member's store, and ignores a failure to start: the caller sees
 * ticket 0, which means "not under way", and tries again in a later tick. */
void entry_call_try(struct node *node, struct entry_call *call,
                    struct entry_message request)
{
    int rv = entry_call_start(node, call, node->self->id, request);

    ensure(rv == 0 || call->ticket == 0);
}

void entry_call_cancel(struct node *node, struct entry_call *call)
{
    if (call->ticket != 0) {
        (void)map_remove(&node->states->holder.tickets, key_of(&call->ticket));
        list_remove(&call->link);
        call->ticket = 0;
    }
}

void entry_calls_expire(struct node *node)
{
    struct list calls;
    struct list *first;

    list_init(&calls);
    list_append_all(&calls, &node->states->holder.calls);
    while ((first = list_take_first(&calls)) != NULL) {
        struct entry_call *call = LIST_ENTRY(first, struct entry_call, link);

        if (node->now_ms < call->deadline_ms) {
            list_append(&node->states->holder.calls, first);
        } else {
            entry_call_cancel(node, call);
            call->done(node, call,
                       &(struct entry_message){
                           .rv = call->deadline_ms == LINK_LOST ? ERR_NO_QUORUM
                                                                : ERR_TIMEOUT});
        }
    }
}

/* --- Events --------------------------------------------------------------- */

/* The next entry_calls_expire() fails the calls to this member. */
void holder_member_down(struct node *node, struct member *member)
{
    LIST_FOREACH (link, &node->states->holder.calls) {
        struct entry_call *call = LIST_ENTRY(link, struct entry_call, link);

        if (call->to == member->id) {
            call->deadline_ms = LINK_LOST;
        }
    }
}
