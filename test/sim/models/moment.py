#!/usr/bin/env python3
"""A backup of a cluster in use is one moment: the rules, and a search for what breaks them.

THE RULES
  watching  Before the copy, each member that can coordinate a write begins to watch. It reports
            the id of each write and seal that ends, and whether any write has begun or ended.
            The backup's member also watches the log, for creations and deletions.
  rounds    After the copy, each round makes a linearizable read, collects the reports, and reads
            their ids again.
  the end   The backup is one moment if no write has begun or ended in two rounds in a row, and
            the log has not changed an id since the last round has handed it out.
  losses    The watch is lost if a member restarts, or if another member appears.

The pause is no rule here. It only makes quiet rounds likely, so it may end at any time.

The promise: if the backup has a change, it has all that were acknowledged before that change began.
A write also brings the writes that a seal had found after their timeout: the new owner sends their
messages. So timeouts are modelled only between the two writes.
Run: moment.py [NAME ...]
"""
import sys
from typing import NamedTuple

from search import main

# The id that each change concerns. The members X and Y coordinate the two writes.
IDS = {"write a": "a", "write b": "b", "delete b": "b", "create c": "c"}
MEMBERS = {"write a": "X", "write b": "Y"}
NONE = frozenset()


class State(NamedTuple):
    changes: tuple                # those of this configuration
    causes: frozenset = NONE      # (change, what was known when it began)
    open: frozenset = NONE        # writes that their member still waits for
    stored: frozenset = NONE
    known: frozenset = NONE
    unapplied: tuple = ()         # the end of the log, which the backup's member lacks
    watchers: frozenset = NONE
    reports: frozenset = NONE     # (member, id); the id None: a write has begun or ended
    step: str = "before"          # "reads", "collects", "moment", "lost"
    due: frozenset = NONE         # ids to read, or members to ask
    changed: frozenset = NONE     # collected, with None
    given: frozenset = NONE
    is_overtaken: bool = False    # the log has changed a given id
    quiet: int = 0
    backup: frozenset = NONE


def report(state, member, *ids):
    if member not in state.watchers:
        return state
    return state._replace(reports=state.reports | {(member, id) for id in ids})


def may_coordinate(state, member, broken):
    return (not state.watchers or member in state.watchers
            or broken == "a new member is overlooked")


def applied(state, count):
    ids = {IDS[change] for change in state.unapplied[:count]} if state.watchers else NONE
    return state._replace(unapplied=state.unapplied[count:], changed=state.changed | ids,
                          is_overtaken=state.is_overtaken or bool(ids & state.given))


def write_steps(state, change, broken):
    member, id = MEMBERS[change], IDS[change]
    ended = report(state, member, None, *(() if broken == "reported at its beginning" else (id,)))
    ended = ended._replace(open=state.open - {change})
    if change not in state.stored:
        yield f"{change} is stored", state._replace(stored=state.stored | {change})
    if change in state.open:
        if MEMBERS.keys() >= set(state.changes):
            yield f"{change} times out", ended
        if change in state.stored:
            yield f"{change} is acknowledged", ended._replace(known=state.known | {change})
    elif change in state.stored - state.known and may_coordinate(state, member, broken):
        sealed = state if broken == "seals are not reported" else report(state, member, id)
        yield f"a seal finds {change}", sealed._replace(known=state.known | {change})


def cluster_steps(state, broken):
    begun = {change for change, _ in state.causes}
    for change in state.changes:
        after = state._replace(causes=state.causes | {(change, state.known)})
        if change in begun and change in MEMBERS:
            yield from write_steps(state, change, broken)
        elif change in MEMBERS and may_coordinate(state, MEMBERS[change], broken):
            ids = {"only ends count": (), "reported at its beginning": (None, IDS[change])}
            after = report(after, MEMBERS[change], *ids.get(broken, (None,)))
            yield f"{change} begins", after._replace(open=state.open | {change})
        elif change not in begun and change not in MEMBERS:
            yield f"{change} is committed", after._replace(
                stored=state.stored | {change}, known=state.known | {change},
                unapplied=state.unapplied + (change,))
    if state.step == "reads" and state.quiet == 0 and not state.due and not state.reports:
        yield "b wakes, and is sealed", report(state, "Y", "b")
    if state.unapplied:
        yield "the backup's member applies an entry", applied(state, 1)
    if "X" in state.watchers and "write a" in state.changes:
        yield "X restarts", state._replace(
            reports=frozenset(each for each in state.reports if each[0] != "X"),
            open=state.open - {"write a"},
            step=state.step if broken == "a restart keeps the watch" else "lost")


def answered(state, broken):
    quiet = 0 if None in state.changed else min(state.quiet + 1, 2)
    if (quiet >= (1 if broken == "one quiet round is enough" else 2)
            and (not state.is_overtaken or broken == "the log may overtake a round")):
        return state._replace(step="moment")
    ids = state.changed - {None}
    return state._replace(step="reads", due=ids, given=ids, changed=NONE, is_overtaken=False,
                          quiet=quiet)


def backup_steps(state, broken):
    caught_up = applied(state, len(state.unapplied))
    if state.step == "before":
        for watchers in ("XY", "Y") if "write a" in set(state.changes) - state.open else ("XY",):
            yield f"{' and '.join(watchers)} watch", caught_up._replace(
                watchers=frozenset(watchers), step="reads",
                due=frozenset(IDS[change] for change in state.changes))
    elif state.step == "reads":
        for id in state.due:
            found = {change for change in state.stored if IDS[change] == id}
            yield f"the backup reads {id}", caught_up._replace(
                due=state.due - {id}, backup=state.backup | found)
        if not state.due:
            after = state if broken == "no linearizable read" else caught_up
            yield "a round begins", after._replace(step="collects", due=state.watchers)
    elif state.due:
        for member in state.due:
            own = {each for each in state.reports if each[0] == member}
            yield f"{member} reports", state._replace(
                due=state.due - {member}, reports=state.reports - own,
                changed=state.changed | {id for _, id in own})
    else:
        yield "the round is answered", answered(state, broken)


def steps(state, broken):
    if state.step not in ("moment", "lost"):
        yield from cluster_steps(state, broken)
        yield from backup_steps(state, broken)


def wrong(state, _):
    # A deletion makes up for the write that it follows.
    has = state.backup | ({"write b"} if "delete b" in state.backup else NONE)
    for change, causes in sorted(state.causes) if state.step == "moment" else ():
        if change in state.backup and not causes <= has:
            return f"the backup has '{change}', but not '{min(causes - has)}'"
    return None


if __name__ == "__main__":
    sys.exit(main(
        ("two writes", State(("write a", "write b")), steps, wrong,
         ("reported at its beginning", "seals are not reported", "a restart keeps the watch",
          "a new member is overlooked", "one quiet round is enough", "only ends count")),
        ("a write and the log", State(("write b", "delete b", "create c")), steps, wrong,
         ("the log may overtake a round", "no linearizable read"))))
