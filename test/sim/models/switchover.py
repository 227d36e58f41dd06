#!/usr/bin/env python3
"""An asynchronous standby is promoted. The cluster continues without a person only if it proves
that nothing is lost. The standby has any prefix of the primary's commits.

THE RULES ON COMMITS (models `commits` and `members`)
  note      A member notes each row that it acknowledges or reads. A deletion is a write, since it
            leaves a tombstone. A read counts, since it may show a write that nobody acknowledged.
  cover     It forgets a note once it has seen a beat that was committed later: two beats after the
            one that it read next. One is too few, since a commit becomes visible only some time
            after it has its place in the order.
  gap       A member that starts doesn't know what it has acknowledged before. Nobody knows that of
            a member that was removed. Such a gap is covered like a note, and allows no proof.
  suspect   First the log records the suspicion, so that a member that restarts writes nothing.
  prove     Then each member finds its last beat and all of its notes on the new server.
  close     From then on it takes no answer of the old server.
  all       The leader needs the proof of every member.

THE RULES ON SUCCESSORS (model `successor`)
  in time   The leader has got an answer of the new server before a successor could have begun,
            counted from the sending of its last acknowledged beat. The standby may never have
            received that takeover, so the new server can't tell.
  seen      A member that has seen another owner proves nothing. An operator's adoption doesn't wait.

ASSUMED  No successor begins on the old server after the promotion. A member that was removed
         acknowledges nothing a lease later. An operator adopts no running cluster unseen.

Run: switchover.py [NAME ...]
"""
import sys
from typing import NamedTuple

from search import main

BEATS = 2
GAP, WRITE = "gap", "write"


class Member(NamedTuple):
    notes: frozenset = frozenset()
    covered_by: int = None
    beat: int = 0
    awaits_answer: bool = False  # it shows the write
    is_closed: bool = False
    has_proven: bool = False     # as the leader has heard
    is_removed: bool = False


class State(NamedTuple):
    has_faults: bool
    members: tuple = (Member(), Member())
    commits: tuple = ()
    visible_beat: int = 0
    standby: tuple = None  # its commits, once it is promoted
    is_suspect: bool = False
    is_known: bool = False  # a user has learned of the write
    continues: bool = False


def put(s, i, **fields):
    return s._replace(members=s.members[:i] + (s.members[i]._replace(**fields),) + s.members[i + 1:])


def note(s, i, what):
    return put(s, i, notes=s.members[i].notes | {what}, covered_by=None)


def probe(s, i, broken):
    me = s.members[i]
    covered_by = me.covered_by or s.visible_beat + (1 if broken == "the next beat covers" else 2)
    if s.visible_beat >= covered_by or not me.notes:
        return put(s, i, beat=s.visible_beat, notes=frozenset(), covered_by=None)
    return put(s, i, beat=s.visible_beat, covered_by=covered_by)


def finds_all(s, me, broken):
    return ((s.standby.count("beat") >= me.beat or broken == "the beat is not compared")
            and (me.notes <= set(s.standby) or broken == "the beat alone proves it"))


def member_steps(s, i, broken):
    me = s.members[i]
    if not s.is_suspect:
        yield "reads the beat", probe(s, i, broken)
        if i == 1 and WRITE not in s.commits:
            yield "writes", put(s, i, awaits_answer=True)._replace(commits=s.commits + (WRITE,))
        if i == 0 and WRITE in s.commits:
            yield "reads the row", put(s, i, awaits_answer=True)
    if me.awaits_answer and (not me.is_closed or broken == "takes late answers"):
        after = put(s, i, awaits_answer=False)._replace(is_known=True)
        is_noted = i == 1 or broken != "reads are not noted"
        yield "answers its caller", note(after, i, WRITE) if is_noted else after
    may_prove = s.is_suspect or broken == "proves before the log knows"
    if s.standby is not None and may_prove and finds_all(s, me, broken):
        yield "proves", put(s, i, is_closed=True, has_proven=True)
    if s.has_faults and i == 1:
        after = put(s, i, **Member(has_proven=me.has_proven)._asdict())
        yield "restarts", after if broken == "a restart leaves no gap" else note(after, i, GAP)
        after = put(s, i, **Member(is_removed=True)._asdict())
        yield "is removed", after if broken == "a removal leaves no gap" else note(after, 0, GAP)


def steps(s, broken):
    beats = s.commits.count("beat")
    if s.visible_beat < beats:
        yield "the beat becomes visible", s._replace(visible_beat=beats)
    elif beats < BEATS and s.standby is None:
        yield "a beat is committed", s._replace(commits=s.commits + ("beat",))
    if s.standby is None:
        for count in range(len(s.commits) + 1):
            yield f"a standby with {count} commits is promoted", s._replace(standby=s.commits[:count])
    else:
        yield "the log records the suspicion", s._replace(is_suspect=True)
    for i, member in enumerate(s.members):
        for name, after in () if member.is_removed else member_steps(s, i, broken):
            yield f"member {i} {name}", after
    needed = s.members[:1] if broken == "a silent member is left out" else s.members
    if GAP not in s.members[0].notes and all(m.has_proven or m.is_removed for m in needed):
        yield "the cluster continues", s._replace(continues=True)


def wrong(s, _):
    is_lost = s.continues and s.is_known and WRITE not in s.standby
    return "it continues without a write that a user knows" if is_lost else None


# --- A takeover that the standby never received --------------------------------------------------

WAIT = 3


class Timed(NamedTuple):
    silent: int = 0      # time since the last beat was committed
    age: int = 0         # since the last acknowledged beat was sent
    flight: int = None   # since the beat under way was sent and committed
    asked: int = None    # `age` when the probe under way was sent
    has_successor: bool = False
    has_seen_owner: bool = False
    is_promoted: bool = False
    continues: bool = False


def timed_steps(s, broken):
    def later(time):
        return None if time is None else min(time + 1, WAIT)

    yield "time passes", s._replace(silent=later(s.silent), age=later(s.age), flight=later(s.flight))
    if not s.is_promoted:
        yield "the standby is promoted, with all beats and no takeover", s._replace(is_promoted=True)
        yield "an operator adopts, and a member sees that", s._replace(
            has_successor=True, has_seen_owner=broken != "another owner is forgotten")
        if s.silent >= WAIT:
            yield "a successor takes over, and writes", s._replace(has_successor=True)
    if s.flight is not None:
        age = 0 if broken == "counts from the beat's answer" else s.flight
        yield "the beat is acknowledged", s._replace(age=age, flight=None)
    elif s.asked is None:
        yield "the leader sends a probe", s._replace(asked=s.age)
        if not s.is_promoted and not s.has_successor:
            yield "the leader beats", s._replace(silent=0, flight=0)
    elif s.is_promoted and not s.has_seen_owner:
        age = s.asked if broken == "counts until the probe was sent" else s.age
        yield "the new server answers", s._replace(continues=age < WAIT or broken == "any time will do")


def timed_wrong(s, _):
    return "it continues without a successor's writes" if s.continues and s.has_successor else None


if __name__ == "__main__":
    sys.exit(main(
        ("commits", State(has_faults=False), steps, wrong, (
            "the beat alone proves it", "the beat is not compared", "reads are not noted",
            "the next beat covers", "takes late answers", "a silent member is left out")),
        ("members", State(has_faults=True), steps, wrong, (
            "a restart leaves no gap", "a removal leaves no gap", "proves before the log knows")),
        ("successor", Timed(), timed_steps, timed_wrong, (
            "any time will do", "counts from the beat's answer", "counts until the probe was sent",
            "another owner is forgotten"))))
