#!/usr/bin/env python3
"""A node that was no member of a cluster finds its states in a database, which may be a copy or
may have been restored. A job waits in those states. adoption.py has the takeover itself.

THE RULES
  origin    Whoever makes itself the owner or beats also stores, in the same statement, the address
            at which it reaches the database, and whether it is a release.
  marker    The same statement sets a marker, which no copy has, and which a crash erases.
  foreign   A node starts nothing at another address, or if only its predecessor was a release.
  hold      Without the marker, the fence also stores a hold of the waiting work.
  service   A service may erase the marker whenever nobody is connected. So its users hold nothing
            after a graceful stop. The next owner withdraws the record of that stop.

ASSUMED  Copies are taken from a running server, and with a service from a running cluster. A member
         that survives a restore notices it (adoption.py, `evidence`).

Run: origins.py [NAME ...]
"""
import sys
from typing import NamedTuple

from search import main


class Rows(NamedTuple):
    has_origin: bool = True  # of the present owner: production's address, and a release
    has_marker: bool = True
    is_stopped: bool = False
    job: str = "waiting"     # "held", "done"


class State(NamedTuple):
    is_service: bool
    rows: Rows = Rows()
    copy: Rows = None
    owner: str = "serves"     # "fenced", "claimed", or None while no node runs
    owes_hold: bool = False
    is_in_doubt: bool = False  # the server has crashed or was restored since an owner last wrote
    runs: int = 0
    problem: str = None


def vouch(s, **fields):
    return s._replace(rows=s.rows._replace(has_origin=True, has_marker=True, is_stopped=False),
                      is_in_doubt=False, **fields)


def owner_steps(s, broken):
    yield "the owner is lost", s._replace(owner=None, owes_hold=False)
    if s.owes_hold:
        yield "it stores the hold", s._replace(rows=s.rows._replace(job="held"), owes_hold=False)
    elif s.owner == "fenced" and broken == "a claim stores no origin":
        yield "it claims", s._replace(rows=s.rows._replace(has_origin=False), owner="claimed")
    elif s.owner == "fenced":
        yield "it claims", vouch(s, owner="claimed")
    elif broken == "a beat sets no marker":
        yield "it beats", s._replace(owner="serves", is_in_doubt=False)
    elif broken == "a stop is never withdrawn":
        yield "it beats", s._replace(rows=s.rows._replace(has_marker=True), owner="serves",
                                     is_in_doubt=False)
    else:
        yield "it beats", vouch(s, owner="serves")
    if s.owner == "serves" and not s.is_in_doubt:
        yield "it stops", s._replace(rows=s.rows._replace(is_stopped=True), owner=None)
    if s.owner == "serves" and s.rows.job == "waiting":
        yield "the job runs", s._replace(rows=s.rows._replace(job="done"), runs=s.runs + 1)


def database_steps(s):
    unmarked = s.rows._replace(has_marker=False)
    yield "the server crashes", s._replace(rows=unmarked, is_in_doubt=True)
    if s.copy is None and not (s.is_service and s.owner is None):
        yield "it is copied", s._replace(copy=unmarked)
    if s.owner is None and s.copy is not None:
        yield "the copy is restored", s._replace(rows=s.copy, is_in_doubt=True)
    if s.owner is None and s.is_service and s.rows.is_stopped:
        yield "the service suspends", s._replace(rows=unmarked)


def fence(s, broken):
    rows = s.rows
    is_excused = rows.is_stopped and (s.is_service or broken == "each stop excuses the marker")
    holds = (rows.has_origin and not rows.has_marker and rows.job == "waiting"
             and not (is_excused and broken != "a service needs the marker")
             and broken != "the marker is ignored")
    after = vouch(s, owner="fenced")
    if broken == "a fence stores no origin":
        after = after._replace(rows=after.rows._replace(has_origin=False))
    if broken == "a stop is never withdrawn":
        after = after._replace(rows=after.rows._replace(is_stopped=rows.is_stopped))
    if not holds:
        return after
    if not s.is_in_doubt:
        return after._replace(problem="work is held although nothing has gone back")
    if broken == "the hold follows the fence":
        return after._replace(owes_hold=True)
    return after._replace(rows=after.rows._replace(job="held"))


def steps(s, broken):
    yield from database_steps(s)
    if s.owner is not None:
        yield from owner_steps(s, broken)
    else:
        yield "a release fences", fence(s, broken)
        if not s.rows.has_origin or broken == "the release is ignored":
            yield "a laptop fences", s._replace(problem="a laptop serves production's states")
    if s.copy is not None and (not s.copy.has_origin or broken == "the address is ignored"):
        yield "staging fences", s._replace(problem="staging serves production's states")


def wrong(s, broken):
    return "the job runs twice" if s.runs > 1 else s.problem


if __name__ == "__main__":
    sys.exit(main(
        ("origins", State(is_service=False), steps, wrong, (
            "the address is ignored", "the release is ignored", "the marker is ignored",
            "the hold follows the fence", "a fence stores no origin", "a claim stores no origin",
            "a beat sets no marker", "each stop excuses the marker")),
        ("origins with a service", State(is_service=True), steps, wrong, (
            "a service needs the marker", "a stop is never withdrawn"))))
