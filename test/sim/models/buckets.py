"""The database loses its last commits, while an id is evicted, removed, created and migrated.

  The loss makes the bucket unchecked. It is sound again if its entries have the digest of the log,
           and otherwise lost. Nothing is evicted into it, and no unknown id is absent, until it is sound.
  A read   takes the newest item of both stores. In a bucket that isn't sound, an entry of another
           sandbox than that of the row counts as missing.
  The leader's pass adopts the row of a missing entry in a lost bucket, and deletes the rows of absent ids.
           That marks the sandbox, since its entry may return.
           Only a tombstone from after the loss shows that the sandbox of a row was removed.
  CLEAR    voids all entries. It waits for an operator, for a pass after that decision, and until the
           remaining entries are loaded. They are loaded by a read, since the other store may be newer.
           The entries are counted before the pass. If more are missing afterwards, the pass is repeated.
  A sandbox from before the loss gets a tombstone at its removal, even if it was never marked.

  The log has the beat of each write of an item, so members that restart notice its loss too.
  If a person deletes an item, a read that finds a row without an entry compares the bucket first, and so
           does the pass. The deletion of a row is a loss, which makes the bucket unchecked.
           The deleted item may be written again, even after its adopted sandbox has migrated. Nobody
           deletes it a second time: the count that precedes CLEAR wouldn't notice that.
           A late write may also put the tombstone of a predecessor in its place. So without a doubt, the
           loss dates from the moment at which the bucket became lost.

  An entry without which an unchecked bucket has the log's digest gets a tombstone. Until then it isn't loaded.

A sandbox whose row has survived must stay. A removal that the database has lost may be undone.
Other ids keep the bucket from being empty. eviction.py has the races within these steps."""
import sys
from collections import namedtuple

from search import main

BROKEN = ("loss_unchecked", "only_counts_compared", "absent_while_unchecked", "absent_while_lost",
          "outdated_entry_loaded", "clear_without_pass", "clear_without_loading",
          "clear_reads_one_store", "clear_keeps_entries", "evict_into_lost_bucket",
          "tombstone_only_if_marked", "row_deleted_without_read", "earlier_tombstone_counts",
          "items_without_beat", "read_ignores_row", "pass_ignores_digest", "row_deletion_unnoticed",
          "leftover_without_digest", "clear_after_further_loss", "adoption_does_not_mark",
          "only_a_doubt_dates_a_loss")
LOG_MAX = 8
DATABASE, MEMBERS = 0, 1

Sandbox = namedtuple("Sandbox", "created store")
Item = namedtuple("Item", "version sandbox", defaults=(0, None))  # no sandbox: a tombstone
# `digest` is the set of versions that were evicted or loaded, but not both. `row` is a `created`.
# `doubted` is -1 after a loss that has raised no doubt. `deleted` is the item that a person has deleted,
# `tombstone` is the database's last one, and `lost` is the index at which a sound bucket became lost.
State = namedtuple("State", "index loaded marked items row standby digest condition doubted floor "
                   "clearing must_stay may_return problem counted deleted tombstone lost",
                   defaults=(1, None, None, (Item(), Item()), 0, None, frozenset(), "sound", 0, 0,
                             None, None, False, None, None, None, None, 0))


def written(s, store, sandbox):
    item = Item(s.index, sandbox)
    if store == DATABASE and not sandbox:
        s = s._replace(tombstone=item)
    return s._replace(items=(item, s.items[MEMBERS]) if store == DATABASE else (
        s.items[DATABASE], item if sandbox else Item()))  # the members drop a tombstone at once


def entry_in_database(s):
    item = s.items[DATABASE]
    return item if item.sandbox and item.version >= s.floor and not s.loaded else None


def read(s, broken):
    item = entry_in_database(s)
    if not item or (s.condition != "sound" and s.row not in (0, item.sandbox.created)
                    and broken != "outdated_entry_loaded"):
        item = Item()
    return max(item, s.items[MEMBERS], key=lambda found: found.version)


