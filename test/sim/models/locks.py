#!/usr/bin/env python3
"""Locks with a state: the rules, and a search for what breaks them.

THE PROMISE  A new holder gets the last acknowledged state or a newer one, and no former holder's
write can change it. Unless the lock is released, nobody else gets it until `ttl` after the holder
sent its last successful request.

Five searches cover it. Time passes in ticks, at any step, so each member and holder may pause
anywhere. The margin for drifting clocks is left to the simulator.

THE RULES OF DEADLINES  Two members, three terms, two holders.
  deadline   Only a leader has one, in memory. It begins when the leader applies LOCK, or has caught
             up in a new term, and at no other time. The leader reads its clock afresh for it.
  renewal    A leader accepts it only before the deadline, and extends that. It answers after a
             linearizable read, if it still leads the term in which the renewal arrived. That needs
             a check, because a deposed leader's read succeeds through its successor.
  expiry     After the deadline, the leader appends UNLOCK of that epoch to its own log. It never
             forwards it, since the next leader may have renewed the lock.
  deletion   STOP deletes only an unlocked id.

THE RULES OF THE STATE  Three replicas, three epochs; each is a holder's, or that of a write without
an epoch. The single steps of a seal are in waking.py.
  acquire    LOCK gives the epoch. The leader seals under it, and then answers with the seal's value.
  write      A holder numbers its writes with `seq`. It may continue after a timeout.
  no epoch   Such a write is LOCK, a seal, a write and UNLOCK. The log refuses that LOCK if the id
             was ever acquired. A repeated call uses its first epoch.
  expiry     The leader completes an interrupted seal first, because its promises can block reads.

THE RULES OF SUCCESSION  A takeover, a restore or a merge brings the record to a second cluster, or
`recover` continues the first cluster from a log that may lack the last acquisition.
  copy       The seal stores `ttl` and `was_acquired` in the database before the answer. A cluster
             that may be superseded, or has stopped for good, neither grants nor renews.
  arrival    The record arrives locked for nobody, for its `ttl`, and never reaches the scheduler.
             LOCK is refused while the record may still arrive.
  recovery   All ids are unlocked, and LOCK is refused for the longest `ttl`.

THE RULES OF THE QUEUE  Two calls with `wait`, which a member forwards, and one call without.
  order      The leader grants to the first call in its queue. A call without `wait` gets the lock
             only if the queue is empty. A new leader begins with an empty queue.
  waited     It is the time from a call's sending until LOCK is proposed, or less. The promise lasts
             until sending + `waited` + `ttl`. A grant that is recalled has `waited` 0.
  repetition The leader drops the attempts of a lost link. It answers a repeated call from the log,
             and with `timeout` if the log has forgotten calls of that age.
  cancel     A cancelled call leaves the queue. A grant that it has got already expires.

THE RULES OF EPHEMERAL LOCKS  One id, which may have a state, in memory or evicted.
  creation   The log makes a record ephemeral only if the id is proven absent.
  no state   Writes are refused. A record that receives a state stops being ephemeral.
  row        With a database the answer follows the seal, since a takeover knows only the rows.
  removal    The record goes with its lock, but not while a merge or a restore counts the records.

Run: locks.py [NAME ...]
"""
import sys
from itertools import combinations
from typing import NamedTuple, Optional

from search import main

TTL = 2
OVERLAP = "a grant within another holder's promised time"
NO_EPOCH = "a write without an epoch after an acquisition"


def put(items, index, item):
    return items[:index] + (item,) + items[index + 1:]


def less(ticks):
    return max(ticks - 1, 0)


# Deadlines

class Leader(NamedTuple):
    term: int
    is_caught_up: bool = False
    sees: int = 0           # the epoch that is locked by the log that it has applied
    left: int = 0           # ticks until its deadline
    expiry: int = 0         # the epoch of an UNLOCK in its log that is not committed
    paused_for: int = 0     # ticks since its turn began


class Renewal(NamedTuple):
    epoch: int
    left: int               # of the time that an answer would promise
    member: Optional[int] = None
    term: int = 0
    is_read: bool = False


class Timed(NamedTuple):
    epoch: int = 0
    is_locked: bool = False
    term: int = 1
    leaders: tuple = (Leader(1, is_caught_up=True), None)    # None: it knows that it follows
    forwarded: int = 0
    renewal: Optional[Renewal] = None
    promised: tuple = (0, 0)    # ticks, for the holders of epochs 1 and 2


