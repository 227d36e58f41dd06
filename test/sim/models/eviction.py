"""One id is created, evicted, loaded, removed and created again. Three holders store its entry.

  MARK    notes that the sandbox may have an entry. The leader writes that under the MARK's index.
  EVICT   follows once a majority has the entry. It counts only for the last MARK, and only if the
          sandbox is unchanged.
  A removal of a marked sandbox stays in the log until a majority has a tombstone (BURY).
  A miss  takes the newest item of a majority; a damaged holder doesn't answer. LOAD or the creation
          carries the index at which the read began, and is refused after a later EVICT or BURY.
  A tombstone is dropped once all holders have it. They then refuse older items.
  A new holder merges the items of a majority, and earlier writes don't count afterwards.
  A snapshot deletes no state that may be evicted. A state moves with its sandbox loaded.
  After a recovery an unknown id is absent only if the entries agree with the log's digest.

Writes and proposals arrive late, twice or never. Other ids keep the bucket from being empty.

Smaller models follow: a read that loads nothing, a duplicate, the end of a recovery, files of
entries or states that go back in time, and holders that are replaced without a round."""
import sys
from collections import namedtuple
from itertools import combinations

from search import main

BROKEN = ("snapshot_deletes_evicted", "move_skips_evicted", "creation_without_index",
          "load_without_index", "read_of_a_minority", "write_to_a_minority", "no_tombstone",
          "tombstone_only_after_evict", "bury_early", "bury_changes_nothing", "tombstone_dropped_early",
          "no_horizon", "evict_of_a_changed_sandbox", "evict_of_an_earlier_mark",
          "damaged_is_absent", "recovery_unchecked", "new_holder_is_empty", "no_fence")
LOG_MAX = 6
NONE = (0, False, 0)  # an item: version, is a tombstone, the sandbox

# `sandbox` is the index of its last change; `evicted` is the item that the digest stands for.
State = namedtuple("State", "index sandbox is_marked removal marked changed fence evicted items "
                   "horizon writes proposed read fault has_state problem",
                   defaults=(1, 1, False, 0, 0, 0, 0, None, (NONE,) * 3, 0, frozenset(),
                             frozenset(), None, None, True, None))


def stored(s, items):
    return s._replace(items=tuple(sorted(items)))  # the holders are alike


def sandbox_steps(s, broken):
    yield "it runs, and sleeps again", s._replace(sandbox=s.index)
    yield "remove", s._replace(sandbox=0, is_marked=False, removal=(
        s.index if s.is_marked and broken != "no_tombstone" else s.removal))
    if not s.removal:
        yield "MARK", s._replace(is_marked=s.is_marked or broken != "tombstone_only_after_evict",
                                 marked=s.index, writes=s.writes | {(s.index, False, s.sandbox)})
    for item in s.proposed:
        if (not item[1] and (item[0] == s.marked or broken == "evict_of_an_earlier_mark")
                and (item[2] == s.sandbox or broken == "evict_of_a_changed_sandbox")):
            yield "EVICT", s._replace(sandbox=0, is_marked=False, marked=0, changed=s.index,
                                      evicted=(item[0], False, s.sandbox))


def miss_steps(s, broken):
    began, item = s.read
    is_current = began >= max(s.changed, s.fence)
    if item[2] and (is_current or broken == "load_without_index"):
        is_right = item == s.evicted or s.fault == "recovered"
        yield "LOAD", s._replace(sandbox=item[2], is_marked=True, evicted=None,
                                 problem=None if is_right else "a removed or outdated sandbox is back")
    if not item[2] and (is_current or broken == "creation_without_index"):
        yield "create", s._replace(sandbox=s.index,
                                   problem=s.evicted and "a new sandbox hides an evicted sandbox")


def log_steps(s, broken):
    if s.sandbox:
        yield from sandbox_steps(s, broken)
    elif s.removal:
        yield "create", s._replace(sandbox=s.index)
    elif s.read:
        yield from miss_steps(s, broken)
    if s.removal and (broken == "bury_early" or any(
            item[1] and item[0] >= max(s.removal, s.fence) for item in s.proposed)):
        yield "BURY", s._replace(removal=0,
                                 changed=s.changed if broken == "bury_changes_nothing" else s.index)
    if s.fault:
        return
    fenced = s if broken == "no_fence" else s._replace(fence=s.index, marked=0)
    for i, item in enumerate(s.items):
        others = s.items[:i] + s.items[i + 1:]
        # The copy may be older than each write that is not in the log yet.
        copy = max(others)
        is_open = copy[0] == s.marked or (copy[1] and s.removal)
        for new in {NONE} if broken == "new_holder_is_empty" else {copy, min(s.items) if is_open else copy}:
            yield "a holder is replaced", stored(fenced._replace(fault="replaced"), others + (new,))
        yield "recover", stored(s._replace(fault="recovered", fence=s.index, marked=0,
                                           writes=frozenset()), (item,) * 3)


