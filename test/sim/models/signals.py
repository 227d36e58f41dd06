"""A job waits twice for a signal of one name, and callers send two such signals.

  A signal is kept in the job's item, in the write that the caller waits for.
  A wait ends with the oldest kept signal, or else at its deadline. One write removes the signal
  and saves the result, and no run gets the result before that write.
  A run that finds no signal ends. The server then looks for the signal again.
  A signal that comes after the deadline doesn't end that wait.

The server crashes at any time, and then has only what it has written."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("no_second_look", "result_before_write", "signal_stays", "timeout_drops_signals",
          "late_signal_counts", "reply_before_write")
WAITS, SIGNALS, CRASHES = 2, 2, 2

# `results` has a signal's number, or 0 for a timeout.
Item = namedtuple("Item", "awaiting kept results", defaults=(False, (), ()))
# `run`: None, or (what it does, the number of its wait). `over`: the waits whose deadline has
# passed. `late`: the pairs of a wait and a signal that came after its deadline.
State = namedtuple("State", "memory disk run sent acknowledged seen over late crashes",
                   defaults=(Item(), Item(), None, 0, frozenset(), frozenset(), frozenset(),
                             frozenset(), 0))


def decide(s, item, broken):
    """Returns the item after its next wait has ended, or None."""
    if item.kept:
        kept = item.kept if broken == "signal_stays" else item.kept[1:]
        return Item(False, kept, item.results + item.kept[:1])
    if len(item.results) in s.over:
        return Item(False, (), item.results + (0,))
    return None


def decide_if_awaiting(s, item, broken):
    return (item.awaiting and decide(s, item, broken)) or item


def signal(s, broken):
    number, item, late = s.sent + 1, s.memory, s.late
    if item.awaiting and len(item.results) in s.over:
        late |= {(len(item.results), number)}
    if broken != "late_signal_counts":
        item = decide_if_awaiting(s, item, broken)
    if broken != "timeout_drops_signals" or 0 not in item.results:
        item = decide_if_awaiting(s, item._replace(kept=item.kept + (number,)), broken)
    early = broken in ("reply_before_write", "timeout_drops_signals")
    saved = item if broken == "timeout_drops_signals" else s.disk
    return s._replace(memory=item, disk=saved, sent=number, late=late,
                      acknowledged=s.acknowledged | ({number} if early else set()))


def run_steps(s, broken):
    doing, wait = s.run
    item = s.memory
    if doing == "leaves":
        parked = item._replace(awaiting=True)
        if broken != "no_second_look":
            parked = decide_if_awaiting(s, parked, broken)
        yield "the run ends", s._replace(memory=parked, run=None)
    elif wait < len(item.results):
        if wait < len(s.disk.results) or broken == "result_before_write":
            yield f"wait {wait} returns", s._replace(
                run=("asks", wait + 1), seen=s.seen | {(wait, item.results[wait])})
    elif wait < WAITS:
        ended = decide(s, item, broken)
        yield f"the run asks for wait {wait}", (
            s._replace(memory=ended) if ended else s._replace(run=("leaves", wait)))


def steps(s, broken):
    item = s.memory
    if s.sent < SIGNALS:
        yield "a signal", signal(s, broken)
    written = set(item.kept + item.results) - {0}
    yield "a write", s._replace(disk=item, acknowledged=s.acknowledged | written)
    if s.run:
        yield from run_steps(s, broken)
    elif not item.awaiting:
        yield "a write, and a run begins", s._replace(disk=item, run=("asks", 0),
                                                      acknowledged=s.acknowledged | written)
    elif len(item.results) in s.over:
        yield "the server notices the deadline", s._replace(memory=decide(s, item, broken))
    if len(item.results) < WAITS:
        yield "the deadline passes", s._replace(over=s.over | {len(item.results)})
    if s.crashes < CRASHES:
        late = frozenset(pair for pair in s.late if pair[1] in s.disk.kept + s.disk.results
                         and (s.disk.awaiting or pair[0] < len(s.disk.results)))
        yield "a crash", s._replace(memory=s.disk, run=None, crashes=s.crashes + 1, late=late)


def wrong(s, _broken):
    taken = [result for result in s.disk.results if result]
    if s.acknowledged - set(s.disk.kept) - set(taken):
        return "an acknowledged signal is lost"
    if len(set(taken)) < len(taken):
        return "two waits have taken one signal"
    if len({wait for wait, _ in s.seen}) < len(s.seen):
        return "a wait has two results"
    if s.memory.awaiting and s.memory.kept:
        return "a job waits although it has its signal"
    if s.late & set(enumerate(s.memory.results)):
        return "a wait has taken a signal after its deadline"
    return None


if __name__ == "__main__":
    sys.exit(main(("signals", State(), steps, wrong, BROKEN)))
