"""A member misses the deletion of a state, and sweeps its disk against its registry.

  It reads a record, then waits until it has applied all that was committed by then, and only then
  looks the key up. If the key is absent, it deletes what is older than its last entry; if it has a
  later sandbox, what is older than that.
  It deletes nothing while it has got a move from an entry that it hasn't applied.
  It spares the key of a copy while a merge is open, and in a recovered directory what is older
  than the recovery.
  It reads the record again after each start, snapshot, deletion and change of the disk.

The member lags, restarts, catches up by snapshots, and its disk refuses deletions. An epoch is the
index of an entry. A state can arrive under an old epoch: by a move after its adoption, or as an
imported conflict copy."""
import sys
from collections import namedtuple

from search import main

SAFETY = ("no_read", "ignores_later_moves", "deletes_later_epochs", "ignores_merges",
          "ignores_recovery")
PROGRESS = ("not_after_start", "not_after_snapshot", "not_after_deletion", "not_after_write",
            "keeps_predecessors")
ENTRIES = 6

# One entry for each index: what the log then says of the key. place: none, loaded or staged.
Entry = namedtuple("Entry", "place created is_move", defaults=("none", 0, False))
# disk: the epoch of the stored version, or 0. is_needed: the member has acknowledged it to the
# present sandbox. step: idle, read or confirmed. `awaited` is the index of that confirmation.
State = namedtuple("State", "log applied disk is_needed asked is_due step awaited recovery problem",
                   defaults=((Entry(), Entry()), 1, 0, False, 0, True, "idle", 0, 0, None))


def delete(s, until, broken):
    """The disk takes the deletion, or refuses it."""
    s = s._replace(is_due=s.is_due or broken != "not_after_deletion")
    yield "the disk refuses", s
    if 0 < s.disk <= until:
        yield "deleted", s._replace(disk=0, problem=s.is_needed and "a needed state is deleted")


def is_new(s):
    return not any(entry.created for entry in s.log)


def log_steps(s, broken):
    now, index = s.log[-1], len(s.log)
    if now.created and not s.is_needed:
        yield "a write arrives", s._replace(
            disk=now.created, is_needed=True, is_due=s.is_due or broken != "not_after_write",
            asked=max(s.asked, index - 1 if now.is_move else 0))
    if index > ENTRIES:
        return
    yield "another entry", s._replace(log=s.log + (now,))
    if now.created:
        yield "remove", s._replace(log=s.log + (Entry(),), is_needed=False)
        if now.place == "staged":
            yield "ADMIT", s._replace(log=s.log + (Entry("loaded", now.created),))
    elif not s.recovery:
        yield "create", s._replace(log=s.log + (Entry("loaded", index),))
        if s.disk <= 1 and all(e.is_move or not e.created for e in s.log):
            yield "adopt and move", s._replace(log=s.log + (Entry("loaded", 1, True),))
        if is_new(s):  # no number of a copy is used twice
            yield "BRING", s._replace(log=s.log + (Entry("staged", index),))
            yield "import a copy", s._replace(log=s.log + (Entry("loaded", 1),))


def member_steps(s, broken):
    last = len(s.log) - 1
    if s.applied < last:
        after = s._replace(applied=s.applied + 1)
        was, now = s.log[s.applied], s.log[s.applied + 1]
        if not was.created or now.created:
            yield "applies", after
        elif not (s.is_needed and s.disk <= s.applied):  # what entries delete is in takeover.py
            for name, deleted in delete(after, s.applied, broken):
                yield f"applies the removal: {name}", deleted
        yield "a snapshot", s._replace(applied=last,
                                       is_due=s.is_due or broken != "not_after_snapshot")
    yield "restarts and catches up", s._replace(applied=last, asked=0, step="idle",
                                                is_due=broken != "not_after_start")
    if s.is_needed and s.log[s.applied].created == 0 and s.disk > s.applied and not s.recovery:
        yield "is recovered without the creation", s._replace(
            log=s.log[:s.applied + 1] + (Entry(),) * (s.disk - s.applied + 1), recovery=s.disk + 1,
            applied=s.disk + 1, asked=0, step="idle", is_due=True)


def sweep_steps(s, broken):
    if s.step == "idle" and s.is_due:
        yield "reads the record", s._replace(is_due=False, step="read" if s.disk else "idle")
    if s.step == "read":
        yield "the leader confirms", s._replace(
            step="confirmed", awaited=0 if broken == "no_read" else len(s.log) - 1)
    if s.step != "confirmed" or s.applied < s.awaited:
        return
    known, s = s.log[s.applied], s._replace(step="idle", awaited=0)
    if s.asked > s.applied and broken != "ignores_later_moves":
        yield "postpones", s._replace(is_due=True)
        return
    if known.place == "loaded":
        until = 0 if broken == "keeps_predecessors" else known.created - 1
    elif (known.place == "staged" and broken != "ignores_merges"
          or s.disk < s.recovery and broken != "ignores_recovery"):
        until = 0
    else:
        until = ENTRIES if broken == "deletes_later_epochs" else s.applied - 1
    if 0 < s.disk <= until:
        for name, deleted in delete(s, until, broken):
            yield f"sweeps: {name}", deleted
    else:
        yield "spares it", s


def steps(s, broken):
    yield from log_steps(s, broken)
    yield from member_steps(s, broken)
    yield from sweep_steps(s, broken)
    if s.disk == 0 and not is_new(s) and not s.log[-1].created:
        yield "a late write arrives", s._replace(disk=max(entry.created for entry in s.log),
                                                 is_due=s.is_due or broken != "not_after_write")


def wrong(s, _broken):
    now = s.log[-1]
    is_at_rest = s.step == "idle" and not s.is_due and s.applied == len(s.log) - 1
    if is_at_rest and s.disk and not s.is_needed and (s.disk < now.created or not now.created):
        return "a deleted state stays"
    return s.problem or None


if __name__ == "__main__":
    sys.exit(main(("sweep", State(), steps, wrong, SAFETY + PROGRESS)))
