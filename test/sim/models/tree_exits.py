"""The root of a tree exits with `shutdown` or `{shutdown, _}`. Has it finished, so that its state
is deleted?

  The trace marks an exit that the root raises, and a signal that it sends to itself.
  The mark is void once that callback has returned, since the root has survived its signal.
  If it stops trapping exits before then, that signal still ends it.
  A marked exit is deliberate, unless the root was handling that reason from another process.
  A deliberate exit deletes the tree, unless the root is permanent, or the reason is the bare
  `shutdown` while its node is stopping.
  A bare `shutdown` to itself counts only with an explicit `restart`. Without one, the user may
  expect the restart that any supervisor gives by default.

A linked service may send the reason at any time, and a monitored service may exit with it."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("own_signal_not_traced", "any_signal_counts", "mark_outlives_callback",
          "passed_signal_counts", "permanent_is_deleted", "deleted_while_stopping",
          "signal_deletes_by_default", "details_prove_a_choice", "only_bare_reason_is_passed")

# `mail` has the signals that wait as messages, and `handling` is one of them or "work".
# `sent`: this callback has signaled itself.
# `meant`: the root has chosen its exit. `fate`: None while it runs, then deleted or restarted.
State = namedtuple("State", "restart is_bare traps stopping mail handling sent mark meant fate",
                   defaults=(None, None, False, False, frozenset(), None, False, False, False, None))


def exit_with(s, broken, meant):
    passes_on = (s.handling in ("EXIT", "DOWN") and broken != "passed_signal_counts"
                 and (s.is_bare or broken != "only_bare_reason_is_passed"))
    stays = ((s.restart == "permanent" and broken != "permanent_is_deleted")
             or (s.stopping and s.is_bare and broken != "deleted_while_stopping"))
    is_chosen = (s.mark and not passes_on) or (not s.is_bare and broken == "details_prove_a_choice")
    deletes = is_chosen and not stays
    return s._replace(meant=meant, fate="deleted" if deletes else "restarted")


def signal(s, broken, meant):
    return s._replace(mail=s.mail | {"EXIT"}) if s.traps else exit_with(s, broken, meant)


def callback_steps(s, broken):
    is_own_idea = s.handling == "work"
    yield "the callback returns", s._replace(
        handling=None, sent=False, mark=s.mark and broken == "mark_outlives_callback")
    yield "it stops with the reason", exit_with(s._replace(mark=True), broken, is_own_idea)
    may_finish = s.restart != "default" or not s.is_bare
    counts = may_finish or broken == "signal_deletes_by_default"
    marked = s._replace(sent=True, mark=s.mark or (counts and broken != "own_signal_not_traced"))
    finishes = is_own_idea and may_finish
    yield "it signals itself", signal(marked, broken, finishes)
    yield "it traps exits", s._replace(traps=True)
    yield "it stops trapping exits", (exit_with(s, broken, finishes) if s.sent
                                      else s._replace(traps=False))


def steps(s, broken):
    if s.restart is None:
        for restart in ("default", "transient", "permanent"):
            for reason in ("shutdown", "{shutdown, _}"):
                yield (f"the root is {restart}, and the reason is {reason}",
                       s._replace(restart=restart, is_bare=reason == "shutdown"))
        return
    if s.fate:
        return
    yield "the node begins to stop", s._replace(stopping=True)
    yield "a monitored service exits", s._replace(mail=s.mail | {"DOWN"})
    yield "a linked service sends the reason", signal(
        s._replace(mark=s.mark or broken == "any_signal_counts"), broken, False)
    if s.handling:
        yield from callback_steps(s, broken)
    else:
        yield "the root is read, which takes its marks", s._replace(mark=False)
        for message in ("work", *sorted(s.mail)):
            yield f"it handles {message}", s._replace(handling=message, mail=s.mail - {message})


def wrong(s, _broken):
    has_finished = s.meant and s.restart != "permanent" and not (s.stopping and s.is_bare)
    if s.fate == "deleted" and not has_finished:
        return "the state of a root that hasn't finished is deleted"
    if s.fate == "restarted" and has_finished:
        return "a root that has finished repeats its last effect"
    return None


if __name__ == "__main__":
    sys.exit(main(("tree_exits", State(), steps, wrong, BROKEN)))
