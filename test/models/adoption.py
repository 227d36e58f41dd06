#!/usr/bin/env python3
"""New clusters and the states of an earlier cluster in a database: the rules of the hold and of
`adopt_after`, and a search for what breaks them.

The cluster 0 has the states. The clusters 1 and 2 are new, and have the same name.

THE RULES
  hold      A new cluster creates nothing before it has read the database, and has found no
            states of another cluster there.
  watch     It adopts once it has itself seen the owner and the heartbeat stand still for
            `adopt_after`. An outage of the database starts that time again.
  peers     It doesn't adopt while it finds the owner by `peers`.
  fence     First it replaces the owner in the database, only if owner and heartbeat are those
            that it has watched. The database refuses the writes of any other owner.
  stop      A cluster that reads another owner stops its sandboxes.

ASSUMED  Within `adopt_after`, a cluster that reaches the database sends a heartbeat. One that
         reaches neither the database nor the new cluster keeps running, but can't save.

Run: adoption.py [NAME ...]
"""
import sys
from typing import NamedTuple

from search import main

BEATS = 3


class Cluster(NamedTuple):
    phase: str = "new"       # "adopting", "running", "stopped"
    watched: tuple = None    # owner and heartbeat
    has_waited: bool = False
    cut: int = 0             # 1: from the database; 2: from the other clusters too


class State(NamedTuple):
    clusters: tuple = (Cluster("running"), Cluster(), Cluster())
    owner: int = 0
    beat: int = 0
    is_up: bool = True
    problem: str = None


def put(state, i, **fields):
    clusters = list(state.clusters)
    clusters[i] = clusters[i]._replace(**fields)
    return state._replace(clusters=tuple(clusters))


def new_steps(state, i, broken):
    me, owner = state.clusters[i], state.clusters[state.owner]
    row = (state.owner, state.beat)
    lives = owner.phase != "stopped"
    if not state.is_up:
        if broken == "creates before it has read":
            yield "creates", state._replace(problem="an id starts without its state")
        if broken == "an outage counts as silence":
            yield "waits", put(state, i, has_waited=True)
        else:
            yield "can't read", put(state, i, watched=None, has_waited=False)
        return
    if me.watched != row:
        yield "reads", put(state, i, watched=row, has_waited=False)
    elif not lives or owner.cut:
        yield "watches for adopt_after", put(state, i, has_waited=True)
    is_found = lives and owner.cut == 1 and broken != "peers is not asked"
    if me.has_waited and not is_found and (me.watched == row or broken == "fences any owner"):
        problem = "a reachable cluster loses its states" if lives and owner.cut < 2 else None
        yield "fences", put(state, i, phase="adopting")._replace(owner=i, problem=problem)


def owner_steps(state, i, broken):
    me = state.clusters[i]
    yield "is lost", put(state, i, phase="stopped")
    if me.cut < 2:
        yield "is cut off further", put(state, i, cut=me.cut + 1)
    if not state.is_up:
        return
    if state.owner == i:
        if state.beat < BEATS:
            yield "beats and saves", put(state, i, phase="running", cut=0)._replace(
                beat=state.beat + 1)
    elif broken == "a fenced cluster keeps running":
        yield "reads another owner", put(state, i, cut=0)
    else:
        yield "reads another owner", put(state, i, phase="stopped")


def steps(state, broken):
    yield "the database fails or returns", state._replace(is_up=not state.is_up)
    for i, cluster in enumerate(state.clusters):
        if cluster.phase != "stopped":
            own = new_steps if cluster.phase == "new" else owner_steps
            for name, after in own(state, i, broken):
                yield f"cluster {i} {name}", after


def wrong(state, broken):
    if sum(c.phase == "running" and c.cut < 2 for c in state.clusters) > 1:
        return "two reachable clusters run the sandboxes"
    return state.problem


if __name__ == "__main__":
    sys.exit(main(("adoption", State(), steps, wrong, (
        "creates before it has read", "an outage counts as silence", "peers is not asked",
        "fences any owner", "a fenced cluster keeps running"))))