def with_leader(s, member, **changes):
    return s._replace(leaders=put(s.leaders, member, s.leaders[member]._replace(**changes)))


def in_office(s):
    """The member that leads the newest term."""
    return (s.term - 1) % 2


def full_time(leader):
    return max(TTL - leader.paused_for, 0)


def unlocked(s, epoch):
    if epoch != s.epoch or not s.is_locked:
        return s
    return with_leader(s._replace(is_locked=False), in_office(s), sees=0, left=0)


def tick(s, broken):
    paused_for = int(broken == "the clock predates a pause")
    return s._replace(
        leaders=tuple(each and each._replace(left=less(each.left), paused_for=paused_for)
                      for each in s.leaders),
        renewal=s.renewal and s.renewal._replace(left=less(s.renewal.left)),
        promised=tuple(map(less, s.promised)))


def elections(s):
    old = in_office(s)
    if s.term < 3:
        for expiry in {0, s.leaders[old].expiry}:
            yield (f"member {1 - old} is elected" + (", with the expiry" if expiry else ""),
                   s._replace(term=s.term + 1,
                              leaders=put(s.leaders, 1 - old, Leader(s.term + 1, expiry=expiry))))
    if s.leaders[1 - old]:
        yield f"member {1 - old} steps down", s._replace(leaders=put(s.leaders, 1 - old, None))


def commits(s, broken):
    member = in_office(s)
    leader = s.leaders[member]
    if not leader.is_caught_up:
        s = unlocked(s, leader.expiry)
        left = 0 if broken == "a new leader expires at once" else full_time(leader)
        yield f"member {member} catches up", with_leader(
            s, member, is_caught_up=True, expiry=0, sees=s.epoch * s.is_locked,
            left=left * s.is_locked)
        return
    if leader.expiry:
        yield "log: the expiry", with_leader(unlocked(s, leader.expiry), member, expiry=0)
    if s.forwarded:
        yield "log: the forwarded expiry", unlocked(s, s.forwarded)._replace(forwarded=0)
    if s.is_locked:
        is_its_own = s.renewal and s.renewal.epoch == s.epoch
        yield "log: a release", unlocked(s, s.epoch)._replace(
            promised=put(s.promised, s.epoch - 1, 0), renewal=None if is_its_own else s.renewal)
        if broken == "deleting while locked":
            yield "log: STOP", unlocked(s, s.epoch)
    elif s.epoch < 2:
        granted = s._replace(epoch=s.epoch + 1, is_locked=True,
                             promised=put(s.promised, s.epoch, TTL))
        yield f"holder {s.epoch + 1} acquires", with_leader(
            granted, member, sees=s.epoch + 1, left=full_time(leader))


def timers(s, member, broken):
    leader = s.leaders[member]
    if leader.paused_for:
        yield f"member {member} begins a turn", with_leader(s, member, paused_for=0)
    if leader.sees and not leader.left and not leader.expiry:
        yield f"member {member} proposes the expiry", with_leader(s, member, expiry=leader.sees)
    if leader.expiry and leader.term < s.term and broken == "forwarding an expiry":
        yield f"member {member} forwards the expiry", s._replace(forwarded=leader.expiry)
    if leader.sees and broken == "a refused batch restarts deadlines":
        yield f"a batch of member {member} is refused", with_leader(s, member, left=TTL)


def renewals(s, broken):
    renewal = s.renewal
    if renewal is None:
        for epoch in range(1, s.epoch + 1):
            yield f"holder {epoch} sends a renewal", s._replace(renewal=Renewal(epoch, TTL))
        return
    yield "the renewal fails", s._replace(renewal=None)
    if renewal.member is None:
        for member, leader in enumerate(s.leaders):
            if (leader and leader.sees == renewal.epoch
                    and (leader.left or broken == "renewing after the deadline")):
                accepted = s._replace(renewal=renewal._replace(member=member, term=leader.term))
                yield f"member {member} accepts the renewal", with_leader(
                    accepted, member, left=max(leader.left, full_time(leader)))
        return
    leader = s.leaders[renewal.member]
    is_in_its_term = leader is not None and leader.term == renewal.term
    if renewal.is_read or broken == "renewing without the read":
        if is_in_its_term or broken == "renewing across terms":
            left = max(renewal.left, s.promised[renewal.epoch - 1])
            yield "the renewal succeeds", s._replace(
                renewal=None, promised=put(s.promised, renewal.epoch - 1, left))
    elif ((leader is None or leader.term == s.term) and s.leaders[in_office(s)].is_caught_up
          and s.is_locked and s.epoch == renewal.epoch):
        yield "its read finds the lock", s._replace(renewal=renewal._replace(is_read=True))


