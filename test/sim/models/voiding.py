"""Two ids of one bucket are evicted to a database that takes no tombstones (see eviction.py).

  An entry counts if its id has neither a sandbox nor a removal, its bucket isn't empty, and its
  version is not below the bucket's floor.
  VOID_ENTRIES ends a removal in an empty bucket, and raises the floor above the removal's epoch,
  but not above an open MARK.

Commands and writes arrive at any time, and several commands may have the same index."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("floor_stays", "bucket_not_empty", "floor_above_mark", "removal_at_floor")
LOG_MAX = 4

Id = namedtuple("Id", "place removal sent stored", defaults=("registry", 0, 0, 0))
State = namedtuple("State", "index marked floor ids", defaults=(1, 0, 0, (Id(), Id())))


def is_empty(s):
    return all(each.place != "evicted" for each in s.ids)


def id_steps(s, one, broken):
    yield "its entry is stored", s, one._replace(stored=one.sent)
    if one.place != "registry":
        yield "LOAD or create", s, one._replace(place="registry")
    else:
        yield "remove", s, one._replace(place="gone", removal=one.removal or s.index)
        if not one.removal and s.index > s.marked:
            yield "MARK", s._replace(marked=s.index), one._replace(sent=s.index)
        if not one.removal and s.marked and one.stored == s.marked:
            yield "EVICT", s._replace(marked=0), one._replace(place="evicted")
    floor = s.index if broken == "floor_above_mark" else s.marked or s.index
    if (0 < one.removal < floor + (broken == "removal_at_floor")
            and (is_empty(s) or broken == "bucket_not_empty")):
        after = s if broken == "floor_stays" else s._replace(floor=max(s.floor, floor))
        yield "VOID_ENTRIES", after, one._replace(removal=0)


def steps(s, broken):
    if s.index < LOG_MAX:
        yield "the next log entry", s._replace(index=s.index + 1)
    yield "the MARK is closed", s._replace(marked=0)
    for i, one in enumerate(s.ids):
        for name, after, changed in id_steps(s, one, broken):
            yield f"{i}: {name}", after._replace(ids=s.ids[:i] + (changed,) + s.ids[i + 1:])


def wrong(s, _broken):
    for one in s.ids:
        counts = not one.removal and not is_empty(s) and one.stored >= max(1, s.floor)
        if one.place == "evicted" and not counts:
            return "an evicted sandbox has no entry"
        if one.place == "gone" and counts:
            return "a removed sandbox is back"
    return None


if __name__ == "__main__":
    sys.exit(main(("voiding", State(), steps, wrong, BROKEN)))
