"""An operator has a job forget a step, or the wait at which it stands.

  The job saves a step, and then waits for a signal. It may fail between any two of these.
  A request names the state and the count of runs that the operator has seen. It changes the job
  only if both are still the same, and never a running job.
  Kept signals stay. A wait that the job leaves for a forgotten step keeps its deadline.

A request may arrive late, and any number of times."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("runs_not_compared", "forgets_while_running", "drops_signals", "deadline_moves",
          "keeps_waiting")
RUNS = 5

# `step` and `deadline` are the runs that have saved them, or 0. `used` is the step's result in the
# current run. `signal`: unsent, kept, taken or lost. `request`: (name, state, runs).
State = namedtuple("State", "state runs step used deadline signal request executions deadlines",
                   defaults=("scheduled", 0, 0, 0, 0, "unsent", None, 0, 0))


def run_steps(s):
    yield "the job fails", s._replace(state="failed", used=0)
    if not s.used and s.step:
        yield "the step returns its saved result", s._replace(used=s.step)
    elif not s.used:
        yield "the step is saved", s._replace(step=s.runs, used=s.runs, executions=s.executions + 1)
    elif s.signal == "kept":
        yield "the wait takes the signal", s._replace(state="finished", signal="taken", used=0)
    else:
        yield "the job waits", s._replace(state="awaiting", used=0, deadline=s.deadline or s.runs,
                                          deadlines=s.deadlines + (not s.deadline))


def forget(s, name, broken):
    stays = s.state == "running" or (s.state, broken) == ("awaiting", "keeps_waiting")
    return s._replace(
        state=s.state if stays else "scheduled",
        step=0 if name == "step" else s.step,
        deadline=0 if name == "wait" or broken == "deadline_moves" else s.deadline,
        signal="lost" if (s.signal, broken) == ("kept", "drops_signals") else s.signal)


def steps(s, broken):
    if s.state == "finished":
        return
    if s.state == "running":
        yield from run_steps(s)
    elif s.runs < RUNS and (s.state != "awaiting" or s.signal == "kept"):
        yield "a run begins", s._replace(state="running", runs=s.runs + 1)
    if s.signal == "unsent":
        yield "a signal", s._replace(signal="kept")
    if s.request:
        name, state, runs = s.request
        if state == s.state and (runs == s.runs or broken == "runs_not_compared"):
            yield "the request arrives", forget(s, name, broken)
    elif s.state != "running" or broken == "forgets_while_running":
        for name in ("step", "wait"):
            yield f"the operator selects the {name}", s._replace(request=(name, s.state, s.runs))


def wrong(s, _broken):
    name = s.request and s.request[0]
    if s.executions > 1 + (name == "step"):
        return "a saved step is repeated without a request"
    if s.deadlines > 1 + (name == "wait"):
        return "a deadline has moved without a request"
    if s.used and s.used != s.step:
        return "a run continues with a forgotten result"
    if s.signal == "lost":
        return "a kept signal is lost"
    if s.state == "awaiting" and not s.step:
        return "a job waits although its forgotten step has not run"
    return None


if __name__ == "__main__":
    sys.exit(main(("forget", State(), steps, wrong, BROKEN)))