def deadline_steps(s, broken):
    yield "a tick", tick(s, broken)
    yield from elections(s)
    yield from commits(s, broken)
    for member, leader in enumerate(s.leaders):
        if leader:
            yield from timers(s, member, broken)
    yield from renewals(s, broken)


def deadline_wrong(s, _broken):
    return OVERLAP if s.epoch == 2 and s.promised[0] else None


# The state

MAJORITIES = tuple(combinations(range(3), 2))
NOTHING = (0, 0)


class Replica(NamedTuple):
    promised: int = 0
    version: tuple = (0, 0)
    value: tuple = NOTHING      # (first epoch of the call, its number): later values are greater


class Grant(NamedTuple):
    is_holder: bool
    origin: int                     # the first epoch of its call
    chosen: Optional[tuple] = None  # by its seal
    is_sealed: bool = False
    got: Optional[tuple] = None     # the value in the answer


class Stored(NamedTuple):
    grants: tuple = ()
    status: str = "released"        # or "locked", "expired"
    replicas: tuple = (Replica(),) * 3
    acknowledged: frozenset = frozenset()


def names(members):
    return " and ".join("ABC"[each] for each in members)


def newest(s, members):
    return max((s.replicas[each] for each in members), key=lambda replica: replica.version)


def accepts(s, members, epoch):
    return all(s.replicas[each].promised <= epoch for each in members)


def written(s, members, version, value):
    return s._replace(replicas=tuple(
        Replica(version[0], version, value) if i in members and replica.version < version
        else replica for i, replica in enumerate(s.replicas)))


def with_grant(s, epoch, **changes):
    return s._replace(grants=put(s.grants, epoch - 1, s.grants[epoch - 1]._replace(**changes)))


def log_steps(s, broken):
    epoch = len(s.grants) + 1
    if s.status == "locked":
        if s.grants[-1].is_sealed or broken == "an expiry leaves the seal":
            yield "log: the expiry", s._replace(status="expired")
        yield "log: a release", s._replace(status="released")
        return
    if epoch > 3:
        return
    locked = s._replace(status="locked")
    yield f"log: LOCK {epoch}", locked._replace(grants=s.grants + (Grant(True, epoch),))
    if broken == "no epoch between two holders" or not any(g.is_holder for g in s.grants):
        yield f"log: LOCK {epoch}, for a write without an epoch", locked._replace(
            grants=s.grants + (Grant(False, epoch),))
        if broken == "a repeated call gets a new epoch" and (1, 1) in s.acknowledged:
            yield f"log: LOCK {epoch}, for the call of epoch 1", locked._replace(
                grants=s.grants + (Grant(False, 1),))


def seal_steps(s, epoch, broken):
    grant = s.grants[epoch - 1]
    for members in MAJORITIES:
        if not accepts(s, members, epoch):
            continue
        value = newest(s, members).value
        if grant.chosen is None:
            promised = s._replace(replicas=tuple(
                replica._replace(promised=epoch) if i in members else replica
                for i, replica in enumerate(s.replicas)))
            yield f"{names(members)} promise {epoch}", with_grant(promised, epoch, chosen=value)
            if broken == "answering before the seal" and grant.is_holder and grant.got is None:
                yield f"holder {epoch} gets what a read finds", with_grant(s, epoch, got=value)
        else:
            sealed = written(s, members, (epoch, 0), grant.chosen)
            yield f"{names(members)} complete seal {epoch}", with_grant(
                sealed, epoch, is_sealed=True, got=grant.chosen if grant.is_holder else None)


def write_steps(s, epoch, broken):
    grant = s.grants[epoch - 1]
    for number in (1, 2) if grant.is_holder and epoch == 1 else (1,):
        value = (grant.origin, number)
        for members in (*combinations(range(3), 1), *MAJORITIES):
            seq = number
            if broken == "omitting seq":    # the member numbers a write when it arrives
                seq = min(newest(s, range(3)).version[1] + 1, 3)
                if newest(s, range(3)).version == (epoch, 3) or value in s.acknowledged:
                    continue
            if accepts(s, members, epoch):
                after = written(s, members, (epoch, seq), value)
                if len(members) > 1:
                    after = after._replace(acknowledged=s.acknowledged | {value})
                yield f"write {number} of epoch {epoch} reaches {names(members)}", after