def store_steps(s, broken):
    if s.removal and not any(w[1] and w[0] >= max(s.removal, s.fence) for w in s.writes):
        yield "the leader sends a tombstone", s._replace(writes=s.writes | {(s.index, True, 0)})
    for write in s.writes:
        for i, item in enumerate(s.items):
            if write > item and write[0] > s.horizon:
                yield f"a holder stores {write}", stored(s, s.items[:i] + (write,) + s.items[i + 1:])
        if sum(item >= write for item in s.items) >= (1 if broken == "write_to_a_minority" else 2):
            yield f"{write} is acknowledged", s._replace(proposed=s.proposed | {write})
    last = s.items[-1]
    if last[1] and (s.items[0] == last or broken == "tombstone_dropped_early"):
        yield "the tombstone is dropped", stored(
            s._replace(horizon=0 if broken == "no_horizon" else last[0]),
            [NONE if item == last else item for item in s.items])


def steps(s, broken):
    if s.index <= LOG_MAX:
        for name, after in log_steps(s._replace(index=s.index + 1), broken):
            yield f"log: {name}", after
    yield from store_steps(s, broken)
    if not s.sandbox and not s.removal:
        for answers in combinations(s.items, 1 if broken == "read_of_a_minority" else 2):
            item = min(answers) if broken == "damaged_is_absent" else max(answers)
            is_lost = s.fault == "recovered" and s.evicted not in (None, item)
            if item[2] or not is_lost or broken == "recovery_unchecked":
                yield f"a miss reads {item}", s._replace(read=(max(s.changed, s.fence), item))
        if s.evicted and broken in ("snapshot_deletes_evicted", "move_skips_evicted"):
            yield "the replicas keep only the states of the registry", s._replace(has_state=False)


def wrong(s, _broken):
    return s.problem or (None if s.has_state else "an evicted sandbox has no state")


# A member that may lag behind the log reads an evicted state. Version 1 is acknowledged, and version
# 2 has reached one replica. The set may move, and its former replicas then delete the state.
Read = namedtuple("Read", "replicas has_moved knows_move answers newest problem",
                  defaults=((1, 1, 2), False, False, None, 1, None))
READ_BROKEN = ("read_without_agreement", "absence_unconfirmed")


def read_steps(s, broken):
    yield "the set moves", s._replace(has_moved=True)
    yield "the reader applies the log", s._replace(knows_move=s.has_moved)
    for i in range(3 if s.has_moved else 0):
        yield "a former replica deletes the state", s._replace(
            replicas=s.replicas[:i] + (0,) + s.replicas[i + 1:])
    if s.answers is None:
        if not s.has_moved:
            yield "a linearizable read finds the entry", s._replace(answers=())
    elif len(s.answers) < 2:
        for i in set(range(3)) - dict(s.answers).keys():
            yield f"replica {i} answers", s._replace(answers=s.answers + ((i, s.replicas[i]),))
    else:
        low, high = sorted(dict(s.answers).values())
        is_confirmed = high == 0 and broken != "absence_unconfirmed"
        if (not (s.has_moved if is_confirmed else s.knows_move)
                and (low == high or broken == "read_without_agreement")):
            yield f"the caller gets version {high}", s._replace(
                answers=None, newest=high, problem="a read goes back" if high < s.newest else None)


# A cut-off worker runs a duplicate while the owner sleeps. Its report waits for a load.
Twice = namedtuple("Twice", "owner duplicate problem", defaults=("asleep", "runs", None))
TWICE_BROKEN = ("duplicate_without_load", "failed_load_is_absence")


def twice_steps(s, broken):
    for owner in {"asleep": ("evicted", "removed"), "evicted": ("asleep",), "removed": ()}[s.owner]:
        yield f"the owner is {owner}", s._replace(owner=owner)
    stopped = s._replace(duplicate="stopped",
                         problem="a duplicate has no copy" if s.owner == "evicted" else None)
    if s.duplicate == "runs":
        waits = s.owner != "asleep" and broken != "duplicate_without_load"
        yield "the worker reports", s._replace(duplicate="waits") if waits else stopped
    if s.duplicate == "waits" and (s.owner != "evicted" or broken == "failed_load_is_absence"):
        yield "the load ends", stopped


# Two sandboxes with timers are in a recovered set. A pass loads them, and RECOVERED follows. A store
# may lack entries for a while, and a standby copies the set's states only once.
Sweep = namedtuple("Sweep", "left position has_failed is_sound is_over standby problem",
                   defaults=(frozenset((0, 1)), 0, False, False, False, None, None))
SWEEP_BROKEN = ("failed_pass_counts", "unsound_pass_counts", "standby_skips_recovered")


