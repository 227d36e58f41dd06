"""An id is evicted and removed, and its tombstone is dropped, while D replaces the holder C.

  A round  merges the items of a majority of the holders. The member is then `synced` up to the lowest
           version that can still begin to count: that of an open MARK, or of a removal.
  The horizon is the lowest `synced` of all holders. It stands still while they move.
  Below both its horizon and its `synced`, a store drops tombstones, and ignores items of unknown ids.
  A member that is no holder, and is behind the horizon of a holder, deletes all its items first.
  A read   is repeated if one answer is from before the horizon of another answer.
  FINISH   needs a round after BEGIN from D, and from a majority of the next holders.
  EVICT and BURY are refused during a move. Reads and writes from before FINISH don't count.

Each member is away for any time, and writes arrive at any time.

In a second model the files of one holder go back to a time before the removal. A holder that is
behind the horizon of another holder gives up permanently. Until then no member pulls from it.
A member can also become a holder, by FORCE, while the deletion of its items is still waiting."""
import sys
from collections import namedtuple
from functools import cache
from itertools import combinations, permutations

from search import main

BROKEN = ("horizon_of_a_majority", "open_mark_ignored", "open_removal_ignored", "late_entry_taken",
          "outdated_member_keeps_items", "wiped_store_ignores_items", "read_across_the_horizon",
          "pull_from_a_minority", "earlier_round_counts",
          "evict_during_a_move", "bury_during_a_move", "write_before_finish_counts")
NONE, ENTRY, TOMBSTONE, LATER = range(4)  # versions
MEMBERS, OLD, NEW = "ABCD", "ABC", "ABD"

Store = namedtuple("Store", "item synced horizon", defaults=(NONE, ENTRY, ENTRY))
State = namedtuple("State", "phase holders is_moving stores acks reports answer problem",
                   defaults=("marked", OLD, False, (Store(),) * 4, frozenset(), frozenset(), None, None))


def store_of(s, member):
    return s.stores[MEMBERS.index(member)]


def stored(s, member, store):
    i = MEMBERS.index(member)
    return s._replace(stores=s.stores[:i] + (store,) + s.stores[i + 1:])


@cache
def taken(store, item, broken):
    lowest = store.horizon if broken == "wiped_store_ignores_items" else min(store.horizon, store.synced)
    if store.item or item >= lowest or broken == "late_entry_taken":
        return store._replace(item=max(store.item, item))
    return store


def lowest_open_version(s, broken):
    if s.phase == "marked" and broken != "open_mark_ignored":
        return ENTRY
    is_closed = s.phase == "buried" or (s.phase == "removed" and broken == "open_removal_ignored")
    return LATER if is_closed else TOMBSTONE


def log_steps(s, broken):
    after = s._replace(acks=frozenset(), answer=None)
    if len(s.acks) >= 2:
        command, phase = ("evict", "evicted") if s.phase == "marked" else ("bury", "buried")
        if not s.is_moving or broken == f"{command}_during_a_move":
            yield command.upper(), after._replace(phase=phase)
    if s.phase in ("marked", "evicted"):
        yield "remove", after._replace(phase="removed")
    if s.is_moving:
        yield "CANCEL", s._replace(is_moving=False, reports=frozenset())
        if "D" in s.reports and len(s.reports) >= 2:
            yield "FINISH", (s if broken == "write_before_finish_counts" else after)._replace(
                holders=NEW, is_moving=False, reports=frozenset())
    elif s.holders == OLD:
        yield "BEGIN", s._replace(is_moving=True)


def write_steps(s, broken):
    for member in s.holders:
        for item in (ENTRY, TOMBSTONE) if s.phase in ("removed", "buried") else (ENTRY,):
            after = stored(s, member, taken(store_of(s, member), item, broken))
            if (s.phase, item) in (("marked", ENTRY), ("removed", TOMBSTONE)):
                after = after._replace(acks=frozenset(OLD if s.acks - {member} else member))
            yield f"{member} gets version {item}", after


def round_steps(s, broken, member):
    reported = sorted(store_of(s, m).synced for m in s.holders)[broken == "horizon_of_a_majority"]
    for some in combinations(s.holders, 1 if broken == "pull_from_a_minority" else 2):
        own = store_of(s, member)
        theirs = max(store_of(s, m).horizon for m in some)
        if (member not in s.holders and theirs > max(own.synced, own.horizon)
                and broken != "outdated_member_keeps_items"):
            yield f"{member} deletes its items", stored(s, member, Store(horizon=theirs))
            continue
        for source in some:
            own = taken(own, store_of(s, source).item, broken)
        own = own._replace(synced=lowest_open_version(s, broken),
                           horizon=max(own.horizon, NONE if s.is_moving else min(reported, own.synced)))
        if own.item == TOMBSTONE < min(own.horizon, own.synced):
            own = own._replace(item=NONE)
        counts = member in NEW and (s.is_moving or broken == "earlier_round_counts")
        yield f"{member} pulls from {some}", stored(
            s._replace(reports=s.reports | {member}) if counts else s, member, own)