def state_steps(s, broken):
    yield from log_steps(s, broken)
    for epoch, grant in enumerate(s.grants, 1):
        yield from (write_steps if grant.is_sealed else seal_steps)(s, epoch, broken)


def state_wrong(s, _broken):
    for epoch, grant in enumerate(s.grants, 1):
        if grant.got is not None and any(grant.got < each < (epoch, 0) for each in s.acknowledged):
            return "a holder misses an acknowledged write"
        if grant.is_sealed and not grant.is_holder and any(g.is_holder for g in s.grants[:epoch]):
            return NO_EPOCH
    for members in MAJORITIES:
        found = newest(s, members)
        if found.value < max(s.acknowledged, default=NOTHING):
            return "a reader misses an acknowledged write"
        behind = [each for each in members if s.replicas[each].version < found.version]
        if s.status == "expired" and not accepts(s, behind, found.version[0]):
            return "reads are blocked after an expiry"
    return None


# Succession

class Record(NamedTuple):
    ttl: int = 1
    was_acquired: bool = False


class Passed(NamedTuple):
    phase: str = "first"            # "arriving", "second"
    record: Record = Record()       # by the log
    copy: Record = Record()         # in the database
    status: str = "unlocked"        # "sealing", "locked", "absent", "for nobody", "on a worker"
    holder_ttl: int = 0             # of the first holder, once it has its answer
    promised: int = 0
    left: int = 0                   # of the lock for nobody, or of the wait after a recovery
    outcome: Optional[str] = None   # what the second cluster has done to the id


def first_cluster(s, broken):
    if s.status == "unlocked":
        for ttl in (1, TTL):
            yield f"log: LOCK for {ttl}", s._replace(status="sealing", record=Record(ttl, True))
    if s.status == "sealing":
        answered = s._replace(status="locked", holder_ttl=s.record.ttl, promised=s.record.ttl)
        yield "the seal stores the record", s._replace(copy=s.record)
        if s.copy == s.record or broken == "the answer precedes the copy":
            yield "the holder gets its answer", answered
    yield "a second cluster begins with the copy", s._replace(phase="arriving", status="absent")
    wait = {"a recovery doesn't wait": 0, "a recovery waits for the ttl of its log": 1}
    # A recovery that loses the acquisition also loses its mark, and the operator accepts that.
    yield "a recovery", s._replace(phase="second", status="unlocked", left=wait.get(broken, TTL),
                                   record=Record(was_acquired=s.record.was_acquired))


def second_cluster(s, broken):
    if s.status == "absent":
        arrived = s._replace(phase="second", record=s.copy)
        status = {"adopting unlocked": "unlocked", "an arrival is scheduled": "on a worker"}
        yield "the record arrives", arrived._replace(
            status=status.get(broken, "for nobody"), left=0 if broken in status else s.copy.ttl)
        if broken == "granting during a restore":
            yield "LOCK creates the id", s._replace(outcome="granted")
    if s.status == "for nobody" and not s.left:
        yield "the lock for nobody expires", s._replace(status="unlocked")
    if s.status == "unlocked" and not s.left:
        yield "the second holder acquires", s._replace(outcome="granted")
        if not s.record.was_acquired:
            yield "a write without an epoch", s._replace(outcome="overwritten")
        if broken == "a call wakes the record":
            yield "a worker wakes the id", s._replace(status="on a worker")


def succession_steps(s, broken):
    yield "a tick", s._replace(promised=less(s.promised), left=less(s.left))
    if s.holder_ttl and (s.phase == "first" or broken == "a superseded cluster renews"):
        yield "the first holder renews", s._replace(promised=s.holder_ttl)
    yield from (first_cluster if s.phase == "first" else second_cluster)(s, broken)


def succession_wrong(s, _broken):
    if s.status == "on a worker":
        return "a lock's record on a worker"
    if s.outcome == "granted" and s.promised:
        return OVERLAP
    return NO_EPOCH if s.outcome == "overwritten" and s.holder_ttl else None


# The queue