def sweep_steps(s, broken):
    yield "the buckets are sound", s._replace(is_sound=True)
    yield "a new pass, or a new leader", s._replace(position=0, has_failed=False)
    if s.standby is None:
        yield "a standby copies", s._replace(standby=s.is_over or broken != "standby_skips_recovered")
    elif s.is_over and not s.standby:
        yield "the set moves to the standby", s._replace(problem="an evicted sandbox has no state")
    if s.position < 2:
        after = s._replace(position=s.position + 1, has_failed=s.has_failed or (
            not s.is_sound and broken != "unsound_pass_counts"))
        yield "LOAD", after._replace(left=s.left - {s.position})
        yield "a load fails", after if broken == "failed_pass_counts" else after._replace(has_failed=True)
        if not s.is_sound:
            yield "the store lacks the entry", after
    elif not s.has_failed:
        yield "RECOVERED", s._replace(
            is_over=True, problem="a sandbox misses the recovery" if s.left else None)


# The only store of entries goes back to any earlier time, and the log doesn't. The log has the version
# of its last write. A store behind it refuses a write, and its answer to a read raises a doubt. A
# doubt may get lost, and ends with the comparison of the buckets.
Old = namedtuple("Old", "written logged stored has_gone_back is_compared problem",
                 defaults=(0, frozenset(), frozenset(), False, False, None))
OLD_BROKEN = ("read_ignores_the_position", "write_ignores_the_position")


def old_steps(s, broken):
    is_behind = max(s.stored, default=0) < s.written
    version = max(s.logged | s.stored, default=0) + 1
    if is_behind:
        yield "a doubt", s._replace(written=0, is_compared=True)
    if version <= 4 and (not is_behind or broken == "write_ignores_the_position"):
        after = s._replace(stored=s.stored | {version})
        yield "a write, whose EVICT is lost", after
        yield "a write, and EVICT", after._replace(written=version, logged=s.logged | {version})
    for last in () if s.has_gone_back else range(version):
        yield f"the file goes back to {last}", s._replace(
            stored=frozenset(v for v in s.stored if v <= last), has_gone_back=True)
    if s.logged - s.stored and not s.is_compared and (not is_behind or broken == "read_ignores_the_position"):
        yield "a read finds nothing", s._replace(problem="an evicted sandbox looks new")


# The replicas of a state go back to before its first write. SAVED comes with the owner's RETURN if
# its member has seen a state. A seal that then finds none fails the sandbox, until it is retried.
Saved = namedtuple("Saved", "status is_stored has_slept_with_state is_noted has_gone_back problem",
                   defaults=("runs", False, False, False, False, None))
SAVED_BROKEN = ("no_record_is_no_state", "every_sleeper_has_a_state")


def saved_steps(s, broken):
    if s.status == "runs":
        yield "a write", s._replace(is_stored=True)
        yield "RETURN", s._replace(
            status="asleep", has_slept_with_state=s.is_stored,
            is_noted=s.is_noted or s.is_stored or broken == "every_sleeper_has_a_state")
    elif s.status == "failed":
        yield "an operator retries it", s._replace(status="runs")
    elif s.is_stored:
        yield "it starts with its state", s._replace(status="runs")
    else:
        is_lost = s.is_noted and broken != "no_record_is_no_state"
        verdict = "a sandbox without a loss fails" if is_lost else "a sandbox starts empty"
        yield "the seal finds no record", s._replace(
            status="failed" if is_lost else "runs", is_noted=False, has_slept_with_state=False,
            problem=verdict if is_lost != s.has_slept_with_state else None)
    if s.status == "asleep" and not s.has_gone_back:
        yield "the replicas go back", s._replace(is_stored=False, has_gone_back=True)


# The holders lack a majority. If nothing is evicted, the leader replaces them at once, by FORCE, which
# also ends an open MARK. The leader has not yet applied the commands in `proposed`.
Force = namedtuple("Force", "proposed is_marked is_evicted problem", defaults=((), True, False, None))
FORCE_BROKEN = ("force_behind_an_eviction",)


def force_steps(s, broken):
    if "EVICT" not in s.proposed:
        yield "the holders have the entry", s._replace(proposed=(*s.proposed, "EVICT"))
    if not s.is_evicted and "FORCE" not in s.proposed and (
            "EVICT" not in s.proposed or broken == "force_behind_an_eviction"):
        yield "the leader proposes FORCE", s._replace(proposed=(*s.proposed, "FORCE"))
    after = s._replace(proposed=s.proposed[1:], is_marked=False)
    if s.proposed[:1] == ("EVICT",):
        yield "EVICT", after._replace(is_evicted=s.is_evicted or s.is_marked)
    elif s.proposed:
        yield "FORCE", after._replace(problem="the new holders lack an entry" if s.is_evicted else None)


def problem(s, _broken):
    return s.problem


if __name__ == "__main__":
    sys.exit(main(("eviction", State(), steps, wrong, BROKEN),
                  ("evicted_read", Read(), read_steps, problem, READ_BROKEN),
                  ("evicted_duplicate", Twice(), twice_steps, problem, TWICE_BROKEN),
                  ("old_entries", Old(), old_steps, problem, OLD_BROKEN),
                  ("old_states", Saved(), saved_steps, problem, SAVED_BROKEN),
                  ("forced_holders", Force(), force_steps, problem, FORCE_BROKEN),
                  ("evicted_recovery", Sweep(), sweep_steps, problem, SWEEP_BROKEN)))
