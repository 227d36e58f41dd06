"""Messages from one server to another (erl/server/messages/quorate_server_sender.erl, quorate_server_receiver.erl).

1. A message is numbered by its sender's epoch and a counter, and belongs to a stream. A delivery has
   the saved messages of one stream, from the first.
2. The receiver saves the last number of a stream with its state, and the epoch of the delivery. It
   skips numbers up to that, and stops at a number that it has refused.
3. Without such an entry of the same epoch it asks for a ticket, which it keeps only in memory. The
   sender checks its epoch *after* it has got the ticket.
4. The sender takes a message back only after the receiver has saved a refusal.
5. The sender confirms a removal after it has saved it. The receiver then forgets the entry and the
   ticket, unless the entry has a later number or epoch. A delete keeps the entries.
6. A revert of the sender holds its messages, and begins a new stream. A revert of the receiver keeps
   its entries; entries that only the earlier state has need a ticket.
7. A sender whose new policy forbids the receiver may only ask whether the receiver has an entry or a
   ticket for it. If so, it has the message refused as usual. If not, it takes the message back.

Every delivery and confirmation stays in the network, so it can arrive at any time, and many times.
A former owner keeps sending what it had. Releasing a held message allows it one more effect.

Full outboxes (quorate_server_outbox.erl) are a second model, of servers that pass messages on:

8. A receiver whose outbox is full postpones a message, which is no attempt.
9. A message whose callback doesn't grow the outbox is admitted: if it sends nothing, or if it is
   from the server itself and sends one message.
10. The servers of any other cycle of full outboxes find that cycle, since each tells its senders for
    whom it waits. After the operator's release a server admits twice as many messages."""
import sys
from collections import namedtuple

from search import main

# queue, held: the sender's saved messages, each (stream, number, name). former: (epoch, queue).
# entries: {(stream, number, epoch, is_refused)}. effects: names, in the order of their effects.
State = namedtuple("State", "epoch stream counter sent queue held former earlier entries kept "
                            "tickets net effects returned faults problem")
MESSAGES = 2
NONE = frozenset()


def first(*faults):
    return State(1, 1, 0, 0, (), (), None, None, NONE, None, NONE, NONE, (), NONE, faults, None)


def entry_of(entries, stream):
    return next((entry for entry in entries if entry[0] == stream), None)


def without_tickets(s, streams):
    """A ticket is never issued twice, so copies with a dropped ticket are copies without one."""
    return s._replace(tickets=s.tickets - streams, net=frozenset(
        m[:4] + (False,) if m[0] == "deliver" and m[2][0][0] in streams else m for m in s.net))


def deliver(s, epoch, messages, refuses, has_ticket, broken):
    stream = messages[0][0]
    entry = entry_of(s.entries, stream)
    if not (has_ticket or broken == "no tickets"
            or entry and (entry[2] == epoch or broken == "entries of any epoch")):
        return s._replace(tickets=s.tickets | {stream})
    for _, number, name in messages:
        if entry and number <= entry[1]:
            if entry[3] and number == entry[1] and broken != "continues after a refusal":
                break
            continue
        s = s._replace(entries=s.entries - {entry} | {(stream, number, epoch, refuses)})
        return s if refuses else s._replace(effects=s.effects + (name,))
    return s


def sender_steps(s, broken):
    if s.sent < MESSAGES:
        number = (0 if broken == "numbers without epochs" else s.epoch, s.counter + 1)
        yield "send", s._replace(sent=s.sent + 1, counter=s.counter + 1,
                                 queue=s.queue + ((s.stream, number, s.sent),))
    for epoch, queue in filter(None, [(s.epoch, s.queue), s.former]):
        for stream in {message[0] for message in queue}:
            messages = tuple(message for message in queue if message[0] == stream)
            ticket = stream in s.tickets and (epoch == s.epoch or broken == "no check of the epoch")
            if broken == "not from the first":
                messages = messages[-1:]
            copies = {("deliver", epoch, messages, False, ticket)}
            if "policy" in s.faults and epoch == 2:
                copies = {("deliver", epoch, messages[:1], True, ticket)}
            elif "refusal" in s.faults:
                copies.add(("deliver", epoch, messages[:1], True, ticket))
            yield f"attempt in epoch {epoch}", s._replace(net=s.net | copies)
    for stream in {message[0] for message in s.queue}:
        _, number, name = head = next(message for message in s.queue if message[0] == stream)
        entry = entry_of(s.entries, stream)
        removed = s._replace(queue=tuple(message for message in s.queue if message != head),
                             net=s.net | {("confirm", s.epoch, stream, number)})
        is_unknown = ((not entry or broken == "forbidden despite an entry")
                      and (stream not in s.tickets or broken == "forbidden despite a ticket"))
        if (entry and entry[1] == number and entry[3] or broken == "returned after a timeout"
                or "policy" in s.faults and s.epoch == 2 and is_unknown):
            yield f"take {name} back", removed._replace(returned=s.returned | {name})
        elif entry and entry[1] >= number:
            is_lost = name not in s.effects and ~name not in s.effects
            yield f"remove {name}", removed._replace(problem="a message is lost" if is_lost else None)
            if broken == "confirmed before it is saved":
                yield "confirm", s._replace(net=removed.net)
    if s.held:
        # If the receiver still has the entry, an earlier confirmation may yet remove it.
        names = {message[2] for message in s.held}
        yield "release", s._replace(queue=s.held + s.queue, held=(), effects=tuple(
            ~name if name in names else name for name in s.effects))
        yield "discard", s._replace(held=())


