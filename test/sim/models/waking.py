#!/usr/bin/env python3
"""The state of a sleeping sandbox is sealed while the grant to its next owner is still being
committed: the rules, and a search for what breaks them.

A, B and C store one state. Owner 1 has saved value 1, and sleeps. Value 2 is a further write of
its epoch: one that is in doubt, or one that another node sends with `replicate_state`, of which
the owner knows nothing. Each later owner writes one greater value; a restore or a rollback is such
a write. Ballots and the steps of a move are in rehoming.cpp, and takeovers in takeover.py.

THE RULES
  begin      A member may begin an early seal if the sandbox sleeps by its log, and its state
             doesn't move. The epoch of that seal is the index that the member has applied. It is
             above that of each earlier owner, and below that of each later one.
  seal       It runs as any seal: a majority promises, and gets its newest value under the seal's
             epoch. Nothing is written if ALL replicas have promised and agree.
  use        An owner starts with the result once the seal is complete, if it directly follows the
             owner that went to sleep, and no move has begun in between. Otherwise its member
             seals under the owner's epoch.
  move       Promises stay behind. So the next replicas get a version below the greatest promise
             under the epoch of that promise, but at most under the owner's epoch. A seal that
             follows the state asks for promises again.
  recovery   The log may lose its last grant. It continues with a greater index.

THE NETWORK  Writes and requests arrive late, repeatedly, or never. The proposal that has caused
an early seal may be lost, so a grant need not follow.

The first two broken rules are why a wake needs a promise, and waits for it, even after a sleep
with no write in doubt.
"""
import sys
from itertools import combinations
from typing import NamedTuple

from search import main

NAMES = "ABC"
MAJORITIES = tuple(combinations(range(3), 2))


class Replica(NamedTuple):
    promised: int = 0
    version: tuple = (0, 0)
    value: int = 0


class Seal(NamedTuple):
    epoch: int
    follows: int                    # the epoch that went to sleep
    is_granted: bool = False        # the present owner may use it
    has_moved: bool = False
    answers: tuple = (None,) * 3    # (version, value) of those that have promised
    value: int = 0                  # 0: not chosen yet
    stored: frozenset = frozenset()
    is_complete: bool = False


class Write(NamedTuple):
    version: tuple
    value: int
    acks: frozenset = frozenset()


class State(NamedTuple):
    left: tuple                     # the events that may still happen
    replicas: tuple = (Replica(1, (1, 1), 1),) * 3
    index: int = 2
    epoch: int = 1
    status: str = "sleeping"        # starting, running, unplaced
    mover: int = 0                  # the owner's epoch when the open move began
    early: Seal = None
    writes: tuple = (Write((1, 2), 2),)
    floor: int = 1                  # the greatest value that was acknowledged, read or started with
    dropped: frozenset = frozenset()  # writes that an owner has started without
    fault: str = None


def spend(s, event, **changes):
    at = s.left.index(event)
    return s._replace(left=s.left[:at] + s.left[at + 1:], **changes)


def put(items, at, item):
    return items[:at] + (item,) + items[at + 1:]


def newest(s, majority):
    return max(s.replicas[i][1:] for i in majority)


def stored(replica, version, value):
    """The replica after a write, or None if it refuses."""
    if version[0] < replica.promised or version < replica.version:
        return None
    return Replica(version[0], version, value)


def sealed(s, epoch, majority):
    """The replicas after a whole seal, or None if it is refused."""
    after = stored(Replica(), (epoch, 0), newest(s, majority)[1])
    if any(s.replicas[i].promised > epoch for i in majority):
        return None
    return tuple(after if i in majority else s.replicas[i] for i in range(3))


def started(s, value):
    """The owner runs, and sends its write."""
    own = Write((s.epoch, 1), s.writes[-1].value + 1)
    return s._replace(
        status="running", floor=max(s.floor, value), writes=s.writes + (own,),
        dropped=s.dropped | {write.value for write in s.writes if write.value > value},
        fault="an owner starts with an outdated state" if value < s.floor else s.fault)


