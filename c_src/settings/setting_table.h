/* SPDX-License-Identifier: Apache-2.0
 * The settings, one row each. The fields of struct settings, the parsers and
 * bounds, the options of `quorate start`, the environment variables, the help,
 * the manual page and the table in docs/reference/settings.md all come from
 * this table
 * (`make docs` writes the last one).
 *
 * A new setting needs a row, and code that uses settings->NAME.
 *
 *   VALUE  a single value: type, name, user, default (NULL: none), minimum,
 *          maximum, help (one line), text of the manual
 *   LIST   can be repeated: type, name, user, help, text. Its fields are
 *          settings->NAMEs (NAME for NODES) and settings->NAME_count
 *   WORDS  one of several words, which become SETTINGS_CONSTANT of enum
 *          settings_NAME: name, user, default, placeholder in the help, error
 *          text for other words, words, help, text
 *
 * User: START, only `quorate start`; ASKING, also commands that ask a
 * member. */
#ifndef QUORATE_SETTINGS_SETTING_TABLE_H
#define QUORATE_SETTINGS_SETTING_TABLE_H

#define SETTING_MIB (UINT64_C(1) << 20)
#define SETTING_TIB (UINT64_C(1) << 40)

/* cppcheck's preprocessor expands the arguments too early. */
/* cppcheck-suppress preprocessorErrorDirective */
#define SETTING_TABLE(VALUE, LIST, WORDS)                                      \
    VALUE(NAME, name, START, NULL, 0, 0, "the node name of this member",       \
          "node name of this member, NAME@HOST; required")                     \
    VALUE(PATH, cookie_file, ASKING, NULL, 0, 0,                               \
          "the file with the cookie of the cluster",                           \
          "file with the cookie, mode 600; as for Erlang: one line of 1 to "   \
          "255 printable ASCII characters, including blanks at its end; if "   \
          "not given, `.erlang.cookie` in `$HOME`, or else in the directory "  \
          "`erlang` of `$XDG_CONFIG_HOME` (`~/.config`); a file with `.alt` "  \
          "beside it has the alternate cookie of a [rotation](rotation.md)")   \
    VALUE(PATH, data_dir, START, NULL, 0, 0,                                   \
          "the directory of the log and the states",                           \
          "directory of the log and the states; created with mode 700 if it "  \
          "is missing; required")                                              \
    VALUE(ADDRESS, listen, START, "127.0.0.1:0", 0, 0,                         \
          "the address to listen on; port 0: any free one",                    \
          "address to listen on; port 0: any free one; if not given, the "     \
          "address of this member in `member`")                                \
    VALUE(BOOL, only_local, START, "false", 0, 0,                              \
          "accept connections only from this host",                            \
          "`true`: closes connections to `listen` that come from another "     \
          "host; if not given, `true` for an embedded member without "         \
          "`listen`, `members` or `join` whose node accepts none either")      \
    VALUE(ADDRESS, http_listen, START, NULL, 0, 0,                             \
          "the address for HTTP, for monitoring",                              \
          "address for HTTP, [for monitoring](monitoring.md); outside the "    \
          "loopback only with TLS and a token")                                \
    VALUE(ADDRESS, probe_listen, START, NULL, 0, 0,                            \
          "the address for HTTP probes alone",                                 \
          "address for [probes](containers.md#probes) over plain HTTP, "       \
          "without a token; only their status is shown")                       \
    VALUE(PATH, http_token_file, START, NULL, 0, 0,                            \
          "the file with the token for HTTP requests",                         \
          "file with the token that HTTP requests must have; the rules for a " \
          "cookie file apply")                                                 \
    VALUE(TEXT, alertmanager_url, START, NULL, 0, 0,                           \
          "the URLs of Alertmanagers for alerts",                              \
          "URL of an Alertmanager that gets [alerts](alerts.md), such as "     \
          "`http://alertmanager:9093`; up to 4, separated by commas")          \
    VALUE(PATH, alertmanager_url_file, START, NULL, 0, 0,                      \
          "a file with such URLs, and passwords",                              \
          "[file with URLs](alerts.md#receivers) of Alertmanagers that need "  \
          "a password or a token")                                             \
    VALUE(PATH, alert_webhook_url_file, START, NULL, 0, 0,                     \
          "a file with URLs that get alerts as JSON",                          \
          "file with URLs that get alerts as [JSON](alerts.md#webhooks)")      \
    VALUE(PATH, alert_slack_url_file, START, NULL, 0, 0,                       \
          "a file with URLs of Slack webhooks",                                \
          "file with URLs of incoming webhooks of Slack")                      \
    VALUE(PATH, alert_heartbeat_url_file, START, NULL, 0, 0,                   \
          "a file with URLs to call while there is a quorum",                  \
          "file with URLs that are [called regularly](alerts.md#heartbeat) "   \
          "while the cluster has a quorum")                                    \
    VALUE(NUMBER, alert_heartbeat_interval_ms, START, "60000", 1000, 86400000, \
          "the interval of these calls",                                       \
          "interval of the calls to the heartbeat URLs")                       \
    VALUE(PATH, alert_ca_file, START, NULL, 0, 0,                              \
          "CA certificates of alert receivers (PEM)",                          \
          "CA certificates for the HTTPS receivers of alerts, PEM; if not "    \
          "given, those of the system")                                        \
    VALUE(                                                                     \
        TEXT, alert_labels, START, NULL, 0, 0,                                 \
        "labels of all alerts: NAME=VALUE,...",                                \
        "labels of all alerts, such as `env=prod,team=core`; at most 8; the "  \
        "same on all members")                                                 \
    VALUE(TEXT, alert_ignore, START, NULL, 0, 0,                               \
          "health checks that send no alerts",                                 \
          "[health checks](health-checks.md) that send no alerts, separated "  \
          "by commas")                                                         \
    VALUE(NUMBER, health_window_ms, START, "60000", 3000, 600000,              \
          "how patient health checks are",                                     \
          "the time over which health checks measure failing calls and "       \
          "starts. Their delays of 30 s or more, and the two minutes after "   \
          "which work is late, change in proportion")                          \
    VALUE(NUMBER, alert_critical_after_ms, START, "30000", 0, 604800000,       \
          "the delay of critical alerts",                                      \
          "how long a critical finding must last before its alert is sent")    \
    VALUE(NUMBER, alert_warning_after_ms, START, "300000", 0, 604800000,       \
          "the delay of warnings",                                             \
          "the same for a warning; longer than the restart of one node takes") \
    VALUE(NUMBER, alert_resolve_after_ms, START, "60000", 2000, 3600000,       \
          "when an alert is resolved",                                         \
          "how long a finding must be absent before its alert is resolved")    \
    VALUE(NUMBER, alert_repeat_ms, START, "14400000", 0, 604800000,            \
          "how often webhooks get open alerts again",                          \
          "interval at which webhooks and Slack get an open alert again; 0: "  \
          "never")                                                             \
    VALUE(TEXT, zone, START, NULL, 0, 0,                                       \
          "the availability zone of this member",                              \
          "availability zone of this member; votes and replicas are [spread "  \
          "over zones](zones.md); if not given, the label of its node")        \
    VALUE(TEXT, host_id, START, NULL, 0, 0,                                    \
          "a name of the machine that this member runs on",                    \
          "a name of the machine that this member runs on; if not given, the " \
          "boot id of the kernel")                                             \
    VALUE(TEXT, zone_label, START, "zone", 0, 0,                               \
          "the label with the zone of a worker",                               \
          "the label that names the [zone](zones.md) of a worker; the same "   \
          "on all members")                                                    \
    LIST(MEMBER, member, START, "an initial voter; can be repeated",           \
         "an initial voter, NAME@HOST=ADDR:PORT; 1, 3, 5 or 7 of them, "       \
         "including this member; if not given, this member is the only one")   \
    LIST(MEMBER, join, START, "a member of the cluster to join; repeatable",   \
         "instead of `member`: a member of the cluster to join, "              \
         "NAME@HOST=ADDR:PORT; a few members are enough")                      \
    VALUE(NUMBER, voters, START, "0", 0, 7,                                    \
          "the target number of voters; 0: manual",                            \
          "target number of voters: 1, 3, 5 or 7. The cluster automatically "  \
          "adds members that `join`, and replaces failed voters. 0: members "  \
          "change only by `quorate member`; see [members](members.md)")        \
    VALUE(NUMBER, cluster_size, START, "0", 0, 1000,                           \
          "the fewest members that the cluster should have",                   \
          "1 or 2: the cluster shrinks when nodes stop, even if they have "    \
          "disks, and health accepts that. A new cluster waits for this "      \
          "many members before it creates anything; 1 in development")         \
    VALUE(BOOL, found, START, "false", 0, 0,                                   \
          "found a cluster without `quorate init`",                            \
          "`true`, for throwaway environments: with an empty data directory "  \
          "this member founds a cluster without `quorate init`; if not "       \
          "given, `true` in development, and with `postgres_failover`, "       \
          "`adopt_after_ms` or `await_restore`")                               \
    VALUE(NUMBER, replace_after_ms, START, NULL, 0, 604800000,                 \
          "when an unresponsive voter is replaced",                            \
          "how long a voter must be unreachable for all other voters before "  \
          "it is replaced; 0: never; if not given, 60000 with `voters`, and "  \
          "never in a cluster that was bootstrapped with several `member`s")   \
    VALUE(NUMBER, replace_well_ms, START, "10000", 0, 604800000,               \
          "how long a member is up before it may vote",                        \
          "how long a member must be reachable before it becomes a voter")     \
    VALUE(BOOL, vote, START, "true", 0, 0, "may get a vote",                   \
          "`false`: this member gets no vote and no replicas in a cluster "    \
          "that it joins; a vote that it has already stays")                   \
    VALUE(BOOL, await_replicas, START, "true", 0, 0,                           \
          "a new member waits for a copy of the states",                       \
          "a member that joins with an empty disk is not ready until [the "    \
          "states are copied](containers.md); `false` "                        \
          "is safe on persistent volumes")                                     \
    WORDS(on_stop, START, "auto", "auto|keep_size|stay|leave", "is invalid",   \
          WORD(STOP_STAY, "stay") WORD(STOP_LEAVE, "leave")                    \
              WORD(STOP_AUTO, "auto") WORD(STOP_KEEP_SIZE, "keep_size"),       \
          "keep the vote at a stop, or hand it over",                          \
          "with `voters`, what a graceful stop does; `keep_size`: vote and "   \
          "replicas go only to a standby; `auto`: the same, but with a "       \
          "volatile disk or a `cluster_size` of 1 or 2 also to the other "     \
          "voters, if the majority would end; `leave`: also whenever "         \
          "another voter is missing; `stay`: nothing moves; see "              \
          "[members](members.md)")                                             \
    VALUE(NUMBER, stop_timeout_ms, START, "25000", 100, 86400000,              \
          "the longest time from SIGTERM to the exit",                         \
          "longest time from SIGTERM to the exit; a member that is still "     \
          "needed then exits with 75")                                         \
    LIST(NODES, expected_nodes, START, "workers whose absence is a partition", \
         "workers that partition detection counts as missing while they "      \
         "have no lease, NAME@HOST, separated by commas; at most 256; the "    \
         "same on all members")                                                \
    LIST(PEER_COOKIE, peer_cookie, START,                                      \
         "another cookie for some peers; repeated",                            \
         "PATTERN=PATH: another cookie for peers whose names match; `*` "      \
         "matches any characters; the first match counts; at most 16")         \
    LIST(ROLE, role, START, "the highest role of some peers; repeated",        \
         "PATTERN=ROLE: the highest role of peers whose names match: "         \
         "`member`, `worker` or `client`; the first match counts; at most "    \
         "64; see [security.md](security.md)")                                 \
    VALUE(PATH, tls_cert_file, ASKING, NULL, 0, 0,                             \
          "this node's certificate (PEM); turns TLS on",                       \
          "this node's certificate, PEM; turns TLS on")                        \
    VALUE(PATH, tls_key_file, ASKING, NULL, 0, 0, "its private key (PEM)",     \
          "its private key, PEM, mode 600")                                    \
    VALUE(PATH, tls_ca_file, ASKING, NULL, 0, 0,                               \
          "the trusted CA certificates (PEM)",                                 \
          "CA certificates for verifying peers, PEM")                          \
    WORDS(verify_name, ASKING, "strict", "strict|off", "is invalid",           \
          WORD(VERIFY_STRICT, "strict") WORD(VERIFY_OFF, "off"),               \
          "a peer's name must be in its certificate",                          \
          "`strict`: a peer's name must be in its certificate; `off`: any "    \
          "name is accepted")                                                  \
    VALUE(BOOL, tls_optional, ASKING, "false", 0, 0,                           \
          "also link to peers without TLS",                                    \
          "also accept and make plain links, while a running cluster "         \
          "[changes to TLS](tls.md#turning-tls-on-in-a-running-cluster)")      \
    VALUE(BOOL, epmd, START, "true", 0, 0,                                     \
          "register with the port mapper (epmd)",                              \
          "register with the port mapper (epmd) of this host")                 \
    WORDS(log_level, START, "info", "LEVEL", "is not a log level",             \
          WORD(LOG_ERROR, "error") WORD(LOG_WARN, "warn")                      \
              WORD(LOG_INFO, "info") WORD(LOG_DEBUG, "debug"),                 \
          "error, warn, info or debug", "`error`, `warn`, `info` or `debug`")  \
    WORDS(log_format, START, "text", "text|json", "is invalid",                \
          WORD(LOG_TEXT, "text") WORD(LOG_JSON, "json"), "the log format",     \
          "`text`: `key=value`, for people; `json`: one object per line, for " \
          "programs; see [log](log-events.md)")                                \
    WORDS(log_to, START, "stderr", "stderr|supervisor", "is no log target",    \
          WORD(LOG_STDERR, "stderr") WORD(LOG_SUPERVISOR, "supervisor"),       \
          "where a supervised member writes its log",                          \
          "`stderr`, or `supervisor`: to the Logger of its node, which is "    \
          "the default for an embedded member; see [log](log-events.md)")      \
    WORDS(lease_profile, START, "default", "PROFILE",                          \
          "is not a lease profile",                                            \
          WORD(LEASE_FAST, "fast") WORD(LEASE_DEFAULT, "default")              \
              WORD(LEASE_PATIENT, "patient"),                                  \
          "lease timing: fast, default or patient",                            \
          "`fast`, `default` or `patient`: sets the defaults of the next "     \
          "five settings; see [leases](hosts.md)")                             \
    /* When a leader dies, workers live on their last renewal, which is up to  \
     * 0.75 s old. An election takes up to twice this timeout. The sum must    \
     * stay below ttl_owner_ms, or the death of a member would end sandboxes.  \
     */                                                                        \
    VALUE(NUMBER, election_timeout_ms, START, "500", 50, 60000,                \
          "how long followers wait for a heartbeat",                           \
          "how long followers wait for a heartbeat before they start an "      \
          "election; up to four times as long on a network with such delays; " \
          "an election takes up to twice this time, which together with 0.75 " \
          "s for a renewal should stay below `ttl_owner_ms`")                  \
    VALUE(NUMBER, heartbeat_interval_ms, START, "100", 10, 10000,              \
          "the interval of the leader's heartbeats",                           \
          "interval of the leader's heartbeats; less than half of "            \
          "`election_timeout_ms`")                                             \
    VALUE(NUMBER, ttl_owner_ms, START, "2500", 100, 600000,                    \
          "how long an owner may act after a renewal",                         \
          "how long a worker may run its sandboxes after it asked for a "      \
          "renewal that was granted")                                          \
    VALUE(NUMBER, stop_budget_ms, START, "1000", 50, 600000,                   \
          "how long it may then take to stop",                                 \
          "how long a worker may then take to kill its sandboxes")             \
    VALUE(NUMBER, ttl_leader_ms, START, "4000", 150, 1800000,                  \
          "when its sandboxes fail over",                                      \
          "how long the leader waits after a renewal before it gives the "     \
          "sandboxes to other workers")                                        \
    VALUE(NUMBER, backup_max_age_ms, START, "93600000", 0, 4000000000,         \
          "a backup is overdue after this time; 0: never",                     \
          "once the cluster has had a [backup](backups.md), `health` warns "   \
          "if the last backup is older (26 h) or has failed; 0: no warning")   \
    VALUE(NUMBER, drill_max_age_ms, START, "691200000", 0, 4000000000,         \
          "a drill is overdue after this time; 0: never",                      \
          "the same for drills (8 days)")                                      \
    VALUE(BOOL, await_restore, START, "false", 0, 0,                           \
          "create no sandbox before a restore",                                \
          "while this member leads, an empty cluster that never had a "        \
          "backup refuses to create sandboxes until a backup is "              \
          "[restored](restoring.md)")                                          \
    VALUE(BOOL, evict, START, "true", 0, 0,                                    \
          "evict sleeping sandboxes from memory",                              \
          "while this member leads, evict sleeping sandboxes from the "        \
          "members' memory to their store; with `false`, those that are "      \
          "evicted already return when they are used")                         \
    VALUE(NUMBER, sleeping_max, START, "50000", 0, 900000,                     \
          "sleeping sandboxes that stay in memory",                            \
          "how many sleeping sandboxes stay in memory before the longest "     \
          "sleeping are evicted; 0: evict each at once; if not given, fewer "  \
          "when a [small member](scaling.md#small-machines) is short of "      \
          "memory")                                                            \
    VALUE(BOOL, quarantine, START, "true", 0, 0,                               \
          "quarantine sandboxes that take nodes down",                         \
          "while this member leads, find and [quarantine](lifecycle.md) "      \
          "sandboxes that take down the nodes that run them")                  \
    VALUE(NUMBER, quarantine_trial_after_ms, START, "300000", 0, 604800000,    \
          "calm time before a quarantined sandbox is tried",                   \
          "while this member leads, how long no node must have died before a " \
          "quarantined sandbox gets its [trial](lifecycle.md); 0: never")      \
    WORDS(on_hung_worker, START, "kill", "kill|report", "is invalid",          \
          WORD(HUNG_KILL, "kill") WORD(HUNG_REPORT, "report"),                 \
          "kill or report a hung worker on this host",                         \
          "what to do with a worker on this host that has not given up its "   \
          "lease in time: `kill` its virtual machine, or `report` it; see "    \
          "[leases](hosts.md)")                                                \
    WORDS(                                                                     \
        rebalance, START, "checkpoint", "none|checkpoint|all", "is not known", \
        WORD(REBALANCE_NONE, "none") WORD(REBALANCE_CHECKPOINT, "checkpoint")  \
            WORD(REBALANCE_ALL, "all"),                                        \
        "which sandboxes the rebalancer moves",                                \
        "which sandboxes are [rebalanced automatically](placement.md): those " \
        "with checkpoints (`checkpoint`), `all`, or `none`")                   \
    VALUE(BOOL, shed_load, START, "false", 0, 0,                               \
          "move busy sandboxes away from hot workers",                         \
          "move the sandboxes that cause the load of a [hot "                  \
          "worker](placement.md#hot-workers) automatically, unless "           \
          "`rebalance` is `none`")                                             \
    VALUE(PATH, postgres_url_file, START, NULL, 0, 0,                          \
          "a file with the URL of a PostgreSQL database",                      \
          "file with the URL of the [PostgreSQL](postgres.md) database for "   \
          "states, mode 600; if not given, `QUORATE_POSTGRES_URL`")            \
    WORDS(state_store, START, "members", "members|postgres", "is no store",    \
          WORD(STORE_MEMBERS, "members") WORD(STORE_POSTGRES, "postgres"),     \
          "where new sandboxes keep their states",                             \
          "where new sandboxes keep their states: `members` or "               \
          "[`postgres`](postgres.md); after `quorate store migrate`, its "     \
          "target counts instead")                                             \
    WORDS(postgres_durability, START, "server", "server|service",              \
          "is no source of durability",                                        \
          WORD(DURABILITY_SERVER, "server")                                    \
              WORD(DURABILITY_SERVICE, "service"),                             \
          "what keeps the commits of PostgreSQL",                              \
          "`server`: members check that PostgreSQL keeps commits; `service`: " \
          "a [managed service](postgres.md) guarantees that")                  \
    VALUE(TEXT, postgres_cluster, START, "default", 0, 0,                      \
          "the cluster's name in PostgreSQL",                                  \
          "the cluster's [name in the database](postgres-recovery.md); "       \
          "for an embedded member, the application's `cluster`")               \
    VALUE(BOOL, postgres_hold, START, "true", 0, 0,                            \
          "earlier states hold a new cluster",                                 \
          "whether the states of an earlier cluster [hold a new "              \
          "cluster](postgres-recovery.md); false with a temporary data "       \
          "directory")                                                         \
    VALUE(NUMBER, adopt_after_ms, START, "0", 0, 86400000,                     \
          "adopt a cluster this long silent; 0: never",                        \
          "a held cluster [adopts the states](postgres-recovery.md) once "     \
          "it has seen no heartbeat of the earlier cluster for this time; 0: " \
          "never; 15 s with `postgres_failover`")                              \
    VALUE(BOOL, postgres_failover, START, "false", 0, 0,                       \
          "any node that reaches PostgreSQL can take over",                    \
          "whether [any one node](one-or-two-nodes.md) that reaches the "      \
          "database takes over when its cluster is gone; sandboxes then stop " \
          "during a long outage of the database")                              \
    VALUE(SIZE, state_map_size, START, "64GiB", 16 * SETTING_MIB,              \
          16 * SETTING_TIB, "the size limit of all states on disk",            \
          "size limit of all states on disk; a multiple of 4 KiB")             \
    VALUE(BOOL, pace_commits, START, "true", 0, 0,                             \
          "spread the writes of commits on a slow disk",                       \
          "on a slow disk, spread the writes of a commit over time; "          \
          "`pacing` in `quorate status` says whether that applies")            \
    VALUE(SIZE, snapshot_log_size, START, "64MiB", 1 * SETTING_MIB,            \
          16384 * SETTING_MIB, "the minimum log size between two snapshots",   \
          "minimum size of the log between two snapshots; never less than "    \
          "the size of the last snapshot; a multiple of 4 KiB; if not given, " \
          "less on a [small machine](scaling.md#small-machines)")              \
    VALUE(SIZE, audit_log_size, START, "32MiB", 1 * SETTING_MIB,               \
          16384 * SETTING_MIB, "the size limit of the audit log",              \
          "size limit of the [audit log](audit-log.md) of management calls")   \
    VALUE(SIZE, ownership_journal_size, START, "64MiB", 0,                     \
          16384 * SETTING_MIB,                                                 \
          "the size limit of the ownership journal; 0: off",                   \
          "size limit of the [ownership journal](audit-log.md); 0: no "        \
          "journal; less than 1MiB counts as 1MiB; a multiple of 4 KiB")       \
    VALUE(PATH, ownership_journal_dir, START, NULL, 0, 0,                      \
          "its directory, if not data_dir",                                    \
          "directory of the [ownership journal](audit-log.md), if not the "    \
          "data directory; created if it is missing; for only one member. On " \
          "another disk than the log, the journal continues when the log's "   \
          "disk is full")                                                      \
    VALUE(NUMBER, trace_sample_one_in, START, "0", 0, 1000000000,              \
          "trace one in this many requests; 0: none",                          \
          "[trace](tracing.md) one in this many requests whose caller has no " \
          "trace context; 100 is 1 %; 0: none")                                \
    VALUE(NUMBER, trace_slow_ms, START, "1000", 1, 3600000,                    \
          "requests that take this long are traced",                           \
          "requests that take at least this long are always "                  \
          "[traced](tracing.md)")                                              \
    VALUE(SIZE, trace_buffer_size, START, "8MiB", 0, 256 * SETTING_MIB,        \
          "the memory for traces; 0: tracing is off",                          \
          "memory for the newest [spans](tracing.md); 0: tracing is off; "     \
          "less than 1MiB counts as 1MiB; a multiple of 4 KiB")                \
    VALUE(TEXT, trace_export_url, START, NULL, 0, 0,                           \
          "the URL of an OTLP/HTTP collector, or off",                         \
          "URL of a collector that gets the [spans](tracing.md#export) by "    \
          "OTLP over HTTP, such as `http://collector:4318`, or `off`; if not " \
          "given, `OTEL_EXPORTER_OTLP_ENDPOINT`")                              \
    VALUE(PATH, trace_export_headers_file, START, NULL, 0, 0,                  \
          "a file with HTTP headers for the collector",                        \
          "file with HTTP headers for the collector, one `Name: value` per "   \
          "line; only its owner may be able to read it")                       \
    VALUE(PATH, trace_export_ca_file, START, NULL, 0, 0,                       \
          "CA certificates of the collector (PEM)",                            \
          "CA certificates for an HTTPS collector, PEM; if not given, those "  \
          "of the system")                                                     \
    VALUE(NUMBER, requests_max, START, "65536", 1, 1000000,                    \
          "the maximum number of pending calls",                               \
          "maximum number of pending calls; further calls get `busy`")         \
    VALUE(NUMBER, busy_poll_us, START, "100", 0, 1000,                         \
          "how long to poll before sleeping",                                  \
          "how long the member polls for the next message before it sleeps, "  \
          "while messages follow each other that closely; reads of few "       \
          "callers then take half the time, and the member uses up to one "    \
          "CPU core; 0: never")                                                \
    VALUE(BOOL, supervised, START, "false", 0, 0,                              \
          "run as a port program, controlled by its input",                    \
          "run as a port program: standard input begins with a line `cookie "  \
          "VALUE`, and its end stops the member; standard output gets `ready " \
          "NAME PORT`, and `leads MS` if the member leads: since when, in "    \
          "milliseconds of `CLOCK_BOOTTIME`")

#endif
