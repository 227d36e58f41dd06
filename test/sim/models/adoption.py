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

With `postgres_failover` any member may take over, and `peers` is not asked. Further models
have those rules. Cuts between nodes, cuts from the database and frozen nodes need no steps of
their own there: time passes freely, and each other step may be late or never happen. The log may
renew any lease at any time, as a majority that returns would.

THE RULES ON LEASES (model `leases`)
  record    Each beat records how long a successor must wait. That time shrinks no faster than
            time passes.
  limit     No lease ends later than that time after the sending of the last acknowledged beat.
            A follower counts from the sending of its last read that lacked the beat.
  log       The limit is in the log, and so binds a member without the setting too.
  absent    A lease doesn't wait for a member that is down.
  wait      A successor waits for the longer of the recorded time and its own.
  release   The log records a release only while no worker has a lease, and grants none
            afterwards. Then the beat says so, and a successor doesn't wait. The log grants
            leases again after a later beat has withdrawn that.

THE RULES ON EVIDENCE (model `evidence`)
  obstacle  The record says if a state is on the members. Nobody takes over then.
  object    A survivor that sees that the database has gone back doesn't take over, and says so
            in the record, which stops new nodes too.
  recall    A member that restarts without a quorum applies only its snapshot. It also compares
            the database with the entries that it has stored since.
  first     A member sets its files aside only after it has fenced, or has seen a later owner.
            An owner from a database that has gone back is not a later owner.
  one       Only the member whose fence is the last one can claim the rows.

THE RULES ON TURNING IT ON AND OFF (model `switch`)
  on        The record allows a takeover only after the log has the rule.
  off       The log drops the rule only after this leader's record has withdrawn that.
  late      A beat of an earlier leader doesn't replace a later leader's record.
  member    The record allows no takeover while a member lacks the setting, even if it is down.
  no rule   Without such a record nobody adopts, unless the user has set `adopt_after`, which
            the first model covers. The default that the setting implies doesn't count.

THE RULES ON AN EMPTY DATABASE (model `beginning`)
  rule      A new cluster has the rule on leases before it has a row, so it needs a beat to serve.
  claim     It gets its row only if no cluster of that name has one, in one statement.

ASSUMED  Clocks run at the same rate. A worker's own clock ends its lease.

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


# --- postgres_failover: leases -----------------------------------------------------------------

LONG, SHORT, TERM = 3, 2, 1  # waits that a leader may want, and the length of a lease
OWN_WAIT = 1                 # the successor's setting


class Timed(NamedTuple):
    is_follower: bool         # the member that grants the lease
    wait: int = LONG          # in the record
    age: int = 0              # of the record
    is_marked: bool = False   # the record says that the cluster has released the rows
    is_fenced: bool = False
    is_released: bool = False  # in the log
    flight: tuple = None      # a beat: its age, and the recorded wait once it is committed
    read_age: int = 0         # of the follower's last read
    has_news: bool = False    # there was a beat after that read
    limit: int = 0            # what is left of the time in which leases must end
    lease: int = 0
    is_down: bool = False     # the member
    still: int = None         # for which the successor has watched this beat


def tick(s, broken):
    def older(age):
        return None if age is None else min(age + 1, LONG)

    waits = s.is_down and broken == "a lease waits for its member"
    return s._replace(age=older(s.age), read_age=older(s.read_age), still=older(s.still),
                      flight=s.flight and (older(s.flight[0]), s.flight[1]),
                      limit=max(0, s.limit - 1), lease=s.lease if waits else max(0, s.lease - 1))


def commits(s, broken):
    for wanted in (LONG, SHORT):
        wait = wanted if broken == "the wait shrinks at once" else max(wanted, s.wait - s.age)
        for is_marked in {False, s.is_released}:
            keeps = s.is_marked and broken == "the mark outlives its beat"
            yield f"a beat is committed, with the wait {wait}", s._replace(
                wait=wait, age=0, is_marked=is_marked or keeps, still=None, has_news=True,
                flight=(s.flight[0], wait))


def leader_steps(s, broken):
    if s.flight is None:
        yield "the leader sends a beat", s._replace(flight=(0, None))
        return
    age, wait = s.flight
    if wait is None and not s.is_fenced:
        yield from commits(s, broken)
    elif wait is None:
        limit = s.wait if broken == "a refused beat counts" else s.limit
        yield "the beat is refused", s._replace(flight=None, limit=limit)
    else:
        since = 0 if broken == "counts from the answer" else age
        limit = s.limit if s.is_follower else max(s.limit, wait - since)
        yield "the leader gets the answer", s._replace(flight=None, limit=limit)
        if s.is_released and (not s.is_marked or broken == "the mark outlives its beat"):
            yield "the log grants leases again", s._replace(flight=None, limit=limit,
                                                            is_released=False)