def write_steps(s):
    for at, write in enumerate(s.writes):
        for i in range(3):
            after = stored(s.replicas[i], write.version, write.value)
            if after is not None:
                acks = write.acks | {i}
                yield f"{NAMES[i]} stores {write.value}", s._replace(
                    replicas=put(s.replicas, i, after),
                    writes=put(s.writes, at, write._replace(acks=acks)),
                    floor=max(s.floor, write.value) if len(acks) > 1 else s.floor)
    for i, j in MAJORITIES:
        if s.replicas[i][1:] == s.replicas[j][1:] and s.replicas[i].value > s.floor:
            yield f"a reader sees {s.replicas[i].value}", s._replace(floor=s.replicas[i].value)


def begin_steps(s, broken):
    may_begin = s.status == "sleeping" or (broken == "seals_a_running_owner" and s.status == "running")
    if "early" in s.left and may_begin and (not s.mover or broken == "begins_during_a_move"):
        index = s.index + 1  # another entry comes first, so that no two seals need ballots
        epoch = {"epoch_of_the_proposal": index + 2,
                 "epoch_after_the_last_owner": s.epoch + 1}.get(broken, index)
        yield (f"an early seal begins at {epoch}",
               spend(s, "early", index=index, early=Seal(epoch, s.epoch)))


def query_steps(s, seal, broken):
    for i, replica in enumerate(s.replicas):
        if seal.answers[i] is None and replica.promised <= seal.epoch:
            yield f"{NAMES[i]} promises {seal.epoch}", s._replace(
                replicas=put(s.replicas, i, replica._replace(promised=seal.epoch)),
                early=seal._replace(answers=put(seal.answers, i, replica[1:])))
    answers = [answer for answer in seal.answers if answer is not None]
    if len(answers) > 1:
        chosen = seal._replace(answers=(None,) * 3, value=max(answers)[1])
        yield f"the early seal writes {chosen.value}", s._replace(early=chosen)
        if len(set(answers)) == 1 and (len(answers) == 3 or broken == "majority_keeps"):
            yield (f"the early seal keeps {chosen.value}",
                   s._replace(early=chosen._replace(is_complete=True)))


def store_steps(s, seal):
    for i, replica in enumerate(s.replicas):
        after = stored(replica, (seal.epoch, 0), seal.value)
        if after is not None:
            acks = seal.stored | {i}
            yield f"{NAMES[i]} stores the early seal's {seal.value}", s._replace(
                replicas=put(s.replicas, i, after),
                early=seal._replace(stored=acks if len(acks) < 2 else frozenset(),
                                    is_complete=len(acks) > 1))


def grant_steps(s, broken):
    if "grant" not in s.left or s.status not in ("sleeping", "unplaced"):
        return
    early = s.early
    if early is not None:
        is_next = early.follows == s.epoch or broken == "any_later_owner"
        is_unmoved = not early.has_moved or broken == "moves_are_ignored"
        early = early._replace(is_granted=is_next and is_unmoved)
    after = spend(s, "grant", index=s.index + 1, epoch=s.index + 1, status="starting", early=early)
    yield f"log: owner {after.epoch}", after
    # The owner has reported that {1, 1} was its last write, and that is what A has.
    if s.status == "sleeping" and s.replicas[0].version == (1, 1) and s.epoch == 1:
        if broken == "no_promise_after_a_clean_sleep":
            yield f"log: owner {after.epoch}, who starts with A's replica", started(after, 1)
        if broken == "promise_is_not_waited_for" and early is not None and early.answers[0]:
            yield f"log: owner {after.epoch}, who starts with A's answer", started(after, 1)


def start_steps(s):
    early = s.early
    if early is not None and early.is_complete and early.is_granted:
        yield f"owner {s.epoch} starts with the early seal's {early.value}", started(s, early.value)
    for majority in MAJORITIES:
        replicas = sealed(s, s.epoch, majority)
        if replicas is not None:
            value = replicas[majority[0]].value
            yield (f"owner {s.epoch} seals, and starts with {value}",
                   started(s._replace(replicas=replicas), value))


