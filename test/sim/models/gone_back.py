"""A member restarts, and its log may go back in time. A peer keeps what the member has told it.

  The member tells its run, the end of its log when that run began, and its last committed entry on disk.
  The peer excludes it if a new run began below the last such entry that the peer knows.
  The peer's file may have any earlier content, since it is written without fsync.

Entries that are not committed may be removed, and entries that are not on disk are lost in a crash."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("uncommitted_entries_count", "unwritten_entries_count", "run_ignored", "current_end_counts")
LOG_MAX = 2
RUNS_MAX = 3

# `known` is the peer's (run, index), and `file` an earlier value of it.
State = namedtuple("State", "run start stored commit known file has_gone_back must_notice problem",
                   defaults=(1, 0, 0, 0, (0, 0), (0, 0), False, False, None))


def tell(s, broken):
    run, index = s.known
    start = s.stored if broken == "current_end_counts" else s.start
    if (run != s.run or broken == "run_ignored") and start < index:
        return s._replace(run=0, problem=None if s.has_gone_back else "an intact member is excluded")
    told = {"uncommitted_entries_count": s.stored,
            "unwritten_entries_count": s.commit}.get(broken, min(s.stored, s.commit))
    return s._replace(known=(s.run, max(index, told)),
                      problem="a member that went back counts" if s.must_notice else None)


def steps(s, broken):
    if s.run == 0:
        return
    yield "the member tells its progress", tell(s, broken)
    yield "the peer writes its file", s._replace(file=s.known)
    yield "the peer restarts", s._replace(known=s.file, must_notice=s.must_notice and s.file == s.known)
    if s.stored < LOG_MAX:
        yield "an entry is on disk", s._replace(stored=s.stored + 1)
    if s.commit < LOG_MAX:
        yield "an entry is committed", s._replace(commit=s.commit + 1)
    if s.stored > s.commit:
        yield "a leader removes an entry", s._replace(stored=s.stored - 1)
    if s.run < RUNS_MAX:
        yield "the member restarts", s._replace(run=s.run + 1, start=s.stored, must_notice=False)
        for end in range(s.stored):
            yield f"it restarts with {end} entries", s._replace(
                run=s.run + 1, start=end, stored=end, has_gone_back=True, must_notice=end < s.known[1])


if __name__ == "__main__":
    sys.exit(main(("gone_back", State(), steps, lambda s, _: s.problem, BROKEN)))