def read_steps(s, broken):
    """Items only get newer, so only an outdated answer can do harm by being late."""
    answers = [(member, store_of(s, member)) for member in s.holders]
    for member, store in answers:
        if not s.answer and s.phase == "buried" and store.item == ENTRY:
            yield f"{member} answers a read", s._replace(answer=(member, store))
    for (one, first), (other, second) in combinations(answers + [s.answer or answers[0]], 2):
        is_valid = (max(first.horizon, second.horizon) <= min(first.synced, second.synced)
                    or broken == "read_across_the_horizon")
        is_found = max(first.item, second.item) == ENTRY
        if one != other and is_valid and is_found != (s.phase == "evicted"):
            yield f"a read has the answers of {one} and {other}", s._replace(
                problem="a removed sandbox is back" if is_found else "an evicted sandbox is lost")


def steps(s, broken):
    yield from log_steps(s, broken)
    yield from write_steps(s, broken)
    for member in MEMBERS if s.holders == OLD else NEW:
        yield from round_steps(s, broken, member)
    if s.phase in ("evicted", "buried"):
        yield from read_steps(s, broken)


def wrong(s, _broken):
    """The next change of the holders relies on `synced`."""
    if s.phase == "evicted" and any(store.synced > ENTRY > store.item for store in s.stores):
        return "a member is synced beyond an entry that it lacks"
    return s.problem


# The removal is buried. A store is None once its member has given up.
Back = namedtuple("Back", "stores reports has_gone_back problem",
                  defaults=((Store(TOMBSTONE),) * 3, (ENTRY,) * 3, False, None))
BACK_BROKEN = ("holder_behind_the_horizon_stays", "holder_behind_a_report_gives_up", "pull_from_behind_the_horizon",
               "wiped_holder_gives_up")


def put(values, i, value):
    return values[:i] + (value,) + values[i + 1:]


def back_steps(s, broken):
    present = [i for i in range(3) if s.stores[i]]
    if not s.has_gone_back:
        yield "the files of 0 go back", s._replace(stores=put(s.stores, 0, Store(ENTRY)), has_gone_back=True)
        # The others have joined it by a move, and so have done a round.
        if s.stores[0] == Store(TOMBSTONE) and s.reports[1:] == (LATER, LATER):
            yield "0 deletes its items", s._replace(stores=put(s.stores, 0, Store(NONE, NONE, TOMBSTONE)))
    for i, j in permutations(present, 2):
        own, other = s.stores[i], s.stores[j]
        bound = other.synced if broken == "holder_behind_a_report_gives_up" else other.horizon
        reached = own.synced if broken == "wiped_holder_gives_up" else max(own.synced, own.horizon)
        if bound > reached and broken != "holder_behind_the_horizon_stays":
            is_right = i == 0 and s.has_gone_back
            yield f"{i} gives up", s._replace(stores=put(s.stores, i, None),
                                              problem=None if is_right else "an intact holder is excluded")
        else:
            reports = put(s.reports, i, LATER)
            after = taken(own, other.item, "")._replace(synced=LATER, horizon=max(own.horizon, min(reports)))
            if after.item == TOMBSTONE < after.horizon:
                after = after._replace(item=NONE)
            yield f"{i} pulls from {j}", s._replace(stores=put(s.stores, i, after), reports=reports)
        if max(own.horizon, other.horizon) <= min(own.synced, other.synced) and max(own.item, other.item) == ENTRY:
            yield f"a read has the answers of {i} and {j}", s._replace(problem="a removed sandbox is back")
        new = Store(horizon=max(own.horizon, other.horizon))
        if min(own.synced, other.synced) >= new.horizon or broken == "pull_from_behind_the_horizon":
            if taken(taken(new, own.item, ""), other.item, "").item == ENTRY:
                yield f"a new member pulls from {i} and {j}", s._replace(problem="a removed sandbox is back")


if __name__ == "__main__":
    sys.exit(main(("horizon", State(), steps, wrong, BROKEN),
                  ("horizon_gone_back", Back(), back_steps, lambda s, _: s.problem, BACK_BROKEN)))
