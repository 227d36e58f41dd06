"""An owner's write is delayed until its sandbox was evicted, its set has moved, and it was loaded.

  A record's stamp is the number of the set that its write was sent to, and then its seq.
  A set of evicted states moves without writing its states again, so their stamps stay.
  A write is stored by each replica whose stamp is lower, and a read takes the highest stamp.
  So a write that is sent to a later set first asks a majority, and ends if that has a higher seq.
  It does so whether it begins there, or follows the state from the earlier set.

The owner has given up on write 1, and write 2 is acknowledged. evicted_moves.py has the move."""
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


if __name__ == "__main__":
    FIRST = stored(State((Stamp(0, 0),) * len(REPLICAS), 0, "delayed", 0), MAJORITIES[0],
                   Stamp(0, ACKNOWLEDGED))
    sys.exit(main(("late_writes", FIRST, steps, wrong,
                   ("begins_without_asking", "follows_without_asking", "asks_one_replica"))))
