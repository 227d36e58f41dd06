#!/usr/bin/env python3
"""A successor takes over the replicas of a leaver, without a move for each state: the rules,
and a search for what breaks them.

A, B and L store one state; S is the standby. Writes, seals and moves (rehoming.cpp) rely on
one thing: a request that a majority has acknowledged is known to a majority of the replicas in
force. So the model has one request, which stands for a write or a promise.

THE RULES
  copies     A member may overwrite its record with that of any replica, as long as its own log
             doesn't name it as a replica. A copy counts for nothing.
  replica    Answers only if its own log names it as a replica.
  log        "begin L S"; then "finish", which puts S in the place of L under the same number of
             the replica set; or "cancel". A finish counts only for the takeover that is open.
  leaver     Changes nothing while its log has its takeover open.
  successor  Once both have applied "begin", it makes its record equal to the leaver's, and
             proposes "finish". While its log has the takeover open it takes no other copy.
  once       Who has given its replicas away never takes over: a coordinator that lags would
             count one replica under two names.
  replay     An earlier move may have taken the state from S. The copy is older than that log
             entry, so a restart would delete it again. Hence S first catches up, and deletes only
             if its log then names it neither as a replica nor as the successor.
  others     Use the replicas in their own log, and count from the beginning when these change.

THE NETWORK  Requests, copies and proposals arrive late, repeatedly, or never. Each member
applies the log at its own pace; after a restart it answers nothing until it has caught up.
"""
import sys
from typing import NamedTuple

from search import main

FIRST = frozenset("ABL")
LOG_MAX = 4
BROKEN = ("leaver_keeps_writing", "leaver_answers_afterwards", "copy_before_the_freeze",
          "standby_copy_suffices", "other_copy_while_open", "copy_over_a_replica",
          "successor_answers_early", "finish_after_cancel", "leaver_takes_over",
          "replay_deletes_a_replica", "replay_deletes_while_open")


class State(NamedTuple):
    log: tuple = ()                     # (step, from, to)
    applied: tuple = (0, 0, 0)          # by B, L and S; A is always a replica
    has: frozenset = frozenset()        # records with the request
    asked: frozenset = FIRST            # the replicas that the coordinator knows
    acks: frozenset = frozenset()
    is_acknowledged: bool = False
    proposed: frozenset = frozenset()   # finishes, by the length of the log at their begin


def replicas(log):
    members = FIRST
    for step, leaver, successor in log:
        if step == "finish":
            members = members - {leaver} | {successor}
    return members


def open_in(log):
    return log[-1][1:] if log and log[-1][0] == "begin" else (None, None)


def log_of(s, member):
    return s.log if member == "A" else s.log[:s.applied["BLS".index(member)]]


def copied(s, source, member):
    return s._replace(has=s.has | {member} if source in s.has else s.has - {member})


def answers(s, member, broken):
    leaver, successor = open_in(log_of(s, member))
    if member == leaver:
        return broken == "leaver_keeps_writing"
    return (member in replicas(log_of(s, member))
            or (broken == "leaver_answers_afterwards" and member == "L")
            or (broken == "successor_answers_early" and member == successor))


def log_steps(s, broken):
    leaver, successor = open_in(s.log)
    if len(s.log) == LOG_MAX:
        return
    if leaver is not None:
        yield "cancel", ("cancel", leaver, successor)
        if len(s.log) in s.proposed or (broken == "finish_after_cancel" and s.proposed):
            yield "finish", ("finish", leaver, successor)
    elif "L" in replicas(s.log):
        yield "begin L S", ("begin", "L", "S")
    elif broken == "leaver_takes_over":
        yield "begin B L", ("begin", "B", "L")


def copy_steps(s, member, broken):
    log = log_of(s, member)
    leaver, successor = open_in(log)
    if ((member not in replicas(log) or broken == "copy_over_a_replica")
            and (member != successor or broken == "other_copy_while_open")):
        for source in sorted(replicas(log) - {member}):
            yield f"{member} copies from {source}", copied(s, source, member)
    if member == successor and (log_of(s, leaver) == log or broken == "copy_before_the_freeze"):
        after = s if broken == "standby_copy_suffices" else copied(s, leaver, member)
        yield (f"{member} compares with {leaver}, and proposes the finish",
               after._replace(proposed=s.proposed | {len(log)}))


def restarted(s, broken):
    keeps = (("S" in replicas(s.log) and broken != "replay_deletes_a_replica")
             or (open_in(s.log)[1] == "S" and broken != "replay_deletes_while_open"))
    return s._replace(applied=s.applied[:2] + (len(s.log),), has=s.has if keeps else s.has - {"S"})


def steps(s, broken):
    for name, entry in log_steps(s, broken):
        yield f"log: {name}", s._replace(log=s.log + (entry,))
    for i, member in enumerate("BLS"):
        if s.applied[i] < len(s.log):
            applied = s.applied[:i] + (s.applied[i] + 1,) + s.applied[i + 1:]
            yield f"{member} applies an entry", s._replace(applied=applied)
        yield from copy_steps(s, member, broken)
    yield "S restarts, and replays the earlier move", restarted(s, broken)
    if s.asked != replicas(s.log):
        yield "the coordinator follows the log", s._replace(asked=replicas(s.log), acks=frozenset())
    for member in sorted(s.asked | FIRST):
        if answers(s, member, broken):
            acks = s.acks | {member} & s.asked
            yield f"{member} stores the request", s._replace(
                has=s.has | {member}, acks=acks, is_acknowledged=s.is_acknowledged or len(acks) > 1)


def wrong(s, _broken):
    if s.is_acknowledged and len(s.has & replicas(s.log)) < 2:
        return "a majority lacks an acknowledged request"
    return None


if __name__ == "__main__":
    sys.exit(main(("takeover", State(), steps, wrong, BROKEN)))