def lacks_entry(s):
    """Whether the comparison for a row without an entry makes a sound bucket lost."""
    return s.condition == "sound" and s.row and s.digest and not entry_in_database(s)


def arrived(s, sandbox):
    if s.must_stay:
        problem = None if sandbox == s.must_stay else "an outdated entry hides a state"
    else:
        problem = None if s.may_return else "a removed sandbox is back"
    return s._replace(loaded=sandbox, problem=problem)


def load(s, item):
    digest = s.digest ^ {item.version} if item.sandbox.store == DATABASE else s.digest
    return arrived(s._replace(marked=item.sandbox.store, digest=digest), item.sandbox)


def sandbox_steps(s, broken):
    created, store = s.loaded
    buried = s.marked
    if buried is None and created <= s.doubted > s.floor and broken != "tombstone_only_if_marked":
        buried = store
    yield "remove, BURY", (s if buried is None else written(s, buried, None))._replace(
        loaded=None, marked=None, row=0, must_stay=None, may_return=s.may_return and MEMBERS in (store, buried))
    if buried == DATABASE:
        new = Sandbox(s.index, DATABASE)
        yield "remove, create, BURY", written(s, DATABASE, None)._replace(
            loaded=new, marked=None, row=s.index, must_stay=new)
    if store == DATABASE and s.must_stay:
        moved = Sandbox(created, MEMBERS)
        yield "migrate to the members", s._replace(loaded=moved, must_stay=moved, row=0)
    if s.marked not in (None, store):
        yield "MARK, BURY in the former store", written(s, s.marked, None)._replace(marked=None)
    elif store == MEMBERS or s.condition == "sound" or broken == "evict_into_lost_bucket":
        yield "MARK, EVICT", written(s, store, s.loaded)._replace(
            loaded=None, marked=None, digest=s.digest ^ {s.index} if store == DATABASE else s.digest)


def caller_steps(s, broken):
    item = read(s, broken)
    if item.sandbox and item.sandbox.store == DATABASE and s.condition == "unchecked":
        return
    if item.sandbox:
        yield "LOAD", load(s, item)
    elif lacks_entry(s) and broken != "read_ignores_row":
        yield "the read compares: LOST", s._replace(condition="lost", lost=s.index - 1)
    elif s.condition == "sound" or broken == f"absent_while_{s.condition}":
        new = Sandbox(s.index, DATABASE)
        problem = "a lost sandbox starts empty" if s.condition == "sound" and s.digest else None
        yield "create", s._replace(loaded=new, row=s.index, must_stay=new,
                                   problem="a new sandbox hides a state" if s.must_stay else problem)


def pass_steps(s, broken):
    done = s._replace(clearing="passed") if s.clearing == "counted" else s
    if s.loaded or not s.row or (read(s, broken).sandbox and broken != "row_deleted_without_read"):
        yield "the pass changes nothing", done
    elif lacks_entry(s) and broken != "pass_ignores_digest":
        yield "the pass compares: LOST", s._replace(condition="lost", lost=s.index)
    elif s.condition == "sound":
        yield "the pass deletes the row", done._replace(row=0)
    elif s.condition == "lost":
        item = s.items[DATABASE]
        loss = s.doubted if broken == "only_a_doubt_dates_a_loss" else max(s.doubted, s.lost)
        if not item.sandbox and item.version >= s.row and (
                item.version > loss or broken == "earlier_tombstone_counts"):
            yield "the pass takes the sandbox for removed", done
        else:
            marked = None if broken == "adoption_does_not_mark" else DATABASE
            yield "the pass adopts the row", arrived(done._replace(marked=marked), Sandbox(s.row, DATABASE))