def member_steps(s, broken):
    if s.is_follower and not s.is_fenced:
        since = 0 if broken == "counts from the read" else s.read_age
        limit = max(s.limit, s.wait - since) if s.has_news else s.limit
        yield "the follower reads", s._replace(limit=limit, read_age=0, has_news=False)
    is_free = broken == "no limit on leases" or (
        s.is_follower and broken == "only the setting binds")
    if (is_free or s.limit >= TERM) and (not s.is_released or broken == "grants after a release"):
        yield "the member renews the lease", s._replace(lease=TERM)
    if s.flight is None and (s.lease == 0 or broken == "releases despite a lease"):
        yield "the log records a release", s._replace(is_released=True)


def timed_steps(s, broken):
    yield "time passes", tick(s, broken)
    yield "the member exits or starts", s._replace(is_down=not s.is_down, limit=0, read_age=LONG)
    yield from leader_steps(s, broken)
    if not s.is_down:
        yield from member_steps(s, broken)
    if s.is_fenced:
        return
    if s.still is None:
        yield "a successor reads", s._replace(still=0)
    wait = OWN_WAIT if broken == "waits only its own time" else max(OWN_WAIT, s.wait)
    if s.still is not None and (s.is_marked or s.still >= wait):
        yield "the successor fences, and starts the sandboxes", s._replace(is_fenced=True)


def timed_wrong(s, broken):
    return "two live owners" if s.is_fenced and s.lease > 0 else None


# --- postgres_failover: evidence ---------------------------------------------------------------

class Row(NamedTuple):
    owner: str = "old"
    generation: int = 1
    obstacle: str = None
    lacks_commits: bool = False


class Evidence(NamedTuple):
    row: Row = Row()
    # Two members of the cluster, and a new node. Later: "restarted", "fenced", "runs", "left".
    nodes: tuple = ("member", "member", "new")
    has_snapshot: bool = False  # it covers the entries about the database
    has_local_state: bool = False
    is_seen: bool = False  # a survivor has noticed the lost commits
    problem: str = None


def become(s, i, phase):
    return s._replace(nodes=s.nodes[:i] + (phase,) + s.nodes[i + 1:])


def knows_log(s, i, broken):
    return s.nodes[i] == "member" or s.has_snapshot or broken != "knows only its snapshot"


def survivor_steps(s, i, broken):
    row, knows = s.row, knows_log(s, i, broken)
    yield "restarts without a quorum", become(s, i, "restarted")
    if knows and row.lacks_commits and row.generation <= 1 and not s.is_seen:
        obstacle = row.obstacle if broken == "the objection stays private" else "gone back"
        yield "objects", s._replace(row=row._replace(obstacle=obstacle), is_seen=True)
    follows_any = not knows or broken == "follows any owner"
    is_later = row.owner != "old" and (row.generation >= 1 or follows_any)
    if is_later or broken == "sets its files aside first":
        is_alive = row.owner == "old" or row.generation < 1
        problem = "a member discards the log of the owner" if is_alive else s.problem
        yield "sets its files aside", become(s, i, "left")._replace(problem=problem)


def node_steps(s, i, broken):
    row, phase = s.row, s.nodes[i]
    has_log = phase in ("member", "restarted")
    if has_log:
        yield from survivor_steps(s, i, broken)
    notices = (has_log and knows_log(s, i, broken) and row.lacks_commits
               and broken != "compares nothing")
    is_free = row.obstacle is None or (row.obstacle, broken) == ("local", "ignores local states")
    if phase not in ("fenced", "runs") and is_free and not notices and row.generation < 2:
        problem = s.problem
        if s.has_local_state:
            problem = "a state on the members is lost"
        elif row.lacks_commits and (s.is_seen or has_log):
            problem = "a survivor's log shows lost commits"
        yield "fences", become(s, i, "fenced")._replace(row=row._replace(owner=i), problem=problem)
    if phase == "fenced" and (row.owner == i or broken == "claims after any fence"):
        yield "claims", become(s, i, "runs")._replace(row=Row(i, 2))


def evidence_steps(s, broken):
    if s.row == Row():
        yield "the members take a snapshot", s._replace(has_snapshot=True)
        yield "a state is on the members", s._replace(has_local_state=True,
                                                      row=Row(obstacle="local"))
        yield "the database loses commits", s._replace(row=Row(lacks_commits=True))
        yield "it goes back to an earlier owner", s._replace(row=Row("older", 0, None, True))
    for i in range(len(s.nodes)):
        for name, after in node_steps(s, i, broken):
            yield f"node {i} {name}", after


