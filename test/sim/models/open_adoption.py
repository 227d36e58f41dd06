"""A successor serves an id while it still adopts the rows of its predecessor (see adoption.py).

  An id outside the registry is absent only if the log has its removal, or a read has found neither
  an entry nor a row that is due, and its bucket hasn't changed since that read began.
  A row is due if its id has no sandbox, no removal, no entry, and no tombstone from after its birth.
  The walk and any call propose ADOPT for such a row. The log refuses ADOPT if the bucket has changed
  since the read, or the id has a removal, or the adoption has ended.
  During the adoption each removal gets a tombstone, and no tombstone is dropped.
  A second removal of the id then replaces the first, so the BURY of an older tombstone doesn't end it.
  The leader's scan, which deletes the rows that the log doesn't know, waits for the end.

Reads and commands arrive at any time, and ADOPT more than once. A change of the leader loses the
deletion of a row, which is not acknowledged until it is done. The next takeover may come at any
time. A recovery loses a creation that came after the last tombstone."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("empty_bucket_proves", "read_ignores_rows", "no_tombstone", "tombstone_is_dropped",
          "tombstone_is_ignored", "adopt_ignores_removal", "adopt_ignores_bucket",
          "adopt_after_the_end", "scan_is_early", "any_tombstone_counts",
          "second_removal_is_ignored")
BIRTH_MAX, TAKEOVERS_MAX = 2, 1

# Sandboxes of the id are numbered by birth; 0: none. `live` is the sandbox that callers may expect.
# `item` is ("entry" or "tombstone", the last birth by then), `read` is
# (row, item, has its bucket changed since). `bury` is the last birth of the tombstone that awaits BURY.
State = namedtuple("State", "adopting walked live births registry evicted removal row item deletes "
                            "read adopt bury takeovers problem",
                   defaults=(True, False, 1, 1, 0, 0, 0, 1, None, False, None, None, 0, 0, None))


def is_due(s, row, item, broken):
    if item is not None and item[0] == "tombstone" and broken != "tombstone_is_ignored" and (
            item[1] >= row or broken == "any_tombstone_counts"):
        return False
    return bool(row) and not s.registry and not s.removal and not is_entry(s, item)


def is_entry(s, item):
    return item is not None and item[0] == "entry" and bool(s.evicted)


def change_bucket(s):
    return s._replace(read=s.read and (*s.read[:2], True), adopt=s.adopt and (s.adopt[0], True))


def create(s):
    if s.live:
        return s._replace(problem="a key looks new")
    birth = s.births + 1
    return s._replace(births=birth, live=birth, registry=birth, row=birth) if birth <= BIRTH_MAX else s


def read_steps(s, broken):
    yield "a read", s._replace(read=(s.row, s.item, False))
    if s.read is None:
        return
    row, item, has_changed = s.read
    after = s._replace(read=None)
    if s.adopting and is_due(s, row, item, broken):
        yield "ADOPT is proposed", after._replace(adopt=(row, has_changed))
        if broken != "read_ignores_rows":
            return
    elif s.adopting:
        yield "the walk passes the row", after._replace(walked=True)
    if not s.registry and not has_changed and not is_entry(s, item):
        yield "create", create(after)


def log_steps(s, broken):
    if s.adopt is not None:
        birth, has_changed = s.adopt
        is_refused = (s.registry or (s.removal and broken != "adopt_ignores_removal")
                      or (has_changed and broken != "adopt_ignores_bucket")
                      or (not s.adopting and broken != "adopt_after_the_end"))
        if not is_refused:
            yield "ADOPT", s._replace(registry=birth)
    if s.registry:
        is_marked = s.item is not None and s.item[0] == "entry"
        buries = is_marked or (s.adopting and broken != "no_tombstone")
        if s.removal:
            buries = s.adopting and broken != "second_removal_is_ignored"
        yield "remove", s._replace(registry=0, live=0, deletes=True,
                                   removal=s.registry if buries else s.removal)
        if not s.removal:
            yield "evict", change_bucket(s._replace(registry=0, evicted=s.registry,
                                                    item=("entry", s.registry)))
    elif s.evicted:
        yield "LOAD", s._replace(registry=s.evicted, evicted=0)
    elif s.removal or not s.adopting or broken == "empty_bucket_proves":
        yield "create without a read", create(s)
    if s.removal:
        yield "a tombstone is written", s._replace(item=("tombstone", s.births), bury=s.births)
    if 0 < s.removal <= s.bury:
        yield "BURY", change_bucket(s._replace(removal=0, bury=0))
    if s.adopting and s.walked:
        yield "ADOPTED", s._replace(adopting=False)


def steps(s, broken):
    yield from read_steps(s, broken)
    yield from log_steps(s, broken)
    is_unknown = not s.registry and not s.evicted
    if is_unknown and (s.deletes or not s.adopting or broken == "scan_is_early"):
        yield "the row is deleted", s._replace(row=0, deletes=False)
    if s.item is not None and s.item[0] == "tombstone" and (
            not s.adopting or broken == "tombstone_is_dropped"):
        yield "the tombstone is dropped", s._replace(item=None)
    yield "another leader", s._replace(deletes=False, walked=False)
    if s.adopting and not s.removal and s.item == ("tombstone", s.registry - 1):
        yield "a recovery loses the creation", s._replace(registry=0, walked=False, deletes=False,
                                                          read=None, adopt=None)
    if s.takeovers < TAKEOVERS_MAX:
        yield "another takeover", State(live=s.row, births=s.births, row=s.row,
                                        takeovers=s.takeovers + 1)


def wrong(s, _broken):
    if s.live and s.row != s.live:
        return "a state is lost"
    if s.registry and s.evicted:
        return "a row hides an evicted sandbox"
    if (s.registry or s.evicted) not in (0, s.live):
        return "a removed sandbox is back"
    if s.live and not s.adopting and not s.registry and not s.evicted:
        return "the adoption has left out a sandbox"
    return s.problem


if __name__ == "__main__":
    sys.exit(main(("open_adoption", State(), steps, wrong, BROKEN)))
