#!/usr/bin/env python3
"""A server gets calls before the log has its STARTED: the rules, and a search for what breaks
them.

One new server, and workers that may lack its code, fail to start it, crash it or die. Reports
go through a member to the leader, and are lost with a leader. A worker that changes its member
repeats only its last report. The replicas are one register.

The worker changes its member once. If it does so in two ownerships, each time between an order and
the report of a failure, and STARTED was lost, the server can be given up. Its state stays, and
`quorate sandbox retry` starts it.

THE RULES
  early     A caller may get the process once its worker has reported it, in the server's first
            ownership, or if the log knows that the server has run. Else it waits for STARTED.
  shown     A member that has seen a state, in a write or in the seal before a start, puts SAVED
            before each report of that owner.
  has run   STARTED or SAVED tells the log that the server has run, and so does the loss of its
            first owner. Only a server that has never run is given up: after several failed
            starts, or if all workers have refused it.
  seal      Each start but that of the first ownership reads the state.
  once      A worker starts nothing twice under one epoch: it repeats its last report.

Run: early_answer.py [NAME ...]
"""
import sys
from typing import NamedTuple

from search import main

WORKERS = frozenset("ab")
FAILURES_MAX = 2
EPOCHS = 4


class State(NamedTuple):
    log: str = "unplaced"      # "starting", "running", "given up"
    epoch: int = 0
    owner: str = ""
    has_run: bool = False
    failures: int = 0
    alive: frozenset = WORKERS
    refused: frozenset = frozenset()
    report: str = ""           # the owner's last one: "STARTED", "FAILED", "RETURN"
    flying: tuple = ()         # commands on their way to the log, in order
    is_shown: bool = False     # to the owner's member
    has_changed: bool = False  # a worker, its member
    is_called: bool = False    # a caller has the process
    is_stored: bool = False    # a write is acknowledged
    problem: str = None


def submit(state, report, broken):
    is_saved = state.is_shown and broken != "SAVED is not sent"
    return state._replace(report=report, flying=state.flying + ("SAVED",) * is_saved + (report,))


def unplace(state, **changes):
    return state._replace(log="unplaced", owner="", report="", flying=(), is_shown=False,
                          is_called=False, **changes)


def apply(state, broken):
    command, state = state.flying[0], state._replace(flying=state.flying[1:])
    if command == "SAVED":
        return state._replace(has_run=state.has_run or broken != "only STARTED counts")
    if command == "STARTED":
        return state._replace(log="running", has_run=True, failures=0, refused=frozenset())
    if command == "RETURN":
        return unplace(state, refused=state.refused | {state.owner})
    after = unplace(state, failures=min(state.failures + 1, FAILURES_MAX))
    if after.failures == FAILURES_MAX and not state.has_run:
        return after._replace(log="given up")
    return after


def start(state, broken):
    """The member seals, and the worker carries the order out."""
    is_sealed = state.epoch > 1 and broken != "no seal before STARTED"
    state = state._replace(is_shown=state.is_stored and is_sealed)
    yield "it lacks the code", submit(state, "RETURN", broken)
    yield "the start fails", submit(state, "FAILED", broken)
    is_empty = state.is_stored and not is_sealed
    yield "the server starts", submit(state, "STARTED", broken)._replace(
        problem="it starts without its state" if is_empty else None)


def owner(state, broken):
    if not state.report:
        yield from start(state, broken)
    elif state.log == "starting" and not state.flying:
        yield "the order is repeated", submit(state, state.report, broken)
        if broken == "started again by a repeated order" and state.report == "FAILED":
            yield from start(state, broken)
    if state.report == "STARTED":
        may_be_early = state.epoch == 1 or state.has_run or broken == "early in any ownership"
        if state.log == "running" or may_be_early:
            yield "a caller gets the process", state._replace(is_called=True)
        if state.is_called:
            yield "a write is acknowledged", state._replace(is_stored=True, is_shown=True)
        yield "it crashes too often", submit(state, "FAILED", broken)
    if not state.has_changed:
        yield "the worker changes its member", state._replace(is_shown=False, has_changed=True)
    if state.flying:
        yield f"{state.flying[0]} is applied", apply(state, broken)
        yield f"{state.flying[0]} is lost", state._replace(flying=())
    may_have_run = state.epoch == 1 and broken != "a lost owner does not count"
    yield "its node dies", unplace(state, alive=state.alive - {state.owner},
                                   has_run=state.has_run or may_have_run)


def steps(state, broken):
    if state.log == "unplaced":
        for worker in sorted(state.alive - state.refused) if state.epoch < EPOCHS else ():
            yield f"it is placed on {worker}", state._replace(
                log="starting", epoch=state.epoch + 1, owner=worker)
        if state.refused and state.alive <= state.refused and not state.has_run:
            yield "all have refused it", state._replace(log="given up")
    elif state.log != "given up":
        yield from owner(state, broken)


def wrong(state, _broken):
    if state.log == "given up" and state.is_stored:
        return "a server with an acknowledged write is given up"
    return state.problem


if __name__ == "__main__":
    sys.exit(main(("early_answer", State(), steps, wrong, (
        "only STARTED counts", "SAVED is not sent", "a lost owner does not count",
        "early in any ownership", "no seal before STARTED", "started again by a repeated order"))))
