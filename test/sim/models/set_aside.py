"""A member leaves or is lost, is removed, returns, and sets its files aside. When may it delete them?

  A member marks its files as redundant while its log gives it no vote and no replica. A vote removes the mark.
  Marked files that were set aside are deleted once the log names their member as no replica, and each state has
  a majority of its replicas connected.
  Files of a cluster that was recovered since stay: the recovery may have lacked the state.
  Files without the mark stay: an operator may have accepted an older copy while the member was away.

There is one state, whose replicas are this member and another member, or only the other member. The standby has
a copy. Not modelled: files without the mark are deleted after the next removal of the same member."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("removal_suffices", "vote_keeps_mark", "replicas_ignored", "majority_ignored", "recovery_ignored")

# `own` and `other` say who has the newest acknowledged write. `place`: running, away, removed, aside, deleted.
State = namedtuple("State", "place votes knows_vote is_named is_marked own other is_other_up is_given_up "
                            "is_recovered problem",
                   defaults=("running", True, True, True, False, True, True, True, False, False, None))


def run(s, broken):
    if s.knows_vote != s.votes:
        keeps_mark = not s.votes or broken == "vote_keeps_mark"
        yield "the member learns of its vote", s._replace(knows_vote=s.votes, is_marked=s.is_marked and keeps_mark)
    if not s.knows_vote and not s.votes and not s.is_named:
        yield "the member marks its files", s._replace(is_marked=True)
    if s.is_named:
        yield "a write misses the other member", s._replace(own=True, other=False)
        yield "the other member catches up", s._replace(other=s.other or (s.own and s.is_other_up))
    if s.is_named and not s.votes and s.is_other_up:
        yield "the state is handed over", s._replace(is_named=False, other=s.own or s.other)
    if not s.votes:
        yield "the member gets a vote", s._replace(votes=True)
    if s.votes and not s.is_named and s.is_other_up:
        yield "the state moves to the member", s._replace(is_named=True, own=s.other)
    yield "the member stops", s._replace(place="away")


def delete(s, broken):
    may_delete = ((s.is_marked or broken == "removal_suffices")
                  and (not s.is_named or broken == "replicas_ignored")
                  and (s.is_other_up or broken == "majority_ignored")
                  and (not s.is_recovered or broken == "recovery_ignored"))
    # A member that never learned of its vote can't know better than the operator who gave it up.
    is_excused = s.is_given_up and not s.knows_vote
    is_last = s.own and not (s.other and s.is_other_up) and not is_excused
    if may_delete:
        yield "the files are deleted", s._replace(
            place="deleted", problem="the last copy of an acknowledged write is deleted" if is_last else None)


def steps(s, broken):
    if s.place == "deleted":
        return
    yield "the other member fails or returns", s._replace(is_other_up=not s.is_other_up)
    if s.votes:
        yield "the member loses its vote", s._replace(votes=False)
    if s.place == "running":
        yield from run(s, broken)
    elif s.is_named and s.is_other_up:
        yield "an operator accepts the surviving copy", s._replace(is_named=False, is_given_up=True)
    if s.place == "away":
        yield "the cluster is recovered without the state, and the member joins it", s._replace(
            place="aside", votes=False, is_named=False, other=False, is_recovered=True)
        yield "the member restarts", s._replace(place="running", own=s.own and not s.is_given_up, is_given_up=False)
        yield "the member is removed", s._replace(place="removed", votes=False)
    if s.place == "removed":
        yield "the member returns, and sets its files aside", s._replace(place="aside")
    if s.place == "aside":
        yield from delete(s, broken)


if __name__ == "__main__":
    sys.exit(main(("set_aside", State(), steps, lambda s, _: s.problem, BROKEN)))
