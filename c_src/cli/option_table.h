/* SPDX-License-Identifier: Apache-2.0
 * The options that are not settings. An option can have the name of a setting:
 * after a command that takes the option, the option is meant.
 *
 *   constant; name, also of its field in struct options_local; letter (0:
 *   none); type (cli/arguments/options.h); its value for the help (NULL: none);
 *   environment variable or NULL; highest number; help (one line); text of the
 *   manual. Without these two texts, an option is only accepted */
#ifndef QUORATE_CLI_OPTION_TABLE_H
#define QUORATE_CLI_OPTION_TABLE_H

#define CLI_OPTIONS(OPTION)                                                    \
    OPTION(                                                                    \
        DIR, dir, 0, PATH, "DIR", NULL, 0,                                     \
        "the directory of the CA, a drill or local mode",                      \
        "`pki`: the directory of the CA. `backup drill`: where the scratch "   \
        "member keeps its data. `backup load`: the `data_dir` for local mode") \
    OPTION(NAME, name, 0, NODE, "NAME@HOST", NULL, 0,                          \
           "a node; can be repeated",                                          \
           "`pki issue`: a node, NAME@HOST; can be repeated; `--name` can be " \
           "left out")                                                         \
    OPTION(ROLE, role, 0, WORD, "member|worker|client", NULL, 0,               \
           "the role of the nodes (default client)",                           \
           "`pki issue`: the role of the nodes, `member`, `worker` or "        \
           "`client` (default)")                                               \
    OPTION(SAN, san, 0, SAN, "DNS:X|IP:X", NULL, 0,                            \
           "more names of the host, separated by commas",                      \
           "`pki issue`: more names of the host, `DNS:NAME` or `IP:ADDRESS`, " \
           "separated by commas; can be repeated")                             \
    OPTION(                                                                    \
        CLUSTER, cluster, 0, TEXT, "NAME", NULL, 0,                            \
        "a name; for recover and restore, an id",                              \
        "`pki init`: a name to recognize the cluster by; default `cluster`. "  \
        "`recover apply`: the cluster that `recover plan` shows. "             \
        "`backup restore`, `store adopt`: confirms that the cluster of this "  \
        "id is gone")                                                          \
    OPTION(DAYS, days, 0, NUMBER, "N", NULL, PKI_DAYS_MAX,                     \
           "days until expiry (default: init 3650, else 365)",                 \
           "`pki`: days until the certificate expires, 1 to 36500; default "   \
           "3650 for the authority, 365 for a node")                           \
    OPTION(OUT, out, 0, PATH, "DIR", NULL, 0,                                  \
           "where to write the nodes' files (default --dir)",                  \
           "`pki issue`: where to create the directories of the nodes; "       \
           "default `--dir`")                                                  \
    OPTION(FORCE, force, 0, FLAG, NULL, NULL, 0,                               \
           "renew a certificate; override a refusal",                          \
           "`init`: despite signs of an earlier cluster, or alone on a "       \
           "volatile disk. "                                                   \
           "`pki issue`: replace an existing key and certificate. "            \
           "`config`: skip the validation on the workers. "                    \
           "`backup create`: use a repository of another cluster, or replace " \
           "a lost repository. "                                               \
           "`backup restore`: accept a partial backup, the loss of conflict "  \
           "copies, or the database of the source of a copy. "                 \
           "`store adopt`: the old cluster still reaches the database. "       \
           "`backup resume`: the repository is lost. "                         \
           "`deploy rollback`: no worker has the old release")                 \
    OPTION(FILE, file, 0, PATH, "PATH", NULL, 0,                               \
           "the new cookie file; or the file of values",                       \
           "`cookie new`: write the cookie to a new file, whose directory is " \
           "created if needed; default: print it. `config set`: read the "     \
           "values from this file; `-` is standard input")                     \
    OPTION(                                                                    \
        FROM, from, 0, INDEX, "INDEX", NULL, INT64_MAX,                        \
        "the first entry to show (default: all)",                              \
        "`log inspect`: the first entry to show; default: all entries, and "   \
        "the records that shorten the log, reset it, or only have a vote")     \
    OPTION(LIMIT, limit, 0, NUMBER, "N", NULL, OPTIONS_LIMIT_MAX,              \
           "the most rows to show (default 100)",                              \
           "`log inspect`, `config history`, `jobs list`: the most rows to "   \
           "show, 1 to "                                                       \
           "100000; `audit`: up to 10000; default 100. `deploy plan`: the "    \
           "most ids to show; default 10")                                     \
    OPTION(POSITION, position, 0, TEXT, "TERM:INDEX", NULL, 0,                 \
           "the most advanced position of all survivors",                      \
           "`recover apply`: the most advanced position of all survivors, as " \
           "the plans show it")                                                \
    OPTION(RENAME, rename, 0, TEXT, "NAME@HOST", NULL, 0,                      \
           "a new name for the recovered member",                              \
           "`recover apply`: a new name for the member, if its host has "      \
           "another name or address now")                                      \
    OPTION(BEHIND, behind, 0, FLAG, NULL, NULL, 0,                             \
           "accept losing entries of other survivors",                         \
           "`recover apply`: proceed even if another survivor has more log "   \
           "entries, which are then lost")                                     \
    OPTION(ANY_COPY, any_copy, 0, FLAG, NULL, NULL, 0,                         \
           "also take states from standbys and former voters",                 \
           "`recover plan`, `recover apply`: if no replica has a state, take " \
           "the copy of a standby or a former voter, however old it is")       \
    OPTION(LIST, list, 0, FLAG, NULL, NULL, 0,                                 \
           "only list the states without an entry",                            \
           "`recover evicted`: only list the states that remain after an "     \
           "accepted loss")                                                    \
    OPTION(ADOPT, adopt, 0, FLAG, NULL, NULL, 0,                               \
           "make the states without an entry sandboxes",                       \
           "`recover evicted`: also make these states sandboxes again")        \
    OPTION(DELETE_STATES, delete_states, 0, FLAG, NULL, NULL, 0,               \
           "delete the states without an entry",                               \
           "`recover evicted`: also delete these states permanently")          \
    OPTION(FOR, for, 0, WAIT, "ready|quorum|replicas|tolerance|starts",         \
        NULL, 0, "what to wait for (default ready)",                           \
        "`wait`: `quorum`: a majority is reachable; `ready` (default): also, " \
        "the member has applied all committed entries, and no takeover is "    \
        "pending; `replicas`: it has applied them, and all states are fully "  \
        "replicated; `tolerance`: also, one more node can stop, which takes "  \
        "three voters, working connections to the database and between "      \
        "workers, and no cordon on a worker that would be needed; "            \
        "`starts`: it has applied them, and saved states start under the "     \
        "code of its node "                                                    \
        "([deploying](../start/deploying.md#deploying-new-code))")             \
    OPTION(WORKER, worker, 0, TEXT, "NODE", NULL, 0,                           \
           "the node that was just deployed",                                  \
           "`wait --for starts`: the node that was just deployed; by default " \
           "that of an embedded member, or else the newest worker")            \
    OPTION(ALL, all, 0, FLAG, NULL, NULL, 0,                                   \
           "all failed sandboxes that are safe to retry",                      \
           "`sandbox retry`: all failed sandboxes. It skips and lists those "  \
           "that are quarantined, stopped by a policy or a budget, or whose "  \
           "state or entry is lost or in doubt")                               \
    OPTION(HOLD, hold, 0, FLAG, NULL, NULL, 0,                                 \
           "hold the version, to allow a rollback",                            \
           "`cluster version`: hold the version, to allow a "                  \
           "[rollback](upgrading.md)")                                         \
    OPTION(RELEASE, release, 0, FLAG, NULL, NULL, 0,                           \
           "let the cluster version be raised",                                \
           "`cluster version`: let the version be raised again")               \
    OPTION(VERBOSE, verbose, 0, FLAG, NULL, NULL, 0,                           \
           "also show the linked libraries",                                   \
           "`version`: also show the linked libraries and their versions")     \
    OPTION(ONCE, once, 0, FLAG, NULL, NULL, 0, "print one page and exit",      \
           "`top`: print one page and exit")                                   \
    OPTION(SORT, sort, 0, WORD, "memory|reductions|messages|state|cpu", NULL,  \
           0, "which sandboxes come first (default memory)",                   \
           "`top`: which sandboxes come first: by `memory` (default), "        \
           "`reductions`, `messages`, `state` or `cpu`")                       \
    OPTION(PART, part, 0, TEXT, "PART", NULL, 0,                               \
           "only this subsystem, such as links",                               \
           "`log level`: only this [subsystem](log-events.md)")                \
    OPTION(PREFIX, prefix, 0, TEXT, "TEXT", NULL, 0,                           \
           "only ids or keys that begin with this text",                       \
           "`sandboxes`, `locks`, `sandbox retry`, `config list`, `backup`, "  \
           "`conflict`, `recover evicted`: only ids or keys that begin "       \
           "with this text")                                                   \
    OPTION(KEY_FILE, key_file, 0, PATH, "FILE", NULL, 0,                       \
           "the key of an encrypted repository",                               \
           "`backup`, `sandbox erase`: the key of an encrypted "               \
           "[repository](backups.md)")                                         \
    OPTION(FULL, full, 0, FLAG, NULL, NULL, 0,                                 \
           "store all states, and begin a new series",                         \
           "`backup create`: store all states, and begin a new series")        \
    OPTION(UNENCRYPTED, unencrypted, 0, FLAG, NULL, "QUORATE_UNENCRYPTED", 0,  \
           "create a repository without a key",                                \
           "`backup create`: create a new repository without `--key-file`")    \
    OPTION(FINAL, final, 0, FLAG, NULL, NULL, 0,                               \
           "stop the cluster first; it stays stopped",                         \
           "`backup create`: stop the cluster first, until `backup resume`")   \
    OPTION(BACKUP, backup, 0, TEXT, "NAME", NULL, 0,                           \
           "this backup, as `backup list` names it",                           \
           "`backup`: this backup instead of the newest; "                     \
           "`backup verify`: only this backup; `conflict`: only the states "   \
           "that a restore of this backup has replaced")                       \
    OPTION(SANDBOX, sandbox, 0, IDS, "ID", NULL, 0,                            \
           "only this sandbox; can be repeated",                               \
           "`backup restore`, `export`, `load`, `recover evicted`: only this " \
           "sandbox; can be repeated")                                         \
    OPTION(COPY, copy, 0, FLAG, NULL, NULL, 0,                                 \
           "as a copy, while its source keeps running",                        \
           "`backup restore`: as a copy for staging, while its source keeps "  \
           "running")                                                          \
    OPTION(RUN_WORK, run_work, 0, FLAG, NULL, NULL, 0,                         \
           "run the work that returns, even if it ran before",                 \
           "`store accept`, `store adopt`, `backup restore`, `state revert`, " \
           "`recover apply`: run the jobs, messages and overdue timers that "  \
           "return, in place of [holding](job-lifecycle.md#held-work) them")   \
    OPTION(HOLD_TIMERS, hold_timers, 0, FLAG, NULL, NULL, 0, NULL, NULL)       \
    OPTION(HOLD_WORK, hold_work, 0, FLAG, NULL, NULL, 0, NULL, NULL)           \
    OPTION(NO_TIMERS, no_timers, 0, FLAG, NULL, NULL, 0, NULL, NULL)           \
    OPTION(AWAIT_STARTS, await_starts, 0, FLAG, NULL, NULL, 0,                 \
           "fail unless the moved sandboxes start",                            \
           "`worker drain`: waits until the moved sandboxes run, and fails "   \
           "if one doesn't")                                                   \
    OPTION(KIND, kind, 0, TEXT, "KIND", NULL, 0, "job, message or projection", \
           "`work`: only `job`, `message` or `projection`")                    \
    OPTION(WITH_TIMERS, with_timers, 0, FLAG, NULL, NULL, 0,                   \
           "a copy keeps the durable timers",                                  \
           "`backup restore --copy`, `backup load`: keep the durable timers")  \
    OPTION(ETF, etf, 0, FLAG, NULL, NULL, 0, "exact Erlang terms, in Base64",  \
           "`backup show`, `export`: print each state in the External Term "   \
           "Format, in Base64")                                                \
    OPTION(EXACT, exact, 0, FLAG, NULL, NULL, 0, "has no effect",              \
           "`state revert`: has no effect, since each revert is exact")        \
    OPTION(KEEP, keep, 0, NUMBER, "N", NULL, OPTIONS_LIMIT_MAX,                \
           "series to keep (default 4, at least 2)",                           \
           "`backup prune`: the number of series to keep; default 4, at "      \
           "least 2")                                                          \
    OPTION(REPOSITORY, repository, 0, TEXT, "URL", NULL, 0,                    \
           "also keep it out of restores from there",                          \
           "`sandbox erase`: also keep the sandbox out of restores from this " \
           "repository")                                                       \
    OPTION(EXPECT, expect, 0, TEXT, "REVISION", NULL, 0,                       \
           "only if this is the present revision",                             \
           "`config set`, `delete`, `revert`: change nothing unless this is "  \
           "the present revision")                                             \
    OPTION(LABEL, label, 0, TEXT, "NAME=VALUE", NULL, 0,                       \
           "the value for workers with this label",                            \
           "`config`: the value for workers with this label, in place of the " \
           "general value")                                                    \
    OPTION(HIDDEN, hidden, 0, FLAG, NULL, NULL, 0,                             \
           "keep the values out of lists",                                     \
           "`config set`: keep the values out of lists, diffs and logs; they " \
           "are not encrypted")                                                \
    OPTION(TO, to, 0, TEXT, "RELEASE", NULL, 0,                                \
           "its version or digest, if there are several",                      \
           "`deploy plan`, `start`: the version or digest of the new "         \
           "release, if workers have several")                                 \
    OPTION(CANARY, canary, 0, TEXT, "PERCENT", NULL, 0,                        \
           "the share of the sandboxes, such as 5%",                           \
           "`deploy plan`, `start`: the share of the sandboxes, default "      \
           "5%; `deploy promote`: default 100%")                               \
    OPTION(BLUE_GREEN, blue_green, 0, FLAG, NULL, NULL, 0,                     \
           "all sandboxes at once",                                            \
           "`deploy plan`, `start`: the same as `--canary 100%`")              \
    OPTION(MAX_PARALLEL, max_parallel, 0, NUMBER, "N", NULL,                   \
           RELEASE_PARALLEL_MAX, "moves at a time (default 128)",              \
           "`deploy start`: moves at a time; default 128")                     \
    OPTION(MIN_HEALTHY_TIME, min_healthy_time, 0, TEXT, "TIME", NULL, 0,       \
           "how long to observe (default 10s)",                                \
           "`deploy start`: how long the sandboxes must be healthy; "          \
           "default `10s`")                                                    \
    OPTION(HEALTHY_DEADLINE, healthy_deadline, 0, TEXT, "TIME", NULL, 0,       \
           "how long a start may take (default 5m)",                           \
           "`deploy start`: how long sandboxes may wait to run; default "      \
           "`5m`")                                                             \
    OPTION(PROGRESS_DEADLINE, progress_deadline, 0, TEXT, "TIME", NULL, 0,     \
           "time without progress (default 10m)",                              \
           "`deploy start`: the deployment fails after this time without "     \
           "progress; default `10m`")                                          \
    OPTION(TOLERANCE, tolerance, 0, TEXT, "PERCENT", NULL, 0,                  \
           "of the canary that may fail (default 1%)",                         \
           "`deploy start`: the share of the canary that may fail, beyond "    \
           "the rate of the other sandboxes; default 1%")                      \
    OPTION(AUTO_PROMOTE, auto_promote, 0, FLAG, NULL, NULL, 0,                 \
           "promote and finish it when it is healthy",                         \
           "`deploy start`: promote and finish the deployment when it is "     \
           "healthy")                                                          \
    OPTION(NO_AUTO_REVERT, no_auto_revert, 0, FLAG, NULL, NULL, 0,             \
           "pause an unhealthy deployment instead",                            \
           "`deploy start`: pause an unhealthy deployment, instead of "        \
           "rolling it back")                                                  \
    OPTION(DROP_WRITES, drop_writes, 0, FLAG, NULL, NULL, 0,                   \
           "an automatic rollback may drop writes",                            \
           "`deploy start`: confirm that an automatic rollback may drop "      \
           "the writes of a new schema")                                       \
    OPTION(REVERT_STATE, revert_state, 0, FLAG, NULL, NULL, 0,                 \
           "drop its writes, also with equal schemas",                         \
           "`deploy rollback`: drop the writes of the new release, also "      \
           "with equal schemas")                                               \
    OPTION(WAIT, wait, 0, FLAG, NULL, NULL, 0,                                 \
           "wait for the result, for --timeout",                               \
           "`deploy`: wait for the result; the [exit "                         \
           "code](../guides/releases.md#in-a-pipeline) tells it")              \
    OPTION(STATUS, status, 0, TEXT, "STATUS,...", NULL, 0,                     \
           "failed, failing, waiting, awaiting, queued, ...",                  \
           "`work`: `held` (the default), `waiting` or `queued`. "             \
           "`jobs`: only jobs with these statuses, separated by commas: "      \
           "`failed`, `failing`, `waiting`, `awaiting`, `queued`, and for "    \
           "`retry` also `finished`, and for `list` also `running` and "       \
           "`held`. Default: all for `list`, otherwise `failed`")              \
    OPTION(JOB_NAME, name, 0, TEXT, "NAME", NULL, 0,                           \
           "only jobs with this name",                                         \
           "`jobs`: only jobs with this name, or with a tuple that begins "    \
           "with it; or a complete name as the list prints it")                \
    OPTION(FUNCTION, function, 0, TEXT, "FUNCTION", NULL, 0,                   \
           "such as Billing, or Billing.charge/1",                             \
           "`jobs`: only jobs of this module or function, such as `Billing`, " \
           "`Billing.charge/1` or `billing:charge`")                           \
    OPTION(                                                                    \
        ERROR, error, 0, TEXT, "KIND", NULL, 0,                                \
        "the kind of the last error, such as KeyError",                        \
        "`jobs`: only jobs whose last error is of this kind, as the column "   \
        "`ERROR` shows it")                                                    \
    OPTION(OLDER_THAN, older_than, 0, TEXT, "AGE", NULL, 0,                    \
           "only jobs above this age, such as 2h",                             \
           "`jobs`: only jobs older than this, such as `2h`; a retry resets "  \
           "the age")                                                          \
    OPTION(NEWER_THAN, newer_than, 0, TEXT, "AGE", NULL, 0,                    \
           "only jobs below this age, such as 30m",                            \
           "`jobs`: only jobs newer than this, such as `30m`")                 \
    OPTION(JOB_ID, id, 0, TEXT, "JOB", NULL, 0, "only the job with this id",   \
           "`jobs`: only the job with this id, which `-o json` shows")         \
    OPTION(AFTER, after, 0, TEXT, "POSITION", NULL, 0,                         \
           "continue where an earlier command ended",                          \
           "`jobs`: continue at the position that an earlier command has "     \
           "printed")                                                          \
    OPTION(ACTION_ID, action_id, 0, TEXT, "ID", NULL, 0,                       \
           "skip the jobs that were changed under this id",                    \
           "`jobs retry`, `fail`, `discard`: the id of the action; commands "  \
           "with the same id change each job once")                            \
    OPTION(SUMMARY, summary, 0, FLAG, NULL, NULL, 0,                           \
           "count by function, status and error",                              \
           "`jobs list`: count the jobs by function, status and error, and "   \
           "name the functions that are missing")                              \
    OPTION(VALUES, values, 0, FLAG, NULL, NULL, 0,                             \
           "show the arguments, options and saved values",                     \
           "`jobs list`: show the arguments, options and saved values of "     \
           "each job, which `-o json` always has")                             \
    OPTION(DRY_RUN, dry_run, 0, FLAG, NULL, NULL, 0,                           \
           "only count, and change nothing",                                   \
           "`jobs`, `work`: only count what matches. `store accept`: only "    \
           "count the states")                                                 \
    OPTION(YES, yes, 0, FLAG, NULL, NULL, 0, "don't ask for confirmation",     \
           "commands that destroy data, and `jobs retry`: don't ask; "         \
           "required without a terminal")                                      \
    OPTION(TARGET, target, 't', TARGET, "NAME@HOST[=ADDR:PORT]",               \
           "QUORATE_TARGET", 0, "the member to ask",                           \
           "the member to ask, NAME@HOST (epmd on HOST knows its port) or "    \
           "NAME@HOST=ADDR:PORT; default: the member of the settings, "        \
           "or the embedded member of `RELEASE_NODE`")                         \
    OPTION(OUTPUT, output, 'o', OUTPUT, "table|json", "QUORATE_OUTPUT", 0,     \
           "the output format (default table)", "`table` (default) or `json`") \
    OPTION(TIMEOUT, timeout, 0, TIMEOUT, "TIME", "QUORATE_TIMEOUT", 0,         \
           "time limit",                                                       \
           "time limit of the whole command, such as `30s`; at most `1h`. "    \
           "Default `5s`; `60s` for commands that wait for a change, such as " \
           "`wait`, `member`, `worker drain` and `config set`. A "             \
           "number without a unit is milliseconds, but seconds in "            \
           "`wait --timeout`. For `backup` and `sandbox erase` it limits the " \
           "time without progress; default `60s`")                             \
    OPTION(CONFIG, config, 'c', CONFIG, "FILE", "QUORATE_CONFIG", 0,           \
           "a file with settings, `name = value` per line",                    \
           "a file with settings")                                             \
    OPTION(HELP, help, 'h', NONE, NULL, NULL, 0, "this text",                  \
           "the options of a command")                                         \
    OPTION(VERSION, version, 'V', NONE, NULL, NULL, 0,                         \
           "the same as `quorate version`", "the same as `quorate version`")

#endif