def bucket_steps(s, broken):
    item = entry_in_database(s)
    if not s.clearing:
        yield "an operator accepts", s._replace(clearing="passed" if broken == "clear_without_pass" else "accepted")
    if s.condition == "unchecked":
        found = {item.version} if item else set()
        if found == s.digest or (len(found) == len(s.digest) and broken == "only_counts_compared"):
            yield "SOUND", s._replace(condition="sound")
        elif item and (not s.digest or broken == "leftover_without_digest"):
            yield "a leftover is buried", s._replace(items=(Item(item.version), s.items[MEMBERS]),
                                                     digest=frozenset())
        yield "LOST, maybe for another id", s._replace(condition="lost")
    elif s.clearing == "accepted" or (s.clearing == "passed" and s.counted and not item and not s.loaded
                                      and broken != "clear_after_further_loss"):
        yield "the entries are counted", s._replace(clearing="counted", counted=bool(item))
    elif s.clearing == "passed":
        newest = item and (item if broken == "clear_reads_one_store" else read(s, broken))
        loads = newest and newest.sandbox and broken != "clear_without_loading"
        yield "the rest is loaded", (load(s, newest) if loads else s)._replace(clearing="loaded")
    elif s.clearing == "loaded":
        yield "CLEAR", s._replace(index=s.index + 1, condition="sound", digest=frozenset(),
                                  floor=0 if broken == "clear_keeps_entries" else s.index + 1,
                                  may_return=bool(s.loaded or s.items[MEMBERS].sandbox) and not s.must_stay)


def database_steps(s, broken):
    if entry_in_database(s):
        gone = s._replace(items=(Item(), s.items[MEMBERS]), standby=None, doubted=-1)
        yield "a person deletes the item", gone._replace(deleted=s.items[DATABASE])
        if broken == "row_deletion_unnoticed":
            yield "a person deletes the item and the row", gone._replace(row=0, must_stay=None)
        else:
            yield "a person deletes the item and the row", gone._replace(
                row=0, must_stay=None, doubted=s.index, condition="unchecked")
    if not s.standby:
        yield "the standby falls behind", s._replace(standby=(s.row, s.items[DATABASE]))
        return
    row, item = s.standby
    survives = s.must_stay and (s.must_stay.store == MEMBERS or s.must_stay.created == row)
    if broken == "items_without_beat" and row == s.row:
        yield "the members restart on the standby", s._replace(
            items=(item, s.items[MEMBERS]), standby=None, doubted=-1, may_return=not s.must_stay)
    yield "the standby is promoted", s._replace(
        row=row, items=(item, s.items[MEMBERS]), standby=None, doubted=s.index, may_return=True,
        must_stay=s.must_stay if survives else None,
        condition="sound" if broken == "loss_unchecked" else "unchecked")


def steps(s, broken):
    if s.index <= LOG_MAX:
        yield from (sandbox_steps if s.loaded else caller_steps)(s._replace(index=s.index + 1), broken)
    if not s.doubted:
        yield from database_steps(s, broken)
        # Rows and items are written on different connections.
        if s.standby and s.standby[0] != s.row:
            yield "the standby has the row, but not the item", s._replace(standby=(s.row, s.standby[1]))
    if s.condition == "lost" and entry_in_database(s) not in (None, s.deleted):
        yield "a person deletes the item too", s._replace(items=(Item(), s.items[MEMBERS]))
    for late in (s.deleted, s.tombstone) if s.deleted else ():
        if late and late.version > s.items[DATABASE].version:
            yield f"a late write brings {late} back", s._replace(items=(late, s.items[MEMBERS]))
    yield from pass_steps(s, broken)
    if s.condition != "sound":
        yield from bucket_steps(s, broken)


def wrong(s, _broken):
    is_deleted = s.must_stay and s.must_stay.store == DATABASE and s.row != s.must_stay.created
    return s.problem or ("the row of a sandbox is deleted" if is_deleted else None)


if __name__ == "__main__":
    sys.exit(main(("buckets", State(), steps, wrong, BROKEN)))
