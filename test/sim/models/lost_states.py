#!/usr/bin/env python3
"""A lost state stays lost until an operator accepts that: the rules, and a search for what
breaks them.

One sandbox, whose state vanishes from its store while it has no owner. The loss of a first state
that the log has not been told of is not noticed, and not modelled (see early_answer.py).

THE RULES
  saved     The end of an ownership and a restore tell the log that there is a state: `has_state`.
            That mark outlasts a move into a database, which can't notice earlier losses.
  start     A start that finds no state despite the mark fails with `state_lost`, and clears it.
  readers   No state is an error if the sandbox has the mark, or has failed with `state_lost`.
  retry     Only RETRY starts such a sandbox without a state. Any other command that starts it
            again, such as a new specification, sets the mark again.
  merge     A merge that brings the same id leaves the sandbox failed, since the start that
            resolves a conflict accepts an absent state.

Run: lost_states.py [NAME ...]
"""
import sys
from typing import NamedTuple

from search import main


class State(NamedTuple):
    status: str = "absent"     # "sleeping", "starting", "resolving", "running", "state_lost"
    has_state: bool = False    # by the log
    is_stored: bool = False
    is_in_database: bool = False
    is_lost: bool = False      # the truth, until an operator decides


def without_owner(state, broken):
    if state.is_stored and not state.is_in_database:
        yield "the state vanishes", state._replace(is_stored=False, is_lost=True)
    if not state.is_in_database:
        yield "it moves into a database", state._replace(
            is_in_database=True, has_state=state.has_state and broken != "a move clears the mark")
    yield "an operator stops it", State()


def failed(state, broken):
    again = state._replace(status="starting", has_state=broken != "any new start accepts the loss")
    yield "an operator retries it", state._replace(status="starting", is_lost=False)
    yield "it gets a new specification", again
    if broken == "a merge starts it":
        yield "a merge brings the same id", again._replace(status="resolving")


def steps(state, broken):
    if state.status == "absent":
        yield "it is created", State(status="starting")
        yield "it is restored", State(status="sleeping", is_stored=True,
                                      has_state=broken != "a restore sends no SAVED")
        return
    if state.status == "running":
        yield "a write is acknowledged", state._replace(is_stored=True)
        yield "it goes to sleep", state._replace(
            status="sleeping", has_state=state.has_state or state.is_stored)
        return
    yield from without_owner(state, broken)
    if state.status == "sleeping":
        yield "it is called", state._replace(status="starting")
    elif state.status == "state_lost":
        yield from failed(state, broken)
    elif state.status == "starting" and state.has_state and not state.is_stored:
        yield "its start fails", state._replace(status="state_lost", has_state=False)
    else:
        yield "it starts", state._replace(status="running")


def wrong(state, broken):
    is_recorded = state.status == "state_lost" and broken != "readers know only the mark"
    is_reported = not state.is_stored and (state.has_state or is_recorded)
    if state.is_lost and state.status == "running":
        return "it runs without its state"
    if state.is_lost != is_reported:
        return "a reader misses the loss" if state.is_lost else "a reader reports an accepted loss"
    return None


if __name__ == "__main__":
    sys.exit(main(("lost_states", State(), steps, wrong, (
        "readers know only the mark", "any new start accepts the loss", "a restore sends no SAVED",
        "a move clears the mark", "a merge starts it"))))
