"""The members' log goes back in time, or is recovered from a survivor that is behind, while the
database keeps its rows. One id is created, removed and created again.

  Progress A row is created or deleted together with the epoch of the leader's log. Beats store it too.
  Compare  A new leader touches no row and stores no epoch before it has compared the database's epoch
           with the last epoch before its term. The log keeps the verdict and that epoch, until a recovery.
  Recover  skips the epochs that the log may have missed. Nothing is created until the leader's pass has
           adopted the rows from these epochs. The pass deletes other rows that the log doesn't know.

The row of a sandbox that nobody has removed must stay, and a log that is complete must not be fenced.

ASSUMED  A log that has gone back has one leader until that has reached the database."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("log_not_compared", "compared_with_present_epoch", "only_beats_store_epochs", "verdict_forgotten",
          "rows_touched_before_comparison", "compared_after_own_beat", "missed_row_deleted",
          "created_before_pass", "recovered_from_own_end")
LOG_MAX, JUMP = 7, 100

# `sandbox` and `row` are creation epochs. `copy` is the epoch of a log without the sandbox.
State = namedtuple("State", "epoch before_term compared fenced recovered sandbox row stored copy went_back problem",
                   defaults=(1, 0, False, False, 0, 0, 0, 0, None, False, None))


def elected(s, epoch):
    return s._replace(epoch=epoch + 1, before_term=epoch, compared=False)


def put_row(s, row, broken):
    stored = s.stored if broken == "only_beats_store_epochs" else max(s.stored, s.epoch)
    problem = "the row of a sandbox is replaced" if s.row and s.row != s.sandbox else None
    return s._replace(row=row, sandbox=row, stored=stored, problem=problem)


def leader_steps(s, broken):
    yield "beat", s._replace(stored=max(s.stored, s.epoch))
    if s.epoch % JUMP < LOG_MAX:
        later = s._replace(epoch=s.epoch + 1)
        if s.sandbox:
            yield "remove", put_row(later, 0, broken)
        elif not s.recovered or broken == "created_before_pass":
            yield "create", put_row(later, later.epoch, broken)
    if s.sandbox or not s.row:
        yield "the pass ends", s._replace(recovered=0)
    elif s.recovered and s.row >= s.recovered and broken != "missed_row_deleted":
        yield "the pass adopts the row", s._replace(sandbox=s.row)
    else:
        yield "the pass deletes the row", put_row(s, 0, broken)


def compare(s, broken):
    bound = s.epoch if broken == "compared_with_present_epoch" else s.before_term
    if s.stored <= bound or broken == "log_not_compared":
        return s._replace(compared=True)
    return s._replace(fenced=True, recovered=s.before_term + 1,
                      problem=None if s.went_back else "a complete log is fenced")


def steps(s, broken):
    if s.epoch % JUMP < LOG_MAX:
        yield "another entry", s._replace(epoch=s.epoch + 1)
        if s.compared or s.fenced or not s.went_back:
            yield "election", elected(s, s.epoch)._replace(fenced=s.fenced and broken != "verdict_forgotten")
    if s.copy is None and not s.sandbox and not s.went_back:
        yield "the volume is copied", s._replace(copy=s.epoch)
    if s.copy is not None:
        yield "the copy is restored", elected(s, s.copy)._replace(sandbox=0, copy=None, went_back=True)
        yield "the copy is recovered", elected(s, s.copy + JUMP)._replace(
            sandbox=0, copy=None, went_back=True, recovered=s.copy + 1)
    if s.fenced:
        yield "the fenced log is recovered", elected(s, s.epoch + JUMP - 1)._replace(
            fenced=False, recovered=s.epoch + 1 if broken == "recovered_from_own_end" else s.recovered)
        return
    if not s.compared or broken == "compared_after_own_beat":
        yield "the leader compares", compare(s, broken)
    if s.compared or broken == "rows_touched_before_comparison":
        yield from leader_steps(s, broken)


if __name__ == "__main__":
    sys.exit(main(("old log", State(), steps, lambda s, _broken: s.problem, BROKEN)))
