"""The set of an evicted state moves twice. Its sandbox is loaded, written, moved and evicted again.

  BEGIN    names the next replicas. Nothing is evicted into a set that moves.
  A round  copies the newest version of a majority, if the entry is unchecked and the member should
           have the state. The entry then stays checked, until the next eviction replaces it.
  A new replica unchecks its entries first, unless it has been the standby since it last did that.
  A member doesn't answer a round from before the last FINISH that it knows.
  FINISH   needs a round after BEGIN from all new replicas, and from a majority of the next replicas.
  LOAD     gives the sandbox the replicas in force. It then stays behind when its set moves.
  A member deletes an evicted state whose set doesn't name it, unless it is the standby, or the record
           is newer than its log. A snapshot and a replayed MOVED delete no evicted state.

One member applies the log late. Writes reach a bare majority. horizon.py has the entries."""
import sys
from collections import namedtuple
from functools import partial
from itertools import combinations

from search import main

MEMBERS = "ABCD"

# `entry` is 0 while the sandbox is loaded; `own` are its replicas then. The rest describes the set.
Log = namedtuple("Log", "index entry own replicas number next began")
# `number` is that of the latest replica set that the record has seen.
Record = namedtuple("Record", "version number checked", defaults=(0, 0, 0))
State = namedtuple("State", "log late records targets written reports loads standby moved",
                   defaults=(1, frozenset(), 1, "before", None))
Roles = namedtuple("Roles", "lagging standby")