def receiver_steps(s, broken):
    for m in s.net:
        if m[0] == "deliver":
            yield f"{m} arrives", deliver(s, *m[1:], broken)
            continue
        _, epoch, stream, number = m
        entry = entry_of(s.entries, stream)
        if (entry and (entry[1] <= number or broken == "forgets later numbers")
                and (entry[2] <= epoch or broken == "forgets later epochs")):
            after = s._replace(entries=s.entries - {entry})
            yield f"{m} arrives", (after if broken == "the ticket stays"
                                   else without_tickets(after, {stream}))
    # Without entries a deleted receiver is removed, which is the same as a restart.
    yield "the receiver restarts, or is deleted", without_tickets(
        s._replace(entries=NONE) if broken == "a delete drops the entries" else s, s.tickets)


def fault_steps(s, broken):
    if s.epoch == 1:
        moved = s._replace(epoch=2, former=(1, s.queue), earlier=None)
        if "policy" in s.faults:
            yield "a policy is enforced", moved
        if "takeover" in s.faults:
            yield "takeover", moved
            if not s.queue:
                yield "the deleted sender is removed", moved._replace(stream=2, counter=0)
        if "sender" in s.faults and s.earlier is None:
            yield "the sender's version is kept", s._replace(earlier=(s.counter, s.queue))
        if s.earlier:
            counter, queue = s.earlier
            runs = broken == "nothing is held"
            yield "the sender is reverted", moved._replace(
                counter=counter, queue=queue if runs else (), held=() if runs else queue,
                stream=1 if broken in ("the same stream", "numbers without epochs") else 2)
    if "receiver" in s.faults and s.kept is None:
        yield "the receiver's version is kept", s._replace(kept=s.entries)
    if s.kept is not None:
        present = NONE if broken == "numbers go down" else s.entries
        back = {(stream, number, epoch if broken == "earlier entries are trusted" else 0, refused)
                for stream, number, epoch, refused in s.kept if not entry_of(present, stream)}
        yield "the receiver is reverted", without_tickets(
            s._replace(entries=present | back, kept=None, faults=()), s.tickets)


def steps(s, broken):
    for part in (sender_steps, receiver_steps, fault_steps):
        yield from part(s, broken)


def wrong(s, _broken):
    if len(set(s.effects)) < len(s.effects):
        return "a message has two effects"
    if s.returned & set(s.effects):
        return "a message that was taken back has an effect"
    if "sender" not in s.faults and list(s.effects) != sorted(s.effects):
        return "messages are out of order"
    return s.problem


# boxes: each server's outbox, of routes: the servers that a message has yet to pass, the receiver first.
# waits: for whose full outboxes each server has learned that it waits.
Load = namedtuple("Load", "boxes waits released problem")
FULL = 2


def load(*boxes):
    return Load(boxes, (NONE,) * len(boxes), NONE, None)


def put(items, index, item):
    return items[:index] + (item,) + items[index + 1:]


def load_steps(s, broken):
    for sender, box in enumerate(s.boxes):
        if not box:
            continue
        receiver, *rest = box[0]
        grows = bool(rest) and (receiver != sender or broken == "its own messages count")
        limit = 2 * FULL if receiver in s.released and broken != "a release adds nothing" else FULL
        if (grows or broken == "every message needs space") and len(s.boxes[receiver]) >= limit:
            further = NONE if broken == "only the receiver is named" else s.waits[receiver]
            yield f"{receiver} postpones a message of {sender}", s._replace(
                waits=put(s.waits, sender, further | {receiver}),
                problem="a message to a working receiver is given back"
                if broken == "back pressure counts" else None)
        else:
            boxes = put(s.boxes, sender, box[1:])
            if rest:
                boxes = put(boxes, receiver, boxes[receiver] + (tuple(rest),))
            yield f"{receiver} takes a message of {sender}", s._replace(
                boxes=boxes, waits=put(s.waits, sender, NONE),
                released=s.released if boxes[sender] else s.released - {sender})
        if sender in s.waits[sender]:
            yield f"the work of {sender} is released", s._replace(released=s.released | {sender})


def load_wrong(s, broken):
    if any(len(box) > 2 * FULL for box in s.boxes):
        return "an outbox grows without limit"
    if any(server in s.waits[server] and box[0][0] == server for server, box in enumerate(s.boxes)):
        return "a server waits for itself"
    if any(s.boxes) and all(after == s for _, after in load_steps(s, broken)):
        return "the outboxes never drain"
    return s.problem


if __name__ == "__main__":
    sys.exit(main(
        ("takeovers, deletes and refusals", first("takeover", "refusal"), steps, wrong,
         ["no tickets", "no check of the epoch", "the ticket stays", "not from the first",
          "continues after a refusal", "returned after a timeout", "confirmed before it is saved",
          "forgets later numbers", "a delete drops the entries"]),
        ("a revert of the sender", first("sender"), steps, wrong,
         ["nothing is held", "the same stream", "numbers without epochs", "entries of any epoch",
          "forgets later epochs"]),
        ("a revert of the receiver", first("receiver"), steps, wrong,
         ["numbers go down", "earlier entries are trusted"]),
        ("a policy forbids the receiver", first("policy"), steps, wrong,
         ["forbidden despite an entry", "forbidden despite a ticket"]),
        ("a chain of full outboxes", load(((1, 2, 3),) * FULL, ((2, 3),) * FULL, ((3,),) * FULL, ()),
         load_steps, load_wrong, ["back pressure counts"]),
        ("a full outbox of messages to itself", load(((0, 0),) * FULL), load_steps, load_wrong,
         ["its own messages count", "every message needs space"]),
        ("a cycle of full outboxes", load(((1, 2),) * FULL, ((2, 0),) * FULL, ((0, 1),) * FULL),
         load_steps, load_wrong, ["only the receiver is named", "a release adds nothing"])))