def move_steps(s, broken):
    if "move" in s.left and not s.mover:
        early = s.early and s.early._replace(has_moved=True)
        yield "log: a move begins", spend(s, "move", index=s.index + 1, mover=s.epoch, early=early)
    for majority in MAJORITIES if s.mover else ():
        version, value = newest(s, majority)
        epoch = min(max(s.replicas[i].promised for i in majority), s.mover)
        if version[0] < epoch and broken != "move_forgets_the_promise":
            version = (epoch, 0)
        copy = Replica(version[0], version, value)
        # Requests follow the state, and count from the beginning.
        early = s.early and s.early._replace(answers=(None,) * 3, stored=frozenset())
        if early and not early.is_complete and broken != "follows_without_promises":
            early = early._replace(value=0)
        writes = tuple(write._replace(acks=frozenset()) for write in s.writes)
        for last in (copy, Replica()):
            yield f"log: {value} has moved to new replicas", s._replace(
                replicas=(copy, copy, last), mover=0, early=early, writes=writes)


def other_steps(s):
    if s.status in ("starting", "running") and "grant" in s.left:
        yield "log: the owner is lost", s._replace(status="unplaced")
    if s.status == "running" and "grant" in s.left:
        yield "log: the owner sleeps", s._replace(status="sleeping", index=s.index + 1)
    if s.status == "running" and "recovery" in s.left:
        yield (f"a recovery loses the grant of {s.epoch}",
               s._replace(left=("early", "grant"), status="sleeping", epoch=1, early=None))
    for majority in MAJORITIES if s.status == "sleeping" and "export" in s.left else ():
        replicas = sealed(s, s.index + 1, majority)
        if replicas is not None:
            yield ("another member, a merge or a final backup seals",
                   spend(s, "export", index=s.index + 1, replicas=replicas))


def simplified(s):
    """Forgets what can't matter any more, so that equal states are searched once."""
    writes = tuple(w._replace(acks=frozenset()) if w.value <= s.floor else w for w in s.writes)
    return s._replace(writes=writes)


def steps(s, broken):
    return ((name, simplified(after)) for name, after in all_steps(s, broken))


def all_steps(s, broken):
    yield from write_steps(s)
    yield from begin_steps(s, broken)
    if s.early is not None and not s.early.is_complete:
        yield from store_steps(s, s.early) if s.early.value else query_steps(s, s.early, broken)
    yield from grant_steps(s, broken)
    if s.status == "starting":
        yield from start_steps(s)
    yield from move_steps(s, broken)
    yield from other_steps(s)


def wrong(s, _broken):
    if s.fault is not None:
        return s.fault
    if s.floor in s.dropped:
        return "an acknowledged write is lost"
    for majority in MAJORITIES:
        value = newest(s, majority)[1]
        if value < s.floor:
            return "a read misses an acknowledged write"
        if value in s.dropped:
            return "a write returns that an owner has started without"
    if s.status in ("starting", "running") and any(r.promised > s.epoch for r in s.replicas):
        return "a replica refuses the owner"
    return None


def lagging(*events):
    """C has no state at first."""
    state = State(events)
    return state._replace(replicas=state.replicas[:2] + (Replica(),))


if __name__ == "__main__":
    sys.exit(main(
        ("one_wake", State(("early", "grant", "export")), steps, wrong,
         ("no_promise_after_a_clean_sleep", "promise_is_not_waited_for", "majority_keeps",
          "epoch_of_the_proposal", "seals_a_running_owner")),
        ("a_lagging_replica", lagging("early", "grant"), steps, wrong, ()),
        ("a_move", State(("early", "grant", "move")), steps, wrong,
         ("begins_during_a_move", "moves_are_ignored", "move_forgets_the_promise",
          "follows_without_promises")),
        ("two_owners", State(("early", "grant", "grant")), steps, wrong, ("any_later_owner",)),
        ("a_recovery", State(("early", "grant", "recovery")), steps, wrong,
         ("epoch_after_the_last_owner",))))