def evidence_wrong(s, broken):
    return "two successors run" if s.nodes.count("runs") > 1 else s.problem


# --- postgres_failover: turning it on and off ---------------------------------------------------

LEADERS = 3


class Beat(NamedTuple):
    leader: int
    allows: bool = False       # a takeover
    has_lacking: bool = False  # its leader had seen a member without the setting


class Switch(NamedTuple):
    leader: int = 1
    has_setting: bool = False  # that leader
    lacking: str = None        # another member without the setting is "up" or "down"
    has_rule: bool = False     # the log
    record: Beat = Beat(0)
    flights: frozenset = frozenset()
    # A lease was renewed without the rule since the last beat, so it can outlast any wait.
    is_unlimited: bool = False
    problem: str = None


def switch_leader_steps(s, broken):
    is_hidden = s.lacking == "down" and broken == "a member that is down doesn't count"
    is_wanted = s.has_setting and (s.lacking is None or is_hidden)
    allows = is_wanted and (s.has_rule or broken == "the record comes before the rule")
    if all(beat.leader != s.leader for beat in s.flights):
        beat = Beat(s.leader, allows, s.lacking is not None)
        yield "the leader sends a beat", s._replace(flights=s.flights | {beat})
    is_own = s.record.leader == s.leader
    if is_own and is_wanted:
        yield "the log gets the rule", s._replace(has_rule=True)
    if not s.has_setting and (is_own or broken == "the log drops the rule first"):
        yield "the log drops the rule", s._replace(has_rule=False)
    if not s.has_rule:
        yield "a lease is renewed", s._replace(is_unlimited=True)


def switch_steps(s, broken):
    yield from switch_leader_steps(s, broken)
    for has_setting in (False, True) if s.leader < LEADERS else ():
        yield (f"a leader {'with' if has_setting else 'without'} the setting is elected",
               s._replace(leader=s.leader + 1, has_setting=has_setting))
    for lacking in ("up",) if s.lacking is None else ("up", "down", None):
        yield f"a member without the setting is {lacking or 'removed'}", s._replace(lacking=lacking)
    for beat in s.flights:
        is_late = beat.leader < s.record.leader and broken != "a late beat replaces the record"
        yield f"the beat of leader {beat.leader} is committed", s._replace(
            flights=s.flights - {beat}, record=s.record if is_late else beat, is_unlimited=False)
    if s.record.allows or broken == "the implied adopt_after adopts":
        if s.is_unlimited:
            yield "a successor has waited, and fences", s._replace(problem="two live owners")
        elif s.record.has_lacking:
            yield "a successor has waited, and fences", s._replace(
                problem="a takeover although a member lacks the setting")


# --- postgres_failover: an empty database -------------------------------------------------------

def beginning_steps(clusters, broken):
    has_row = any(phase in ("claimed", "serves") for phase in clusters)
    for i, phase in enumerate(clusters):
        following = {"new": "held" if has_row else "bound", "claimed": "serves",
                     "bound": "held" if has_row and broken != "each claim succeeds" else "claimed"}
        if phase in following:
            yield f"cluster {i}: {following[phase]}", (
                clusters[:i] + (following[phase],) + clusters[i + 1:])


def beginning_wrong(clusters, broken):
    serving = ("serves", "bound") if broken == "the rule comes after the row" else ("serves",)
    return "two clusters serve" if sum(phase in serving for phase in clusters) > 1 else None


if __name__ == "__main__":
    sys.exit(main(
        ("adoption", State(), steps, wrong, (
            "creates before it has read", "an outage counts as silence", "peers is not asked",
            "fences any owner", "a fenced cluster keeps running")),
        ("leases", Timed(is_follower=False), timed_steps, timed_wrong, (
            "no limit on leases", "counts from the answer", "a refused beat counts",
            "a lease waits for its member", "waits only its own time", "the wait shrinks at once",
            "releases despite a lease", "grants after a release", "the mark outlives its beat")),
        ("leases of a follower", Timed(is_follower=True), timed_steps, timed_wrong, (
            "counts from the read", "only the setting binds")),
        ("evidence", Evidence(), evidence_steps, evidence_wrong, (
            "ignores local states", "compares nothing", "the objection stays private",
            "sets its files aside first", "follows any owner", "claims after any fence",
            "knows only its snapshot")),
        ("switch", Switch(), switch_steps, lambda s, _: s.problem, (
            "the record comes before the rule", "the log drops the rule first",
            "a late beat replaces the record", "a member that is down doesn't count",
            "the implied adopt_after adopts")),
        ("beginning", ("new",) * 3, beginning_steps, beginning_wrong, (
            "each claim succeeds", "the rule comes after the row"))))