def majorities(members):
    return combinations(members, len(members) // 2 + 1)


def record_of(s, member):
    return s.records[MEMBERS.index(member)]


def changed(s, members, **fields):
    return s._replace(records=tuple(record._replace(**fields) if member in members else record
                                    for member, record in zip(MEMBERS, s.records)))


def logged(s, **fields):
    return s._replace(log=s.log._replace(index=s.log.index + 1, **fields))


def retired(s, members, index):
    return changed(s, [m for m in members if 0 < record_of(s, m).version <= index
                       and record_of(s, m).number < index], version=0, number=index)


def sandbox_steps(s, broken):
    log, index = s.log, s.log.index + 1
    if log.entry:
        own = log.next if log.next and broken == "load_takes_next_replicas" else log.replicas
        loaded = logged(s._replace(loads=s.loads - 1), entry=0, own=own)
        if s.loads:
            yield "LOAD", loaded
            for some in majorities(own):
                yield f"LOAD, write to {some}", changed(loaded._replace(written=index), some, version=index)
        return
    if log.own == log.replicas and (not log.next or broken == "evict_into_moving_set"):
        yield "EVICT", logged(s, entry=index)
    else:
        yield "EVICT into a new set", logged(s._replace(reports=frozenset()), entry=index,
                                             replicas=log.own, number=0, next="", began=0)
    for some in majorities(s.targets[0]) if s.targets else ():
        moved = (frozenset(log.own) - set(s.targets[0]), index + 1)
        after = logged(logged(s._replace(targets=s.targets[1:], moved=moved)), own=s.targets[0])
        yield f"MOVE, copy to {some}, MOVED", retired(
            changed(after, some, version=s.written, number=index), *moved)


def leader_steps(s, broken):
    log, index = s.log, s.log.index + 1
    if not log.next:
        if s.targets:
            yield f"BEGIN {s.targets[0]}", logged(s._replace(targets=s.targets[1:]),
                                                  next=s.targets[0], began=index)
        return
    ended = s._replace(reports=frozenset())
    yield "CANCEL", logged(ended, next="", began=0)
    if s.reports >= set(log.next) - set(log.replicas) and (
            len(s.reports) > len(log.next) // 2 or broken == "finish_without_majority"):
        yield "FINISH", logged(ended, replicas=log.next, number=index, next="", began=0,
                               own=log.next if broken == "loaded_sandbox_follows_set" else log.own)


def round_steps(s, broken, member, views, keeps_all):
    view = views[member]
    has_all = keeps_all and s.standby == "has all"
    joins = member in view.next and member not in view.replicas
    if keeps_all and not has_all:
        s = s._replace(standby="has all")
        s = s if broken == "standby_unchecks_nothing" else changed(s, member, checked=0)
    elif joins and not has_all and broken != "new_replica_unchecks_nothing":
        s = changed(s, member, checked=0)
    if member in s.log.next and (view.began == s.log.began or broken == "earlier_round_counts"):
        s = s._replace(reports=s.reports | {member})
    own = record_of(s, member)
    is_checked = own.checked == view.entry or (own.checked and broken == "new_entry_stays_checked")
    is_wanted = len(view.replicas) > 2 if member in view.replicas else joins or keeps_all
    s = changed(s, member, checked=view.entry)
    if not view.entry or is_checked or not is_wanted or broken == "round_needs_the_registry":
        yield f"{member} does a round", s
        return
    for some in view.replicas if broken == "copy_from_a_minority" else majorities(view.replicas):
        newest = max(own.version, *(record_of(s, m).version for m in some))
        if newest <= view.index and (all(views[m].number <= view.index for m in some)
                                     or broken == "former_replica_answers"):
            yield f"{member} copies from {some}", changed(s, member, version=newest)


def cleanup_steps(s, broken, member, view, keeps_all):
    named = view.replicas + ("" if broken == "next_replica_cleans_up" else view.next)
    if ((view.entry or broken == "cleanup_of_a_loaded_state") and member not in named
            and (not keeps_all or broken == "standby_cleans_up")):
        until = s.log.index if broken == "cleanup_of_a_later_record" else view.index
        yield f"{member} cleans up", retired(s, member, until)


def steps(roles, s, broken):
    views = {m: s.late if m == roles.lagging else s.log for m in MEMBERS}
    yield from sandbox_steps(s, broken)
    yield from leader_steps(s, broken)
    for member in MEMBERS:
        keeps_all = member == roles.standby and s.standby in ("chosen", "has all")
        if member in s.log.next or member in roles:
            yield from round_steps(s, broken, member, views, keeps_all)
        yield from cleanup_steps(s, broken, member, views[member], keeps_all)
    if roles.lagging:
        deletes = broken == "snapshot_deletes_evicted" and s.log.entry and not s.late.entry
        yield f"{roles.lagging} installs a snapshot", changed(
            s._replace(late=s.log), roles.lagging if deletes else "", version=0)
    if roles.standby:
        yield "the standby changes", s._replace(standby="chosen" if s.standby == "before" else "before")
    if s.moved and broken == "replayed_move_deletes":
        yield "a restart replays MOVED", retired(s, *s.moved)


def wrong(s, _broken):
    replicas = s.log.replicas if s.log.entry else s.log.own
    copies = sum(record_of(s, m).version == s.written for m in replicas)
    return None if copies > len(replicas) // 2 else "an acknowledged state is on no majority"


def model(title, sets, roles, *broken):
    log = Log(1, 1, sets[0], sets[0], 0, "", 0)
    first = State(log, log, (Record(),) * len(MEMBERS), sets[1:])
    return title, changed(first, next(majorities(sets[0])), version=1), partial(steps, roles), wrong, broken


if __name__ == "__main__":
    sys.exit(main(
        model("one_replica", ("A", "B", "A"), Roles("B", "B"), "round_needs_the_registry",
              "load_takes_next_replicas", "loaded_sandbox_follows_set", "evict_into_moving_set",
              "earlier_round_counts", "new_replica_unchecks_nothing", "standby_unchecks_nothing",
              "new_entry_stays_checked", "standby_cleans_up", "next_replica_cleans_up",
              "cleanup_of_a_loaded_state", "cleanup_of_a_later_record", "snapshot_deletes_evicted"),
        model("a_replica_returns", ("ABC", "ABD", "ABC"), Roles("", "D"), "copy_from_a_minority"),
        model("an_empty_replica_returns", ("ABC", "D", "C"), Roles("", ""), "replayed_move_deletes"),
        model("a_replica_lags", ("ABC", "ACD", "AC"), Roles("C", ""), "former_replica_answers",
              "finish_without_majority")))
