"""A write is acknowledged by a majority of three replicas, and a gate asks whether all have it.

  The coordinator remembers each replica that hasn't confirmed the write, until that replica has checked the id.
  In place of the id it may doubt the replica, until that has finished a pass which began afterwards.
  A member doubts a peer when their link comes up, and all members when it loses a link.
  A pass begins with a read of the log. If a check fails, or finds the id evicted, the coordinator learns of the lag.
  A member answers a question once its earlier writes are confirmed, with its links and its doubts.
  The gate passes if each connected member has answered, and none has a link that the gate's member lacks.

A pass, and the round of an evicted state, are one step here."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("missing_answer_is_forgotten", "overflow_is_forgotten", "only_the_replica_knows_its_lag", "loss_raises_no_doubt",
          "loss_concerns_only_its_ends", "link_raises_no_doubt", "pass_skips_the_log", "answer_does_not_wait",
          "earlier_answers_count", "foreign_links_are_ignored")
REPLICAS = frozenset((0, 1, 2))
GATE = 1
NONE = frozenset()

# `has` and `open` are sets of replicas; `doubts` has pairs (who, whom), and `answers` has (who, its links).
State = namedtuple("State", "members coordinator faults links has phase open doubts answers",
                   defaults=(NONE, "writing", NONE, NONE, NONE))


def first(count, coordinator, faults):
    links = frozenset(frozenset((a, b)) for a in range(count) for b in range(a))
    return State(frozenset(range(count)), coordinator, faults, links)


def reach(s, member):
    return frozenset(other for other in s.members if other == member or frozenset((member, other)) in s.links)


def doubt(s, who, whom):
    """Without a link there is no need to remember it, since the next link begins with a doubt."""
    return s._replace(doubts=s.doubts | {(who, other) for other in whom & REPLICAS & reach(s, who)})


def lose(s, links, broken):
    s = s._replace(links=s.links - links, faults=s.faults - 1,
                   doubts=frozenset(pair for pair in s.doubts if frozenset(pair) not in links and pair[0] in s.members))
    for end in frozenset().union(*links) & s.members:
        if broken != "loss_raises_no_doubt":
            s = doubt(s, end, {end} if broken == "loss_concerns_only_its_ends" else s.members)
    return s


def compare(s, replica):
    """The states after a comparison with each majority within reach."""
    for other in (reach(s, replica) & REPLICAS) - {replica}:
        yield s._replace(has=s.has | {replica}) if other in s.has else s


def writing(s, broken):
    if s.phase == "writing":
        for replica in reach(s, s.coordinator) & REPLICAS:
            yield f"{replica} stores the write", s._replace(has=s.has | {replica})
        for silent in REPLICAS:
            if REPLICAS - {silent} <= s.has:
                yield f"the write is acknowledged without {silent}", s._replace(
                    phase="acknowledged", open=NONE if broken == "missing_answer_is_forgotten" else frozenset({silent}))
    for replica in s.open:
        rest = s._replace(open=NONE)
        yield f"the ids of {replica} overflow", rest if broken == "overflow_is_forgotten" else doubt(
            rest, s.coordinator, {replica})
        if replica in reach(s, s.coordinator):
            for after in compare(rest, replica):
                yield f"{replica} checks the id", after
            yield f"the check of {replica} fails", doubt(
                rest, replica if broken == "only_the_replica_knows_its_lag" else s.coordinator, {replica})


def repairing(s, broken):
    for replica in {whom for _, whom in s.doubts}:
        passed = s._replace(doubts=frozenset(pair for pair in s.doubts if pair[1] != replica))
        if broken == "pass_skips_the_log" and replica == 2:
            yield "2 finishes a pass before its log has the id", passed
        for after in compare(passed, replica):
            yield f"{replica} finishes a pass", after


def failing(s, broken):
    for a in s.members:
        for b in s.members - reach(s, a):
            up = s._replace(links=s.links | {frozenset((a, b))})
            yield f"{a} and {b} connect", up if broken == "link_raises_no_doubt" else doubt(doubt(up, a, {b}), b, {a})
    if s.faults == 0:
        return
    for link in s.links:
        yield f"the link {sorted(link)} breaks", lose(s, {link}, broken)
    for member in s.members - {GATE}:
        gone = lose(s._replace(members=s.members - {member}), {link for link in s.links if member in link}, broken)
        if member == s.coordinator:
            gone = gone._replace(open=NONE, phase="lost" if s.phase == "writing" else s.phase)
        yield f"{member} dies", gone
        yield f"{member} restarts", doubt(gone._replace(members=s.members), member, {member})


def is_content(s, member, broken):
    """Whether a member answers that all replicas are complete. Other answers close the gate."""
    return (REPLICAS & reach(s, GATE) <= reach(s, member) and all(who != member for who, _ in s.doubts) and
            (member != s.coordinator or not s.open or broken == "answer_does_not_wait"))


def asking(s, broken):
    if s.phase == "acknowledged":
        yield "the gate asks", s._replace(phase="asked")
    if s.phase == "asked" or broken == "earlier_answers_count":
        for member in reach(s, GATE) - {GATE} - {who for who, _ in s.answers}:
            if is_content(s, member, broken):
                yield f"{member} answers", s._replace(answers=s.answers | {(member, reach(s, member))})


def steps(s, broken):
    for part in (writing, repairing, failing, asking):
        for name, after in part(s, broken):
            # An answer ends with its link.
            if after.answers:
                after = after._replace(answers=frozenset(a for a in after.answers if a[0] in reach(after, GATE)))
            yield name, after


def wrong(s, broken):
    if s.phase != "asked":
        return None
    connected = reach(s, GATE)
    passes = ({who for who, _ in s.answers} == connected - {GATE} and is_content(s, GATE, broken) and
              (broken == "foreign_links_are_ignored" or all(links <= connected for _, links in s.answers)))
    return "a replica counts as complete without the write" if passes and (REPLICAS & connected) - s.has else None


if __name__ == "__main__":
    sys.exit(main(("a replica coordinates", first(3, 0, 2), steps, wrong, BROKEN),
                  ("the gate's member coordinates", first(3, GATE, 2), steps, wrong, ()),
                  ("another member coordinates", first(4, 3, 1), steps, wrong, ())))
