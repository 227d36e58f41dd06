"""A late write is sent to a replica set with a higher number than that of a newer write.

  A record's stamp is the number of the set that its write was sent to, and then its seq.
  A write is stored by each replica whose stamp is lower, and a read takes the highest stamp.

late_writes: an owner has given up on write 1, and write 2 is acknowledged. The sandbox is evicted,
its set moves (evicted_moves.py), and it is loaded. Then write 1 arrives.

  A set of evicted states moves without writing its states again, so their stamps stay.
  So a write that is sent to a later set first asks a majority, and ends if that has a higher seq.
  It does so whether it begins there, or follows the state from the earlier set.

late_reads: a sandbox whose state has moved is removed, and its id gets a new sandbox, whose set has
the number 0. A read of the first sandbox finds a write of the second, and writes it back.

  A replica whose log has the second sandbox refuses requests for the first.
  A replica whose log lacks the epoch of its record takes no write that lowers its seq.
  In requests for the second sandbox, a set from before its creation counts as 0.

last_writes: the log has evicted a sandbox, but replicas that lag still take a write to it.
Meanwhile a round copies the state to a new replica. It does so only once.

  A replica takes no write after it has applied the eviction, and answers no round before that."""
import sys
from collections import namedtuple
from itertools import combinations

from search import main

REPLICAS = range(3)
MAJORITIES = tuple(combinations(REPLICAS, 2))
LATE, ACKNOWLEDGED = 1, 2

Stamp = namedtuple("Stamp", "set seq")
# `late` is the phase of the late write, and `late_set` the set that it is sent to.
State = namedtuple("State", "stamps set late late_set")


def stored(s, replicas, stamp):
    return s._replace(stamps=tuple(max(own, stamp) if replica in replicas else own
                                   for replica, own in enumerate(s.stamps)))


def newest(s, replicas):
    return max(s.stamps[replica] for replica in replicas)


def write_steps(s, broken):
    if s.late == "delayed":
        asks = s.set > 0 and broken != "begins_without_asking"
        yield "the late write begins", s._replace(late="asks" if asks else "stores", late_set=s.set)
    elif s.late != "refused" and s.late_set < s.set:
        phase = "stores" if broken == "follows_without_asking" else "asks"
        yield "it follows the state", s._replace(late=phase, late_set=s.set)
    elif s.late == "asks":
        for some in combinations(REPLICAS, 1) if broken == "asks_one_replica" else MAJORITIES:
            phase = "refused" if newest(s, some).seq > LATE else "stores"
            yield f"it asks {some}", s._replace(late=phase)
    if s.late == "stores" and s.late_set == s.set:
        for replica in REPLICAS:
            yield f"it reaches {replica}", stored(s, (replica,), Stamp(s.set, LATE))


def steps(s, broken):
    yield from write_steps(s, broken)
    if s.set < 2:
        yield "EVICT, the set moves, LOAD", s._replace(set=s.set + 1)
    for some in MAJORITIES:
        for replica in REPLICAS:
            yield (f"a read of {some} writes back to {replica}",
                   stored(s, (replica,), Stamp(s.set, newest(s, some).seq)))


def wrong(s, _broken):
    is_lost = any(newest(s, some).seq != ACKNOWLEDGED for some in MAJORITIES)
    return "a read misses the acknowledged write" if is_lost else None


# `informed` are the replicas whose logs have the second sandbox, and `found` is the read's seq.
Reused = namedtuple("Reused", "stamps informed acknowledged found")


def as_seen_by_successor(s, broken):
    if broken == "earlier_set_counts":
        return s
    return s._replace(stamps=tuple(Stamp(0, own.seq) for own in s.stamps))


def reused_steps(s, broken):
    for replica, own in enumerate(s.stamps):
        yield f"{replica} applies the log", s._replace(informed=s.informed | {replica})
        if not s.found:
            yield f"the late read finds the write of {replica}", s._replace(found=own.seq)
        elif (broken == "predecessor_is_served" if replica in s.informed
              else s.found >= own.seq or broken == "lagging_replica_goes_back"):
            yield f"it writes back to {replica}", stored(s, (replica,), Stamp(1, s.found))
    seq = s.acknowledged + 1
    for some in MAJORITIES if seq <= ACKNOWLEDGED else ():
        if newest(as_seen_by_successor(s, broken), some) < Stamp(0, seq):
            stamps = tuple(Stamp(0, seq) if replica in some else own
                           for replica, own in enumerate(s.stamps))
            yield f"write {seq} reaches {some}", s._replace(stamps=stamps, acknowledged=seq)


def reused_wrong(s, broken):
    seen = as_seen_by_successor(s, broken)
    is_lost = any(newest(seen, some).seq != s.acknowledged for some in MAJORITIES)
    return "a read misses the acknowledged write" if is_lost else None


# Sets of replicas: those that have applied the eviction, have the write, and have answered the round.
Evicted = namedtuple("Evicted", "informed written asked is_copied")


def evicted_steps(s, broken):
    for replica in REPLICAS:
        is_informed = replica in s.informed
        yield f"{replica} applies the eviction", s._replace(informed=s.informed | {replica})
        if not is_informed or broken == "evicted_state_changes":
            yield f"the write reaches {replica}", s._replace(written=s.written | {replica})
        if is_informed or broken == "lagging_replica_answers":
            yield f"the round asks {replica}", s._replace(
                asked=s.asked | {replica}, is_copied=s.is_copied or replica in s.written)


def evicted_wrong(s, _broken):
    is_lost = len(s.written) > 1 and len(s.asked) > 1 and not s.is_copied
    return "the copy lacks the acknowledged write" if is_lost else None


if __name__ == "__main__":
    EMPTY = (Stamp(0, 0),) * len(REPLICAS)
    FIRST = stored(State(EMPTY, 0, "delayed", 0), MAJORITIES[0], Stamp(0, ACKNOWLEDGED))
    sys.exit(main(("late_writes", FIRST, steps, wrong,
                   ("begins_without_asking", "follows_without_asking", "asks_one_replica")),
                  ("late_reads", Reused(EMPTY, frozenset(), 0, 0), reused_steps, reused_wrong,
                   ("predecessor_is_served", "lagging_replica_goes_back", "earlier_set_counts")),
                  ("last_writes", Evicted(frozenset(), frozenset(), frozenset(), False),
                   evicted_steps, evicted_wrong,
                   ("evicted_state_changes", "lagging_replica_answers"))))