AGE_MAX = 3
TWICE = "a call that is granted twice"


class Call(NamedTuple):
    phase: str = "new"      # "sent", "queued", "proposed", "granted", "answered"
    age: int = 0            # ticks since it was sent
    waited: int = 0
    grants: int = 0
    is_repeated: bool = False
    is_cancelled: bool = False


class Queued(NamedTuple):
    calls: tuple = (Call(), Call())
    queue: tuple = ()
    proposed: Optional[int] = None
    holder: Optional[int] = 2       # 2: the call without `wait`
    left: int = 1
    promised: tuple = (0, 0)
    faults: int = 0
    has_forgotten: bool = False
    harm: Optional[str] = None


def with_call(s, i, **changes):
    return s._replace(calls=put(s.calls, i, s.calls[i]._replace(**changes)))


def granted(s, i):
    has_overlap = any(left for each, left in enumerate(s.promised) if each != i)
    return s._replace(holder=i, left=TTL, harm=OVERLAP if has_overlap else s.harm)


def without(s, i):
    return s._replace(queue=tuple(each for each in s.queue if each != i))


def arrival(s, i, broken):
    call = s.calls[i]
    if call.is_repeated and s.has_forgotten and broken != "a forgotten call queues again":
        return with_call(s, i, phase="answered")
    if call.grants and not s.has_forgotten and broken != "a repeated call isn't recalled":
        waited = call.age if broken == "a recalled grant has waited" else 0
        return with_call(s, i, phase="granted", waited=waited)
    return with_call(s._replace(queue=s.queue + (i,)), i, phase="queued")


def waiter_steps(s, i, broken):
    call = s.calls[i]
    if call.phase == "new":
        yield f"call {i} is sent", with_call(s, i, phase="sent")
    if call.phase == "sent" and s.proposed != i:
        yield f"call {i} arrives", arrival(s, i, broken)
    if call.phase == "granted":
        waited = call.age if broken == "waited counts until the answer" else call.waited
        left = max(waited + TTL - call.age, 0) if s.holder == i else 0
        yield f"call {i} gets its answer", with_call(
            s._replace(promised=put(s.promised, i, left)), i, phase="answered")
    if call.phase == "queued":
        left = s if broken == "a cancelled call stays" else without(s, i)
        yield f"call {i} is cancelled", with_call(left, i, phase="answered", is_cancelled=True)
    if call.phase in ("queued", "proposed", "granted") and not s.faults:
        left = s if broken == "a lost link's attempt stays" else without(s, i)
        yield f"the link of call {i} is lost", with_call(
            left._replace(faults=1), i, phase="sent", is_repeated=True)


def grant_steps(s, broken):
    if s.proposed is not None:
        i, call = s.proposed, s.calls[s.proposed]
        phase = "granted" if call.phase == "proposed" else call.phase
        yield f"log: LOCK for call {i}", with_call(
            granted(s._replace(proposed=None), i), i, phase=phase, grants=call.grants + 1)
    elif s.holder is None:
        if s.queue:
            i, call = s.queue[0], s.calls[s.queue[0]]
            harm = "a grant to a cancelled call" if call.is_cancelled else s.harm
            yield f"the leader proposes for call {i}", with_call(
                s._replace(queue=s.queue[1:], proposed=i, harm=harm), i, waited=call.age,
                phase="proposed" if call.phase == "queued" else call.phase)
        if not s.queue or broken == "a call without wait overtakes":
            harm = "a waiter is overtaken" if s.queue else s.harm
            yield "log: LOCK for the call without wait", granted(s._replace(harm=harm), 2)
    elif not s.left:
        yield "log: the expiry", s._replace(holder=None)


def queue_steps(s, broken):
    is_open = [call.phase not in ("new", "answered") for call in s.calls]
    if all(call.age < AGE_MAX for call, each in zip(s.calls, is_open) if each):
        yield "a tick", s._replace(
            calls=tuple(call._replace(age=call.age + each) for call, each in zip(s.calls, is_open)),
            left=less(s.left), promised=tuple(map(less, s.promised)))
    for i in range(2):
        yield from waiter_steps(s, i, broken)
    yield from grant_steps(s, broken)
    yield "the log forgets the calls' ids", s._replace(has_forgotten=True)
    if not s.faults and s.proposed is None:
        yield "another leader is elected", s._replace(
            faults=1, queue=(), left=TTL * (s.holder is not None),
            calls=tuple(call._replace(phase="sent", is_repeated=True) if each else call
                        for call, each in zip(s.calls, is_open)))


