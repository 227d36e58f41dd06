"""Two ways in which evicted states outlive the loss of a majority.

A set moves from its survivors:
  BEGIN    names the next replicas, which include all survivors.
  A round  gives a member the newest version of all survivors.
  FINISH   needs a round from all new replicas, and from a majority of the next replicas.

A survivor's log stands in for entries that its store lacks:
  The last EVICT or BURY of an id gives an entry or a tombstone.
  An entry counts only if the survivor has a state. Without an entry the id is lost, not new."""
import sys
from collections import namedtuple
from itertools import product

from search import main

SURVIVORS, NEXT = "ABC", "ABCD"

Move = namedtuple("Move", "versions reports is_over", defaults=(None, frozenset(), False))
MOVE_BROKEN = ("one_survivor_suffices", "survivors_need_no_round")


def move_steps(s, broken):
    if s.versions is None:
        for had in product((1, 2), repeat=len(SURVIVORS)):
            yield f"BEGIN, the survivors have {had}", s._replace(versions=had + (0,))
        return
    if s.is_over:
        return
    for at, member in enumerate(NEXT):
        for sources in SURVIVORS if broken == "one_survivor_suffices" else [SURVIVORS]:
            newest = max(s.versions[NEXT.index(m)] for m in sources + member)
            yield f"{member} copies from {sources}", s._replace(
                versions=s.versions[:at] + (newest,) + s.versions[at + 1:], reports=s.reports | {member})
    if s.reports >= set(NEXT) - set(SURVIVORS) and (
            len(s.reports) > len(NEXT) // 2 or broken == "survivors_need_no_round"):
        yield "FINISH", s._replace(is_over=True)


def move_wrong(s, _broken):
    if s.is_over and s.versions.count(max(s.versions)) <= len(NEXT) // 2:
        return "the newest surviving version is on no majority"
    return None


# Items are ("entry" or "tombstone", version). `replayed` is from the log since the last snapshot.
Replay = namedtuple("Replay", "index sandbox stored replayed has_state answer",
                    defaults=(1, "none", None, None, False, None))
REPLAY_BROKEN = ("log_gives_no_entries", "log_gives_no_tombstones", "entry_needs_no_state")


def written(s, name, sandbox, item):
    after = s._replace(index=s.index + 1, sandbox=sandbox, replayed=item)
    yield name, after._replace(stored=item)
    yield f"{name}, without this member's store", after


def recovered(s, broken):
    item = s.replayed
    if item and item[0] == "entry":
        counts = broken != "log_gives_no_entries" and (s.has_state or broken == "entry_needs_no_state")
    else:
        counts = broken != "log_gives_no_tombstones"
    item = item if item and counts else s.stored
    if item and item[0] == "entry":
        return "state" if s.has_state else "empty"
    return "lost" if s.sandbox == "evicted" else "new"


def replay_steps(s, broken):
    if s.answer or s.index > 5:
        return
    if s.sandbox in ("none", "evicted"):
        yield "create or LOAD, and write", s._replace(sandbox="loaded", has_state=True, replayed=None)
        yield "create or LOAD, and write without this member", s._replace(sandbox="loaded", replayed=None)
        yield "a snapshot", s._replace(replayed=None)
        yield "recover", s._replace(answer=recovered(s, broken))
    else:
        yield from written(s, "EVICT", "evicted", ("entry", s.index))
        yield from written(s._replace(has_state=False), "remove, BURY", "none", ("tombstone", s.index))


def replay_wrong(s, _broken):
    if not s.answer or not s.replayed:
        return None
    if s.sandbox == "none":
        return None if s.answer == "new" else "a removed sandbox is back"
    if s.has_state:
        return None if s.answer == "state" else "a surviving state is lost"
    is_stored = s.stored and s.stored[0] == "entry"
    return "the log makes a sandbox start empty" if s.answer == "empty" and not is_stored else None


if __name__ == "__main__":
    sys.exit(main(("survivors", Move(), move_steps, move_wrong, MOVE_BROKEN),
                  ("replayed_entries", Replay(), replay_steps, replay_wrong, REPLAY_BROKEN)))
