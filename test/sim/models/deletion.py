"""An evicted id loses its entry, and the operator accepts the loss (see eviction.py).

  A member deletes a state without an entry only if the bucket matches the log's digest. If it
  differs, the bucket is lost.
  After the operator has accepted the loss, each member searches its disk, and reports such states
  to the log, which keeps their ids. The bucket is cleared when the connected members have searched,
  and they include a replica of each state.
  A member deletes nothing in a cleared bucket until it has searched after the clearing.
  A kept id can't be created. Only the operator adopts or erases it.

Both members have the state, or only the first. A member that is away misses removals."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("no_digest", "clear_before_search", "replica_not_awaited", "delete_before_search",
          "kept_id_is_new", "kept_state_is_leftover", "keep_without_loss")

# place: evicted, registry, kept or none. searched: 1 after the acceptance, 2 after the clearing.
Member = namedtuple("Member", "has_state is_replica is_away searched", defaults=(False, 0))
State = namedtuple("State", "members place has_entry bucket is_wanted problem",
                   defaults=("evicted", True, "sound", True, None))


def without_states(s):
    return tuple(m._replace(has_state=m.has_state and m.is_away) for m in s.members)


def member_steps(s, m, broken):
    yield "leaves or returns", s, m._replace(is_away=not m.is_away)
    if m.is_away:
        return
    is_unknown = s.place != "registry" and not (s.place == "evicted" and s.has_entry)
    needed = {"accepted": 1, "cleared": 2}.get(s.bucket, 0)
    if m.searched < needed or broken == "keep_without_loss":
        found = s._replace(place="kept") if m.has_state and is_unknown else s
        yield "searches", found, m._replace(searched=needed)
    if not m.has_state or not is_unknown or s.bucket in ("lost", "accepted"):
        return
    if s.place == "evicted" and broken != "no_digest":
        yield "finds that the bucket differs", s._replace(bucket="lost"), m
    elif ((s.place != "kept" or broken == "kept_state_is_leftover")
          and (m.searched >= needed or broken == "delete_before_search")):
        problem = "an intact state is deleted" if s.is_wanted else None
        yield "deletes the state", s._replace(problem=problem), m._replace(has_state=False)


def may_clear(s, broken):
    if broken == "clear_before_search":
        return True
    return (all(m.searched or m.is_away for m in s.members)
            and (any(m.searched and m.is_replica for m in s.members)
                 or broken == "replica_not_awaited"))


def steps(s, broken):
    if s.place == "evicted" and s.has_entry:
        yield "the entry is lost", s._replace(has_entry=False)
        yield "LOAD", s._replace(place="registry", has_entry=False)
    if s.place in ("registry", "kept"):
        yield "remove or erase", s._replace(place="none", is_wanted=False,
                                            members=without_states(s))
    if s.place == "kept":
        yield "adopt", s._replace(place="registry")
    if s.bucket == "lost":
        yield "accept the loss", s._replace(bucket="accepted")
    if s.bucket == "accepted" and may_clear(s, broken):
        yield "CLEAR", s._replace(bucket="cleared",
                                  place="none" if s.place == "evicted" else s.place)
    if s.is_wanted and (s.place == "none" or (s.place, broken) == ("kept", "kept_id_is_new")):
        yield "create", s._replace(problem="a new sandbox overwrites an intact state")
    for i, m in enumerate(s.members):
        for name, after, changed in member_steps(s, m, broken):
            members = s.members[:i] + (changed,) + s.members[i + 1:]
            yield f"member {i} {name}", after._replace(members=members)


def wrong(s, _broken):
    if s.place == "kept" and s.bucket == "sound":
        return "the state of a removed sandbox is kept without a loss"
    return s.problem


def late_steps(s, broken):
    """The operator has given up the only replica, which returns. Its id may be used again."""
    for name, after in steps(s, broken):
        if name != "create":
            yield name, after
    if s.bucket == "accepted":
        yield "CLEAR without the replica", s._replace(
            bucket="cleared", place="none" if s.place == "evicted" else s.place)


if __name__ == "__main__":
    REPLICA, OTHER = Member(True, True), Member(False, False)
    LATE = ("delete_before_search",)
    sys.exit(main(("two_replicas", State((REPLICA, REPLICA)), steps, wrong, ()),
                  ("one_replica", State((REPLICA, OTHER)), steps, wrong,
                   tuple(rule for rule in BROKEN if rule not in LATE)),
                  ("late_replica", State((REPLICA, OTHER)), late_steps, wrong, LATE)))