def queue_wrong(s, _broken):
    return TWICE if any(call.grants > 1 for call in s.calls) else s.harm


# Ephemeral locks

class Brief(NamedTuple):
    record: str = "absent"      # "unlocked", "locked", "ephemeral", "evicted", "in doubt"
    has_state: bool = False
    was_acknowledged: bool = False
    has_row: bool = False       # which says that the lock is held
    is_answered: bool = False
    is_counted: bool = False    # by a merge or a restore that is not complete
    harm: Optional[str] = None


def brief_acquisitions(s, broken):
    if s.record in ("absent", "unlocked", "in doubt"):
        is_ephemeral = s.record == "absent" or broken == {
            "unlocked": "an existing record turns ephemeral",
            "in doubt": "ephemeral without a proof"}[s.record]
        yield "log: LOCK", s._replace(record="locked")
        yield "log: LOCK_EPHEMERAL", s._replace(record="ephemeral" if is_ephemeral else "locked")


def brief_holder(s, broken):
    is_ephemeral = s.record == "ephemeral"
    yield "the seal stores the row", s._replace(has_row=True)
    if s.has_row or (is_ephemeral and broken == "no seal in a database"):
        yield "the holder gets its answer", s._replace(is_answered=True)
    if s.is_answered and (not is_ephemeral or broken == "writing under an ephemeral lock"):
        yield "the holder writes", s._replace(has_state=True, was_acknowledged=True)
    if s.is_answered and not s.has_row:
        yield "a takeover grants the lock", s._replace(harm=OVERLAP)
    ended = s._replace(has_row=False, is_answered=False)
    if not is_ephemeral:
        yield "log: UNLOCK", ended._replace(record="unlocked")
    elif not s.is_counted or broken == "vanishing while counted":
        yield "log: UNLOCK, which removes the record", ended._replace(
            record="absent", has_state=False)


def brief_steps(s, broken):
    if s.record in ("locked", "ephemeral"):
        yield from brief_holder(s, broken)
        yield "a merge or a restore counts the record, or ends", s._replace(
            is_counted=not s.is_counted)
        yield "a merge brings a state", s._replace(
            record=s.record if broken == "a merged state stays ephemeral" else "locked",
            has_state=True, was_acknowledged=True)
    if not s.is_counted:
        yield from brief_acquisitions(s, broken)
    if s.record == "unlocked":
        yield "log: EVICT", s._replace(record="evicted")
    if s.record == "evicted":
        yield "log: LOAD", s._replace(record="unlocked")
        yield "a lookup misses it in an unsound bucket", s._replace(record="in doubt")


def brief_wrong(s, _broken):
    if s.was_acknowledged and not s.has_state:
        return "an acknowledged state is removed with a lock"
    return "a merge or a restore can't complete" if s.is_counted and s.record == "absent" else s.harm


if __name__ == "__main__":
    sys.exit(main(
        ("deadlines", Timed(), deadline_steps, deadline_wrong, (
            "renewing without the read", "renewing across terms", "renewing after the deadline",
            "forwarding an expiry", "a refused batch restarts deadlines",
            "a new leader expires at once", "the clock predates a pause", "deleting while locked")),
        ("state", Stored(), state_steps, state_wrong, (
            "answering before the seal", "omitting seq", "no epoch between two holders",
            "a repeated call gets a new epoch", "an expiry leaves the seal")),
        ("succession", Passed(), succession_steps, succession_wrong, (
            "adopting unlocked", "granting during a restore", "the answer precedes the copy",
            "a superseded cluster renews", "a recovery doesn't wait",
            "a recovery waits for the ttl of its log", "an arrival is scheduled",
            "a call wakes the record")),
        ("queue", Queued(), queue_steps, queue_wrong, (
            "a call without wait overtakes", "waited counts until the answer",
            "a recalled grant has waited", "a repeated call isn't recalled",
            "a forgotten call queues again", "a lost link's attempt stays",
            "a cancelled call stays")),
        ("ephemeral", Brief(), brief_steps, brief_wrong, (
            "an existing record turns ephemeral", "ephemeral without a proof",
            "writing under an ephemeral lock", "a merged state stays ephemeral",
            "no seal in a database", "vanishing while counted"))))
