/* SPDX-License-Identifier: Apache-2.0
 * The checks of health_checker and `quorate health`, one row each, the most
 * serious first. `make docs` writes the same table to
 * docs/reference/health-checks.md.
 *
 * To add a check: a row here, and a function check_NAME() that reports its
 * findings (checks.h).
 *
 *   name; scope; severity; how long a problem must last before it is reported,
 *   in ms; its meaning; what Quorate does about it; what the user can do
 *
 * A row SHARE has the name of its function after its own. That function serves
 * several checks, and goes by the name of the row. So a finding that workers
 * report under its name needs only a row (check_reported.c).
 *
 *   CLUSTER  every member can see it
 *   MEMBER   only the member itself can see it, and tells the others
 *   BOTH     concerns the member, and so the cluster as it sees it
 *
 * A NOTE changes neither the verdict, nor the exit code, nor alerts. A new
 * check that a working cluster can trigger must be a note, because scripts and
 * alerts rely on the verdict. */
#ifndef QUORATE_NODE_MONITORING_CHECK_TABLE_H
#define QUORATE_NODE_MONITORING_CHECK_TABLE_H

/* Its preprocessor expands arguments too early. */
/* cppcheck-suppress preprocessorErrorDirective */
#define CHECK_TABLE(CHECK, SHARE)                                              \
    CHECK(no_quorum, BOTH, CRITICAL, 0,                                        \
          "This member can't reach a majority that accepts changes.",          \
          "Calls return `no_quorum`. Workers stop their sandboxes when their " \
          "lease expires, except in mode `available`. Service resumes "        \
          "automatically once there is a majority.",                           \
          "Start the missing members on their own data directories. To "       \
          "scale below three nodes, set `cluster_size` to 1 before you stop "  \
          "them again. If they are permanently lost, stop the others, and "    \
          "run `quorate recover plan DIR...` with all remaining "              \
          "directories.")                                                      \
    CHECK(no_cluster, MEMBER, CRITICAL, 3000,                                  \
          "This member started with an empty data directory, and has found "   \
          "no cluster to join.",                                               \
          "Calls return `no_quorum`. The member joins a cluster as soon as "   \
          "its node is connected to one.",                                     \
          "At the first deployment, run `quorate init` once, on one node. "    \
          "If there was a cluster, don't: check the volume, `data_dir`, the "  \
          "node's name and `peers`, or restore a backup.")                     \
    CHECK(release_missing, CLUSTER, CRITICAL, 10000,                           \
          "No worker has the release that sandboxes of this application "      \
          "need.",                                                             \
          "These sandboxes wait; other releases don't get them.",              \
          "Start workers with that release, or deploy the release that "       \
          "the workers have; `quorate deploy list` shows both. If a "          \
          "deployment is open, run `quorate deploy rollback` first.")          \
    CHECK(restore_incomplete, CLUSTER, CRITICAL, 0,                            \
          "The restore of a backup has not finished, or `await_restore` "      \
          "waits for it.",                                                     \
          "No sandbox runs, and calls that create one return `busy`.",         \
          "Run `quorate backup restore`, or `quorate store adopt`; both "      \
          "continue "                                                          \
          "after an interruption.")                                            \
    CHECK(cluster_stopped, CLUSTER, CRITICAL, 0,                               \
          "`quorate backup create --final` has stopped the cluster.",          \
          "No worker gets a lease, so no sandbox runs.",                       \
          "Restore the backup into the new cluster, or run `quorate backup "   \
          "resume`.")                                                          \
    CHECK(postgres_held, CLUSTER, CRITICAL, 0,                                 \
          "This cluster is new, and PostgreSQL has the states of an earlier "  \
          "cluster of the same name.",                                         \
          "It is not ready, and calls that create a sandbox return `busy`.",   \
          "If the earlier cluster runs, connect the nodes. If it is gone, "    \
          "run `quorate store adopt`. On a copy of its database, or to leave " \
          "its states unused, run `quorate store start-empty`.")               \
    CHECK(postgres_suspect, CLUSTER, CRITICAL, 0,                              \
          "PostgreSQL has failed over or was restored, and may lack "          \
          "acknowledged states.",                                              \
          "Sandboxes keep running. Saves and starts return "                   \
          "`store_unavailable` until a person decides.",                       \
          "If the server has all commits, or you can bring back one that "     \
          "has, run `quorate store accept --run-work`: that loses nothing. "   \
          "Otherwise "                                                         \
          "stop all nodes, and run `quorate store adopt` on a new cluster: "   \
          "all states go back to the same moment. Accepting needs no "         \
          "restart, but repeats later "                                        \
          "deletions, which can lose messages; `--dry-run` counts them.")      \
    CHECK(postgres_fenced, CLUSTER, CRITICAL, 0,                               \
          "Another cluster has adopted this cluster's states in PostgreSQL, "  \
          "or the members' data is older than the database.",                  \
          "The database refuses all reads and writes of this cluster. After "  \
          "an adoption, the sandboxes with states there stop.",                \
          "Stop all members and workers. If their data is older, start them "  \
          "on their newest directories, or on new directories and run "        \
          "`quorate store adopt`. Keep the old "                               \
          "directories: they have the states that are not in PostgreSQL.")     \
    CHECK(postgres_unavailable, MEMBER, CRITICAL, 2000,                        \
          "This member can't use PostgreSQL.",                                 \
          "Sandboxes keep running. Saves and starts return "                   \
          "`store_unavailable`, and work again once the database is back.",    \
          "`quorate store status` on this member shows the cause. Check the "  \
          "server, its locks, the network and the URL.")                       \
    CHECK(postgres_refuses, MEMBER, CRITICAL, 0,                               \
          "PostgreSQL answers this member, but refuses statements or "         \
          "further connections, or is slow.",                                  \
          "Such calls time out, or return `no_space` or "                      \
          "`store_unavailable`.",                                              \
          "Remove the cause that the finding names: leave four connections "   \
          "free for each node, reduce the server's load, end long locks, "     \
          "free disk space, or grant the missing privilege.")                  \
    CHECK(postgres_cannot_connect, MEMBER, WARNING, 0,                         \
          "The open connections of this member to PostgreSQL work, but it "    \
          "can't open a new one, as it must when another node stops.",         \
          "`quorate wait --for tolerance` fails.",                             \
          "Leave four connections free for each node. After a change of "      \
          "the password, update the URL file, which needs no restart. A "      \
          "rollout that brings the new URL must wait with `--for "             \
          "replicas` instead. A rejected login is repeated only after ten "    \
          "minutes, with a new URL, or by `quorate wait --for tolerance`.")    \
    CHECK(postgres_failover_blocked, MEMBER, WARNING, 3000,                    \
          "This member has `postgres_failover`, but no node would take over "  \
          "from its cluster.",                                                 \
          "If the cluster loses its majority, it waits for a person.",         \
          "Remove the cause that the finding names. If the majority is "       \
          "gone, start the missing members again, or start a new cluster "     \
          "and run `quorate store adopt`.")                                    \
    CHECK(member_down, CLUSTER, WARNING, 0,                                    \
          "The host of this member answers, but no member listens "            \
          "there.",                                                            \
          "The majority keeps working. The member is dialled again "           \
          "every second.",                                                     \
          "Start the member on its own data directory. `journalctl -u "        \
          "quorate` on its host shows why it exited.")                         \
    CHECK(member_silent, CLUSTER, WARNING, 0,                                  \
          "This member doesn't answer: its host is down, unreachable "         \
          "or frozen, or its cookie or certificate differs.",                  \
          "The majority keeps working. The member is dialled again "           \
          "every second.",                                                     \
          "Check that its host runs, and the network to it: `quorate "         \
          "partitions`.")                                                      \
    CHECK(member_refused, CLUSTER, WARNING, 2000,                              \
          "This node is connected, but not accepted as a member.",             \
          "Its messages are ignored, so that it can't damage the "             \
          "cluster.",                                                          \
          "`member_refused` or `refused_by_member` in the log has "            \
          "the reason and the remedy.")                                        \
    CHECK(member_outdated, CLUSTER, CRITICAL, 0,                               \
          "The data directory of this member is an old copy, or its "          \
          "disk lost acknowledged data.",                                      \
          "The member no longer votes or counts.",                             \
          "If the other members are a majority, keep it running: it moves "    \
          "its files aside, and joins as a new member. While states need its " \
          "replicas, it waits: keep a copy of its directory, run `quorate "    \
          "recover states` with its name, and restore or stop the sandboxes "  \
          "without a surviving copy. Without a majority, stop all members, "   \
          "and run `quorate recover plan` with the newest directory.")         \
    CHECK(member_cloned, MEMBER, WARNING, 0,                                   \
          "A second process uses the name of this member, usually on a copy "  \
          "of its data directory.",                                            \
          "The second process is refused while the first one runs, and for a " \
          "minute afterwards.",                                                \
          "Stop the second process. Give a copy of a cluster another cookie, " \
          "or no route to the original.")                                      \
    CHECK(members_apart, CLUSTER, WARNING, 1000,                               \
          "This member and another member can't reach each other, but both "   \
          "are reachable from here.",                                          \
          "Members that reach a majority keep working.",                       \
          "Check the network between the two: `quorate partitions`.")          \
    CHECK(no_failure_tolerance, CLUSTER, WARNING, 0,                           \
          "There is a majority, but it would not survive the loss of one "     \
          "more member.",                                                      \
          "The cluster keeps working.",                                        \
          "Bring back the missing members, or repair the named store, "        \
          "before any other work on the cluster. If you want only two "        \
          "voters, set `cluster_size` to 2.")                                  \
    CHECK(clusters_apart, MEMBER, CRITICAL, 0,                                 \
          "Connected nodes belong to another cluster: both clusters have "     \
          "several voters, or their merge has not completed after 15 s. "      \
          "Each may run a sandbox of the same id.",                            \
          "A failed merge is tried again. Clusters that both have several "    \
          "voters are never merged automatically.",                            \
          "The logs of the nodes name the cause. With several voters, run "    \
          "`quorate cluster merge apply` on the cluster to give up. To keep "  \
          "both, give them different `cluster` names.")                        \
    CHECK(beside_lost_majority, MEMBER, WARNING, 30000,                        \
          "This node is connected to another cluster, which has lost its "     \
          "majority. That happens if nodes return with empty disks.",          \
          "This node can't join that cluster, and has none of its states. "    \
          "If it has a cluster of its own, its keys start empty.",             \
          "Send no calls to this node. Run `quorate health` on the other "     \
          "nodes, and restore their majority; the log of this node names "     \
          "them.")                                                             \
    CHECK(peer_refuses, MEMBER, CRITICAL, 0,                                   \
          "A member at one of the hosts in `peers` refuses this new node, "    \
          "usually because it has another cookie.",                            \
          "The node bootstraps no cluster, is not ready, and keeps trying.",   \
          "The node's log names the member and the cause. Give all releases "  \
          "the same cookie, or correct `peers`.")                              \
    CHECK(few_voters, CLUSTER, WARNING, 30000,                                 \
          "For 30 s there have been fewer voters than `voters` asks for, "     \
          "and no node would take over by `postgres_failover`. Losing one "    \
          "member can stop a cluster of one or two.",                          \
          "New members become voters automatically after `replace_well_ms`.",  \
          "Start more members: three voters tolerate one failure.")            \
    CHECK(one_copy_left, CLUSTER, WARNING, 0,                                  \
          "This member is the only voter that is left, so writes are "         \
          "acknowledged with one copy. They are lost if its disk is.",         \
          "The states are copied again once three members run.",               \
          "Keep this disk, and start the other nodes. If you want so few, "    \
          "set `cluster_size` to 1, which makes this a note.")                 \
    CHECK(zone_has_majority, CLUSTER, WARNING, 2000,                           \
          "The loss of this zone would leave no majority of the voters, or "   \
          "of the replicas of some states.",                                   \
          "Votes and replicas move to other zones once the members have not "  \
          "changed for a minute, and a standby there has copied the states.",  \
          "If it lasts, run more members in the other zones; `quorate "        \
          "members` shows them. Without `voters`, add and remove members "     \
          "yourself. Use `rf` 3, 5 or 7.")                                     \
    CHECK(host_has_majority, CLUSTER, WARNING, 2000,                           \
          "The loss of this host would leave no majority of the voters, or "   \
          "of the replicas of some states.",                                   \
          "Votes and replicas move to other hosts once the members have not "  \
          "changed for a minute, and a standby there has copied the states.",  \
          "If it lasts, run more members on other hosts; `quorate members` "   \
          "shows them. Without `voters`, add and remove members yourself. "    \
          "Use `rf` 3, 5 or 7.")                                               \
    CHECK(zone_unknown, CLUSTER, WARNING, 10000,                               \
          "Other members have a zone or a host, but that of this member is "   \
          "unknown. So the loss of one zone or host may stop the cluster.",    \
          "The member works as usual, and counts as a zone of its own. This "  \
          "is only a note while no member or node has the setting `zone`.",    \
          "Set `zone` or `host_id` on that node, or finish the upgrade.")      \
    CHECK(no_zones, CLUSTER, NOTE, 10000,                                      \
          "The members run on three or more hosts, and none has a zone. If "   \
          "the hosts are in several zones, one zone may have most votes.",     \
          "Votes and replicas are spread only over hosts.",                    \
          "Set `zone` or `QUORATE_ZONE` on each node, even if all of them "    \
          "are in one zone.")                                                  \
    CHECK(standby_cannot_copy, CLUSTER, NOTE, 0,                               \
          "This standby has failed to copy the states, so a stopping voter "   \
          "may have to hand over to another zone, or without a copy.",         \
          "Another standby copies the states, if there is one. This standby "  \
          "keeps trying while no other standby can take its place.",           \
          "Its log has the cause. Free its disk or raise `state_map_size`, "   \
          "and restart it.")                                                   \
    CHECK(leader_changes, CLUSTER, WARNING, 0,                                 \
          "The leader changed more than 4 times in 15 minutes, "               \
          "because its heartbeats arrive too late.",                           \
          "Each change delays calls for the time of an election. "             \
          "Nothing is lost.",                                                  \
          "Look for slow disks, slow networks and overloaded hosts. "          \
          "If there are none, raise `election_timeout_ms` on all "             \
          "members.")                                                          \
    CHECK(log_full, MEMBER, CRITICAL, 0,                                       \
          "There is no space on the disk for the log.",                        \
          "The member acknowledges nothing until there is space, and "         \
          "`failure_tolerance` doesn't count it.",                             \
          "Free space on the disk of its data directory.")                     \
    CHECK(data_dir_missing, MEMBER, CRITICAL, 0,                               \
          "The data directory, or a file in it, was deleted, replaced or "     \
          "mounted over. A restart would lose this member's data.",            \
          "The member keeps voting and answers reads, but stores no states, "  \
          "and `failure_tolerance` doesn't count it. It recovers if the "      \
          "same files return.",                                                \
          "Don't stop it yet. Move the directory back, or unmount what "       \
          "hides it. If it is lost, run `quorate backup create URL` now. "     \
          "Then replace the member if the others are a healthy majority; "     \
          "otherwise restore that backup into a new cluster.")                 \
    CHECK(log_file_missing, MEMBER, CRITICAL, 3000,                            \
          "A snapshot or a segment of the log was deleted, so this member "    \
          "may be unable to start again.",                                     \
          "The member keeps working, and replaces the file with a new "        \
          "snapshot. That needs disk space, and a new entry in the log.",      \
          "Don't stop it until this finding clears. Free space outside its "   \
          "data directory; `snapshot_failed` in its log has the time of the "  \
          "next attempt. In a cluster without workers, start a worker.")       \
    CHECK(disk_failing, MEMBER, CRITICAL, 0,                                   \
          "The disk of the data directory is read-only, or reports errors.",   \
          "`failure_tolerance` doesn't count the member, which exits when a "  \
          "write to its log fails.",                                           \
          "The kernel's log has the cause. Repair the file system and "        \
          "restart the member, or replace the disk and the member.")           \
    CHECK(disk_hung, MEMBER, WARNING, 0,                                       \
          "A write or flush has been waiting for the disk for 10 s or more.",  \
          "Until the disk answers, `failure_tolerance` doesn't count the "     \
          "member, and `quorate wait --for replicas` fails. The member "       \
          "stays ready, and keeps its role.",                                  \
          "Don't stop another member. Check the volume and the kernel's "      \
          "log. If the disk doesn't return, replace the member.")              \
    CHECK(disk_filling, MEMBER, WARNING, 0,                                    \
          "The disk of the data directory has less than 10 % and less than "   \
          "2 GiB of free space.",                                              \
          "Nothing yet. On a full disk the member acknowledges nothing.",      \
          "Free space on the disk, or enlarge it.")                            \
    CHECK(states_failing, MEMBER, CRITICAL, 0,                                 \
          "Writing states of sandboxes to disk fails or is delayed.",          \
          "The member retries. If the disk is at fault, another "              \
          "member becomes the leader.",                                        \
          "`states_failing` in its log has the reason. Free space on a full "  \
          "disk; replace a broken disk.")                                      \
    CHECK(states_unreadable, MEMBER, CRITICAL, 0,                              \
          "Some blocks of the state store can't be read.",                     \
          "The lost states are copied from other members.",                    \
          "Replace the disk, then the member. Keep the old disk until "        \
          "`quorate wait --for replicas` passes: it may have the only "        \
          "copy of a state.")                                                  \
    CHECK(states_full, MEMBER, CRITICAL, 0,                                    \
          "States take more than 95 % of `state_map_size`.",                   \
          "At 100 %, new states are refused with `no_space`.",                 \
          "Raise the setting, and restart the member.")                        \
    CHECK(states_filling, MEMBER, WARNING, 0,                                  \
          "States take more than 80 % of `state_map_size`.",                   \
          "Freed space in the file is reused.",                                \
          "Raise the setting, and restart the member.")                        \
    CHECK(entries_failing, MEMBER, WARNING, 0,                                 \
          "This member can't store the entries of evicted sandboxes.",         \
          "Without a majority that can, sleeping sandboxes stay in memory.",   \
          "Free disk space, or raise `state_map_size`.")                       \
    CHECK(entries_damaged, MEMBER, WARNING, 0,                                 \
          "The last scrub found damaged entries of evicted sandboxes.",        \
          "The member copies them from the other voters.",                     \
          "If the finding stays, replace the disk, then the member. Keep "     \
          "the old disk until `quorate wait --for replicas` passes.")          \
    CHECK(snapshots_failing, MEMBER, WARNING, 0,                               \
          "The last snapshot could not be written, so the log keeps "          \
          "growing.",                                                          \
          "The member retries at growing intervals.",                          \
          "`snapshot_failed` in its log has the reason.")                      \
    CHECK(certificate_revoked, MEMBER, CRITICAL, 0,                            \
          "The certificate of this member is revoked.",                        \
          "The other members and the workers refuse its links.",               \
          "Run `quorate pki issue --force`, and install the new "              \
          "certificate.")                                                      \
    CHECK(credentials_rejected, MEMBER, WARNING, 0,                            \
          "The cookie files or TLS files of this member have changed, "        \
          "and can't be used.",                                                \
          "The member keeps its earlier credentials, but would not start "     \
          "again with these files.",                                           \
          "Correct the files; its log has the whole reason. For cookies, "     \
          "run `systemctl reload quorate` too.")                               \
    CHECK(rotation_unfinished, MEMBER, WARNING, 86400000,                      \
          "For over a day this member has accepted an alternate cookie, "      \
          "or plain links beside TLS.",                                        \
          "Both stay accepted.",                                               \
          "Finish the change; `quorate security check` shows how.")            \
    CHECK(audit_log_failing, MEMBER, WARNING, 0,                               \
          "This member can't write its audit log.",                            \
          "Management calls keep working. The member retries, and counts the " \
          "records that it can't keep.",                                       \
          "`audit_log_failed` in its log has the file and the reason. Free "   \
          "space on a full disk.")                                             \
    CHECK(certificate_ends_soon, MEMBER, CRITICAL, 0,                          \
          "The certificate of this member expires within 3 days, or "          \
          "has expired. After that no node can connect to it.",                \
          "Existing links stay.",                                              \
          "Run `quorate pki issue --force`, install the new "                  \
          "certificate, and run `systemctl reload quorate`.")                  \
    CHECK(certificate_ends, MEMBER, WARNING, 0,                                \
          "The certificate of this member expires within 3 weeks.",            \
          "Nothing yet.",                                                      \
          "Run `quorate pki issue --force`, install the new "                  \
          "certificate, and run `systemctl reload quorate`.")                  \
    CHECK(node_certificate_expired, MEMBER, WARNING, 0,                        \
          "A certificate of this Erlang node's own distribution has "          \
          "expired, so the node can't connect to another node, or return "     \
          "after a restart.",                                                  \
          "Existing links stay. `quorate wait --for tolerance` fails.",        \
          "Issue a new certificate, as with `quorate pki issue --force`, "     \
          "and replace the named file and its key. The node loads them "       \
          "without a restart.")                                                \
    CHECK(node_certificate_ends, MEMBER, WARNING, 0,                           \
          "A certificate of this Erlang node's own distribution expires "      \
          "within 3 weeks.",                                                   \
          "Nothing yet.",                                                      \
          "Issue a new certificate, as with `quorate pki issue --force`, "     \
          "and replace the named file and its key. The node loads them "       \
          "without a restart.")                                                \
    CHECK(clock_differs, CLUSTER, WARNING, 0,                                  \
          "The clocks of this member and the queried member differ by a "      \
          "second or more.",                                                   \
          "Leases and elections don't depend on these clocks. Log "            \
          "times and the expiry of certificates do.",                          \
          "Check the time synchronization of both hosts: "                     \
          "`timedatectl`.")                                                    \
    SHARE(workers_apart, reported_count, MEMBER, WARNING, 0,                   \
          "This worker keeps failing to connect to other workers.",            \
          "Calls between them fail, and messages and limited jobs wait. "      \
          "`quorate wait --for tolerance` fails.",                             \
          "Open the ports of Erlang's distribution between the nodes, and "    \
          "compare their cookies and TLS settings.")                           \
    CHECK(worker_unreachable, CLUSTER, NOTE, 0,                                \
          "Most other workers can't connect to this worker, so their calls "   \
          "to its sandboxes fail.",                                            \
          "It gets only the servers that it calls itself, and sandboxes "      \
          "that fit nowhere else. The other workers keep testing it.",         \
          "Open its distribution port, and compare its cookie and TLS "        \
          "settings. Meanwhile, `quorate worker drain` moves its sandboxes "   \
          "away.")                                                             \
    CHECK(worker_silent, CLUSTER, WARNING, 0,                                  \
          "This worker has a lease, but doesn't answer.",                      \
          "When the lease expires, its sandboxes start on other workers.",     \
          "Check that its host runs and reaches the members.")                 \
    CHECK(node_without_lease, MEMBER, WARNING, 30000,                          \
          "This Erlang node has had no lease for 30 s, although its member "   \
          "is running.",                                                       \
          "The node runs no sandboxes, is not ready, and keeps asking for "    \
          "a lease.",                                                          \
          "Run `quorate health` on the other nodes: they may lack a "          \
          "majority. Otherwise the log of this node has the reason; if it "    \
          "has none, restart the node.")                                       \
    CHECK(worker_hung, MEMBER, WARNING, 0,                                     \
          "This worker didn't stop its sandboxes when its lease expired, and " \
          "may still be running.",                                             \
          "The worker is killed if it runs on the host of its "                \
          "member, unless `on_hung_worker` forbids it. Its sandboxes "         \
          "start elsewhere.",                                                  \
          "Kill the worker, and look for native code that blocks schedulers.") \
    CHECK(provisional_waiting, MEMBER, WARNING, 15000,                         \
          "This worker runs a sandbox that was started without a majority, "   \
          "but is full or cordoned, or has the wrong release.",                \
          "The sandbox stays provisional, and can't save its state.",          \
          "Move another sandbox away from that worker, or uncordon it. A "     \
          "restart of the worker loses that state.")                           \
    CHECK(scheduler_offline, MEMBER, WARNING, 0,                               \
          "`schedulers_online` of this worker was lowered to 1 while "         \
          "Quorate runs.",                                                     \
          "Quorate has a process on the second scheduler, so sandboxes "       \
          "may hang when they stop.",                                          \
          "Raise it to 2, or restart the node with `+S 1`.")                   \
    CHECK(worker_name_in_use, CLUSTER, WARNING, 0,                             \
          "Two running nodes have this name.",                                 \
          "Only one of them gets a lease.",                                    \
          "`name_in_use` in the log has both addresses. Rename one "           \
          "of the nodes.")                                                     \
    CHECK(drain_stuck, CLUSTER, WARNING, 10000,                                \
          "This worker is draining, but no other worker has capacity for its " \
          "remaining sandboxes, or their final states can't be saved.",        \
          "These sandboxes keep running there, and the moves are retried.",    \
          "`quorate workers` shows the free capacity. Start workers, or run "  \
          "`quorate worker uncordon`.")                                        \
    CHECK(cordon_blocks_failover, CLUSTER, WARNING, 60000,                     \
          "This worker is cordoned or drained, and if one more worker "        \
          "stopped, sandboxes would have nowhere to run. A cordon outlasts "   \
          "a restart of its node.",                                            \
          "`quorate wait --for tolerance` fails. Sandboxes keep running.",     \
          "Run `quorate worker uncordon` with this worker's name, or start "   \
          "another worker, before you stop a node.")                           \
    CHECK(worker_cordoned, CLUSTER, NOTE, 60000,                               \
          "This worker is running, but is cordoned or drained.",               \
          "It gets no sandboxes, even after a restart of its node.",           \
          "When its maintenance is over, run `quorate worker uncordon` "       \
          "with its name.")                                                    \
    CHECK(node_missing, CLUSTER, WARNING, 0,                                   \
          "`expected_nodes` or `set_expected_nodes` names this node, but it "  \
          "is not connected.",                                                 \
          "Nothing, because the node is not a worker.",                        \
          "Start the node, or remove it from the expected nodes.")             \
    CHECK(replicas_missing, CLUSTER, CRITICAL, 0,                              \
          "Most replicas of the states of these sandboxes are "                \
          "unreachable.",                                                      \
          "Running sandboxes keep running, but their states can't be saved. "  \
          "A sandbox that stops is restarted only once its state is "          \
          "reachable.",                                                        \
          "Bring back the missing members.")                                   \
    CHECK(evicted_unreachable, CLUSTER, CRITICAL, 0,                           \
          "Most replicas of some evicted sandboxes are unreachable.",          \
          "These sandboxes can't wake.",                                       \
          "Bring back the missing members. If they are lost, run `quorate "    \
          "recover states`.")                                                  \
    CHECK(evicted_lost, CLUSTER, CRITICAL, 0,                                  \
          "Evicted sandboxes are missing after a recovery or damage.",         \
          "Unknown ids in these buckets, and listings, get `state_lost`. "     \
          "Their states get no new replicas, so don't replace a member yet.",  \
          "Bring back the right `entries.mdb`, restore a backup, or accept "   \
          "the loss with `quorate recover evicted`, which deletes no state.")  \
    CHECK(states_without_entry, CLUSTER, WARNING, 0,                           \
          "States remain of evicted sandboxes whose loss was accepted.",       \
          "The members keep them. Their ids get `state_lost`, and they are "   \
          "in no listing or backup, and get no new replicas.",                 \
          "See `quorate recover evicted --list`, and bring them back with "    \
          "`quorate recover evicted --adopt`. `--delete-states` deletes "      \
          "them permanently.")                                                 \
    CHECK(replicas_incomplete, CLUSTER, WARNING, 5000,                         \
          "These states have fewer replicas than they should, after a change " \
          "of the voters or a recovery.",                                      \
          "The leader copies them to further voters.",                         \
          "Run `quorate wait --for replicas` before you stop a member. If "    \
          "the count doesn't fall, see `quorate replicas`.")                   \
    CHECK(replicas_stale, CLUSTER, WARNING, 0,                                 \
          "This member has missed writes, so some of its replicas are stale.", \
          "The member copies the newest states from the other replicas.",      \
          "Run `quorate wait --for replicas` before you stop another member "  \
          "or copy this member's directory.")                                  \
    CHECK(sandbox_quarantined, CLUSTER, WARNING, 0,                            \
          "Several nodes in a row died soon after they started this sandbox.", \
          "The sandbox keeps its state. It gets one trial after some calm "    \
          "minutes, unless it has had a trial or a retry, or was quarantined " \
          "before cluster version 6 or a restore.",                            \
          "Look for the cause on those nodes: memory, native code, a halt. "   \
          "After fixing it, run `quorate sandbox retry`. If `work_failing` "   \
          "names a sender whose message is the cause, first call "             \
          "`Quorate.Server.discard_work(sender, status: :waiting, kind: "      \
          ":message)`.")                                                       \
    CHECK(trial_blocked, CLUSTER, WARNING, 60000,                              \
          "A quarantined sandbox waits for its trial, but the cluster would "  \
          "not survive the loss of another node.",                             \
          "The trial waits for as long as that lasts.",                        \
          "Start the missing nodes. With one voter, one worker, or states "    \
          "with `rf` below 3, there is no trial: run `quorate sandbox retry` " \
          "when you can risk a node.")                                         \
    CHECK(sandbox_crash_loop, CLUSTER, WARNING, 0,                             \
          "This sandbox keeps failing soon after its start, or during it.",    \
          "The sandbox is restarted with a backoff of up to 5 minutes, "       \
          "until it has run for a minute.",                                    \
          "The log of its worker has the reason. After fixing it, "            \
          "`quorate sandbox retry` ends the backoff.")                         \
    CHECK(eviction_stalled, MEMBER, WARNING, 0,                                \
          "The store of evicted sandboxes is full, or has failed the "         \
          "leader's writes for a minute.",                                     \
          "Sleeping sandboxes and deletions stay in the members' memory, "     \
          "which grows. Nothing is lost, and the leader keeps trying.",        \
          "For `no_space`, free disk space in the named store, or raise "      \
          "`state_map_size`. Otherwise bring back the missing members, or "    \
          "PostgreSQL; see `quorate store status`.")                           \
    CHECK(memory_short, MEMBER, NOTE, 0,                                       \
          "This member has less than 384 MiB of memory, and too little of it " \
          "is free for further sleeping sandboxes.",                           \
          "The leader evicts them earlier, unless it has the setting "         \
          "`sleeping_max`. Evicted sandboxes can't be used without a "         \
          "majority.",                                                         \
          "Nothing, if that is acceptable. Otherwise add memory.")             \
    CHECK(worker_memory_full, CLUSTER, NOTE, 0,                                \
          "A worker has refused to start sandboxes in the last 10 s, because " \
          "its memory is nearly full.",                                        \
          "Its idle servers go to sleep, and other workers get the starts. "   \
          "If all workers are full, callers wait.",                            \
          "If callers wait, add memory or workers, or lower `sleep_after`.")   \
    CHECK(worker_hot, MEMBER, NOTE, 0,                                         \
          "A worker's CPU plus memory, both in percent, rose more than 40 "    \
          "points above those of another worker, and have stayed high for 30 " \
          "s.",                                                                \
          "With `shed_load`, the sandboxes that cause the load move, if they " \
          "keep their state and fit elsewhere.",                               \
          "Set `shed_load`, or run `quorate rebalance run`. If the heaviest "  \
          "sandboxes use little, look for other work on that host. If one "    \
          "uses most, split its work.")                                        \
    CHECK(sandboxes_filling, CLUSTER, WARNING, 0,                              \
          "The cluster has more than 80 % of the 1,000,000 sandboxes that "    \
          "it can keep in memory. Locks count too, unless they are "           \
          "evicted, as sleeping sandboxes can be.",                            \
          "At 100 %, new sandboxes are refused with `too_many_sandboxes`.",    \
          "Let sandboxes sleep; see `quorate capacity`. Stopping a "           \
          "sandbox deletes its state.")                                        \
    CHECK(names_filling, CLUSTER, WARNING, 0,                                  \
          "The cluster has 80 % of the 1,000,000 names that it can keep.",     \
          "At 100 %, further names are refused.",                              \
          "Unregister the names that are no longer needed. Servers and "       \
          "sandboxes need none.")                                              \
    SHARE(locks_filling, limits, CLUSTER, WARNING, 0,                          \
          "At least 80 % of the 100,000 possible locks are held.",             \
          "At 100 %, acquisitions fail with `too_many_locks`.",                \
          "`quorate locks` shows the holders. Release locks sooner, or "       \
          "let one lock cover more.")                                          \
    SHARE(config_filling, limits, CLUSTER, WARNING, 0,                         \
          "The cluster's configuration is at least 80 % full.",                \
          "At 100 %, changes that enlarge it are refused.",                    \
          "Delete values, and keep large or numerous values in servers.")      \
    SHARE(calls_filling, limits, MEMBER, WARNING, 3000,                        \
          "This member has 80 % of what it allows for its own pending "        \
          "calls: `requests_max` calls, 512 MiB of arguments, or half of "     \
          "`requests_max` for calls that wait for a lock, as in "              \
          "`with_lock`, `await_unlock` and standbys. Calls to servers and "    \
          "sandboxes don't count.",                                            \
          "At 100 %, further calls of that kind get `busy`.",                  \
          "Spread the callers over the members. Raise `requests_max`, "        \
          "unless the size is the limit. If calls are slow, look at the "      \
          "other findings.")                                                   \
    SHARE(connections_filling, limits, MEMBER, WARNING, 3000,                  \
          "This member has 80 % of the connections that it allows.",           \
          "At 100 %, no further node can connect to it.",                      \
          "Raise its limit of open files to 8,192, or spread the nodes "       \
          "over more members.")                                                \
    SHARE(subscribers_filling, limits, MEMBER, WARNING, 0,                     \
          "This member has 80 % of the 256 subscribers that "                  \
          "`quorate:subscribe/2` allows.",                                     \
          "At 100 %, further subscriptions are refused with `limit`.",         \
          "Let one process on each node subscribe, and pass the events "       \
          "on.")                                                               \
    CHECK(policies_filling, CLUSTER, WARNING, 0,                               \
          "The table of enforced isolation policies is at least 80 % full.",   \
          "At 100 %, further policies are refused with `too_many_policies`.",  \
          "Remove the records that are no longer needed: `quorate isolation "  \
          "list`, then `quorate isolation remove`.")                           \
    CHECK(revocations_filling, CLUSTER, WARNING, 0,                            \
          "Revoked certificates that have not expired take at least 80 % "     \
          "of the 1,024 entries of the list.",                                 \
          "At 100 %, further revocations are refused with `limit`.",           \
          "Replace the authority instead of revoking more. Revoke "            \
          "certificates by their files, so that their entries expire.")        \
    CHECK(sandboxes_unplaced, CLUSTER, WARNING, 5000,                          \
          "Sandboxes wait for a worker: none can take them, or they pause "    \
          "after failed starts.",                                              \
          "They start once a worker can take them and the pause is over.",     \
          "`quorate explain ID` shows why no worker can: start or uncordon "   \
          "workers, or raise their capacity. `sandbox_start_failed` in the "   \
          "leader's log shows why a start has failed.")                        \
    CHECK(sandboxes_starting, CLUSTER, NOTE, 0,                                \
          "Sandboxes have been `starting` for more than 20 s: their "          \
          "states can't be read, or their start functions haven't "            \
          "returned.",                                                         \
          "The start is ordered again until the worker reports its "           \
          "result. Calls wait, and time out.",                                 \
          "Look at the other findings, and for `recovery_failed` in the "      \
          "logs of the members. Otherwise find out what the start "            \
          "function waits for; `quorate sandbox show ID` names its "           \
          "worker.")                                                           \
    CHECK(sandboxes_failed, CLUSTER, WARNING, 0,                               \
          "Sandboxes failed to start several times in a row, were stopped "    \
          "for a violation, or have lost their state or specification.",       \
          "They are not restarted. Their stored states stay.",                 \
          "`quorate sandbox show ID` shows the reason. With `state_lost`, "    \
          "run `quorate backup restore URL --sandbox ID`; a retry would "      \
          "start it empty. With `entry_lost`, call the server, or "            \
          "`quorate:ensure_sandbox/3`. Otherwise fix the cause, and run "      \
          "`quorate sandbox retry ID`.")                                       \
    CHECK(locks_failed, CLUSTER, WARNING, 0,                                   \
          "Locks have lost their state, or their restore has not finished.",   \
          "Nobody can acquire them, so that no holder mistakes a lost state "  \
          "for an empty state.",                                               \
          "`quorate locks` shows them as `failed`. Run `quorate backup "       \
          "restore URL --sandbox ID`. To give up a state instead, run "        \
          "`quorate lock delete ID`; the next holder then starts empty.")      \
    CHECK(lock_stalled, CLUSTER, WARNING, 0,                                   \
          "One holder of a lock has made callers of `with_lock` give up for "  \
          "two minutes.",                                                      \
          "The lock is renewed as long as its function runs, even if that "    \
          "hangs.",                                                            \
          "`quorate locks` shows the holder. If it hangs, end it with "        \
          "`quorate lock release ID`, and give `with_lock` a `timeout`. A "    \
          "standby should use `wait: :infinity`, which doesn't count.")        \
    CHECK(budget_exceeded, CLUSTER, WARNING, 0,                                \
          "Sandboxes have exceeded their `budget` within the last minute.",    \
          "By the `action` of its budget, each sandbox keeps running, is "     \
          "restarted, or is stopped.",                                         \
          "`quorate violations` shows the values. Fix the sandbox, or raise "  \
          "its budget.")                                                       \
    SHARE(servers_not_loading, reported_servers, MEMBER, WARNING, 0,           \
          "A server can't load its state or its module.",                      \
          "Its calls and timers fail, and each tries to load it again. The "   \
          "saved state stays as it is.",                                       \
          "The log of the worker has the whole error. Deploy code that "       \
          "loads this state, or revert or delete the server.")                 \
    SHARE(trees_not_converted, reported_trees, MEMBER, WARNING, 0,             \
          "A tree's state doesn't fit the loaded code: a module has got a "    \
          "lower `vsn`, or an appup has upgraded it without a new one.",       \
          "After a downgrade the tree refuses calls. After that appup, new "   \
          "code runs on "                                                      \
          "the old state.",                                                    \
          "Load code with a higher `vsn`. The setting `health_accepts` "       \
          "accepts an appup that needs no conversion.")                        \
    CHECK(server_calls_raising, CLUSTER, WARNING, 0,                           \
          "At least 5 % of the calls to the servers of a module keep "         \
          "raising exceptions.",                                               \
          "The callers get the exceptions, and the states stay unchanged.",    \
          "The view Servers of the dashboard has the latest exceptions, "      \
          "and the logs of the workers have their messages. Fix the "          \
          "callback, or whatever it depends on.")                              \
    SHARE(servers_hung, reported_servers, MEMBER, WARNING, 0,                  \
          "A callback of a server has not returned for over a minute.",        \
          "The server's calls, timers and jobs wait.",                         \
          "The log of the worker says where it is. Move slow work into a "     \
          "job. Killing the server's process restarts it.")                    \
    SHARE(work_late, reported_sandboxes, MEMBER, WARNING, 0,                   \
          "A timer, a job or a message is more than two minutes late on "      \
          "this worker.",                                                      \
          "It stays stored, and runs once its sandbox handles messages "       \
          "and can save again.",                                               \
          "Look at the other findings. Otherwise find out what the "           \
          "process of the named sandbox is doing; `quorate top` shows "        \
          "long message queues. Killing the process restarts it. For a "       \
          "message, speed up its receiver, or spread the load over more "      \
          "keys.")                                                             \
    CHECK(wakeups_late, CLUSTER, WARNING, 30000,                               \
          "Sandboxes with timers have not woken two minutes after their "      \
          "time, or have been starting for as long.",                          \
          "Their timers and jobs stay stored, and run once they have "         \
          "started.",                                                          \
          "Look at the other findings. `quorate sandbox show ID` names the "   \
          "worker; find out what the start waits for there.")                  \
    SHARE(timers_failing, reported_timers, MEMBER, WARNING, 0,                 \
          "A timer of a server or a tree has failed three times in a row, "    \
          "has stopped its process, or keeps finding its job hung.",           \
          "It is repeated after pauses of up to an hour. A tree sets aside "   \
          "a timer that has stopped its process.",                             \
          "The log of the worker has the whole error. Fix `handle_timer`, "    \
          "cancel the timer, or delete the server. For a tree's timer "        \
          "that is set aside, call `Quorate.Tree.resend/2` or "                \
          "`discard/2`. The setting `health_accepts` accepts a finished "      \
          "countdown or a long job.")                                          \
    SHARE(work_failing, reported_servers, MEMBER, WARNING, 0,                  \
          "A job or a message of a server has failed three times in a row, "   \
          "or a job is queued for a limit that is unknown, invalid, "          \
          "forbidden or has too few places, or failed jobs and untaken "       \
          "signals fill an outbox, which refuses new work.",                   \
          "It is repeated, after pauses of up to an hour. Later messages to "  \
          "the same receiver wait.",                                           \
          "`quorate jobs list` shows jobs, `Quorate.Server.work/1` messages, " \
          "and the workers' logs the whole error. Fix the job, the receiver, " \
          "or for a finished job `handle_async`. Define an unknown limit, or " \
          "retry with `job_options`. For an `outbox_cycle`, call "             \
          "`Quorate.Server.release_work(sender, :waiting)`. For a full "       \
          "outbox, retry, fail or discard its jobs.")                          \
    CHECK(work_given_up, CLUSTER, WARNING, 0,                                  \
          "In the last ten minutes, a job, cast, task or message has failed "  \
          "permanently, and its function has had no success since this "       \
          "member started, or has failed three times in a row, or in at "      \
          "least three and a fifth of its last 20 runs within ten minutes.",   \
          "That work is not repeated.",                                        \
          "The view Servers of the dashboard and the workers' logs have the "  \
          "errors. Fix the cause, and repeat the lost work. If such "          \
          "failures are expected, accept them with the setting "               \
          "`health_accepts`.")                                                 \
    CHECK(jobs_failed, CLUSTER, WARNING, 0,                                    \
          "Servers of a module have jobs that have given up, and are kept by " \
          "`on_failure: :keep`.",                                              \
          "The jobs stay with their steps, and don't run. `handle_async` "     \
          "has not seen their errors. A new job with the same name is "        \
          "dropped unless it may replace the failed job, and an outbox that "  \
          "is full of failed jobs or untaken signals refuses new work.",       \
          "`quorate jobs list --status failed` lists them. Fix "               \
          "the cause, and run `quorate jobs retry`, or else `fail` or "        \
          "`discard`. `Quorate.Server` has the same as functions.")            \
    SHARE(work_held, reported_servers, MEMBER, WARNING, 0,                     \
          "An earlier state of a server has returned with jobs or messages, "  \
          "which may have been carried out before.",                           \
          "They don't run. The server and its new work do, except a job with " \
          "`if_exists` that has the name of a held job.",                      \
          "See `quorate work list`. Compare the jobs with your provider's "    \
          "records, and run `quorate work release` or `quorate work "          \
          "discard`, each with `--kind`. After an adoption, release the "      \
          "messages, because their senders count on them; the jobs that "      \
          "they start get new ids. For the timers of a tree, call "            \
          "`Quorate.Tree.resend/2` or `discard/2`.")                           \
    SHARE(work_replaced, reported_servers, MEMBER, NOTE, 0,                    \
          "A timer of a server has replaced an unfinished job or task three "  \
          "times in a row.",                                                   \
          "The work begins again at each firing, and may never finish.",       \
          "Give the timer a longer period, or skip a firing while the work "   \
          "is unfinished. The log of the worker has their names, and says "    \
          "how.")                                                              \
    SHARE(request_horizon_ahead, reported_servers, MEMBER, NOTE, 0,            \
          "A server has forgotten request ids while a clock was ahead.",       \
          "Calls with new request ids get `expired` until that time comes.",   \
          "Correct the clocks. Then wait, or call "                            \
          "`Quorate.Server.reset_request_horizon/1`, after which a retry of "  \
          "a call from that period can run twice.")                            \
    SHARE(trees_not_carried, reported_trees, MEMBER, NOTE, 0,                  \
          "A child of a tree has a state that can't be saved.",                \
          "The tree neither sleeps nor is rebalanced. After a restart or a "   \
          "drain the child returns with an earlier state, or fresh.",          \
          "`Quorate.Tree.info/1` names each child, field and remedy.")         \
    SHARE(tree_states_set_aside, reported_trees, MEMBER, NOTE, 0,              \
          "A tree has saved states that none of its children has taken, "      \
          "messages that keep crashing a child, or timers that "               \
          "a restore or a revert has held.",                                   \
          "They stay stored with the tree.",                                   \
          "List them with `Quorate.Tree.info/1`, then delete those that you "  \
          "don't need with `Quorate.Tree.discard/2`. "                         \
          "`Quorate.Tree.resend/2` delivers messages and timers.")             \
    SHARE(tree_parts_left_out, reported_trees, MEMBER, NOTE, 0,                \
          "A child of a tree has a timer, a message or a registration that "   \
          "can't be saved, or wasn't told of interrupted work.",               \
          "Its state is saved without that part, which is lost when the tree " \
          "moves, sleeps or restarts.",                                        \
          "The `hints` of `Quorate.Tree.info/1` name each child and remedy.")  \
    SHARE(tree_init_skipped, reported_trees, MEMBER, NOTE, 0,                  \
          "`Quorate.Tree.restoring?/0` was true for a child that then got "    \
          "no saved state.",                                                   \
          "The child runs without what its `init` has skipped.",               \
          "Go back to the child's earlier id, or do that work with "           \
          "`Quorate.Tree.run/3`.")                                             \
    SHARE(tree_hints, reported_hints, MEMBER, NOTE, 0,                         \
          "The code of a tree does something that a move, sleep or "           \
          "a crash would break.",                                              \
          "The tree runs and is saved as usual.",                              \
          "Make the change that the log and the `hints` of "                   \
          "`Quorate.Tree.info/1` name. If the code is harmless, accept the "   \
          "hint with the setting `tree_accepts`.")                             \
    SHARE(boot_starts_failing, reported_trees, MEMBER, NOTE, 0,                \
          "A `Quorate.Ensure` has not yet started its sandbox.",               \
          "It tries again every 2 s.",                                         \
          "If the reason is `no_quorum`, start the other nodes. Otherwise "    \
          "the log of the worker has the error.")                              \
    SHARE(checkpoints_lose_state, reported_trees, MEMBER, NOTE, 0,             \
          "A sandbox has state that its checkpoints don't save or don't "      \
          "restore.",                                                          \
          "Checkpoints continue, and a restart or a move loses that state.",   \
          "Give the sandbox the option `tree: true`.")                         \
    SHARE(jobs_hung, reported_servers, MEMBER, NOTE, 0,                        \
          "An attempt of a job has run for an hour without saving a step.",    \
          "It continues, keeps its server awake, and holds its place under "   \
          "a limit.",                                                          \
          "The log of the worker names the job. If it hangs, interrupt it "    \
          "and give it a `timeout`, as the guide to the life of a job shows.") \
    SHARE(states_not_starting, reported_sandboxes, MEMBER, NOTE, 0,            \
          "Saved states have failed to start on this worker.",                 \
          "They stay stored, and run on a worker with other code while "       \
          "there is one.",                                                     \
          "The log of the worker has the errors. Remove their cause, or "      \
          "fix the code, and meanwhile keep any nodes with other code "        \
          "running. Earlier code can't load states that were saved with a "    \
          "higher `vsn`.")                                                     \
    SHARE(steps_in_transactions, reported_servers, MEMBER, NOTE, 0,            \
          "A job has run a step inside `Repo.transaction`.",                   \
          "The step stays saved after a rollback, so its rows would be lost.", \
          "The log of the worker names the step. Replace it and the "          \
          "transaction with `Quorate.Ecto.step/3`.")                           \
    SHARE(saves_behind, reported_wait, MEMBER, NOTE, 0,                        \
          "Background saves on this worker have waited 3 s or more for their " \
          "turn, so a crash would lose more changes.",                         \
          "Only a few run at a time. Saved calls and final checkpoints "       \
          "don't wait for a turn.",                                            \
          "Add nodes or cores, or raise the `interval` of `checkpoint`.")      \
    SHARE(restores_behind, reported_wait, MEMBER, NOTE, 0,                     \
          "Sandboxes have waited 3 s or more for their turn to start on this " \
          "worker.",                                                           \
          "Only a few are restored at a time, so that the worker keeps its "   \
          "lease.",                                                            \
          "Let them start before you stop another node. More nodes or cores "  \
          "shorten the wait.")                                                 \
    SHARE(stop_timeout_short, reported_need, MEMBER, NOTE, 0,                  \
          "This worker probably has more sandboxes than it can save within "   \
          "`stop_timeout`.",                                                   \
          "A stop saves as many as it can, and logs the others, which lose "   \
          "their changes since the last checkpoint.",                          \
          "Raise `stop_timeout` and the platform's grace period, add nodes, "  \
          "or drain the node before you stop it.")                             \
    CHECK(limits_paused, CLUSTER, NOTE, 0, "A limit for jobs is paused.",      \
          "Its jobs stay queued.",                                             \
          "Call `Quorate.Server.resume_limit/1` when they may run again.")     \
    SHARE(projections_lagging, reported_servers, MEMBER, WARNING, 0,           \
          "The projection of a server has failed three times in a row, or "    \
          "has not finished within a minute.",                                 \
          "It is repeated, after pauses of up to a minute. Calls don't wait.", \
          "The log of the worker has the whole error. Repair the database, "   \
          "or fix `project` or `view`.")                                       \
    SHARE(checkpoints_failing, reported_count, MEMBER, WARNING, 0,             \
          "The last checkpoint of sandboxes on this worker failed, so their "  \
          "newest changes are only in memory.",                                \
          "Each sandbox tries again at its next interval. It doesn't move "    \
          "or sleep until a checkpoint succeeds.",                             \
          "`checkpoint failed` in the log of the worker has the reason.")      \
    SHARE(checkpoints_incomplete, reported_count, MEMBER, WARNING, 0,          \
          "Checkpoints of supervision trees on this worker omit children "     \
          "that don't answer system messages.",                                \
          "The other children are saved.",                                     \
          "The log of the worker names the children. Use a `gen_server` or "   \
          "an `Agent` for a state, a `Task` for none, or set a checkpoint "    \
          "callback.")                                                         \
    CHECK(final_checkpoints_missing, CLUSTER, WARNING, 0,                      \
          "In the last hour a worker stopped, and sandboxes could not take "   \
          "their final checkpoint.",                                           \
          "They restart from their previous checkpoint. Later changes are "    \
          "lost.",                                                             \
          "`without a final checkpoint` in the log of that worker has the "    \
          "ids. Shorten calls that take many seconds, or save important "      \
          "changes with `replicate_state`.")                                   \
    CHECK(backup_failed, CLUSTER, WARNING, 0,                                  \
          "The last backup has failed, or lacks some states.",                 \
          "Earlier backups are intact.",                                       \
          "The output of `quorate backup create` has the reason. Fix it, and " \
          "run the command again.")                                            \
    CHECK(backup_overdue, CLUSTER, WARNING, 0,                                 \
          "The last complete backup is older than `backup_max_age_ms`.",       \
          "Nothing: a timer outside the cluster starts backups.",              \
          "Check the timer or CronJob that runs `quorate backup create`.")     \
    CHECK(drill_failed, CLUSTER, WARNING, 0,                                   \
          "The last drill could not restore the newest backup.", "Nothing.",   \
          "The output of `quorate backup drill` has the reason. If the "       \
          "backup is damaged, run `quorate backup create --full`.")            \
    CHECK(drill_overdue, CLUSTER, WARNING, 0,                                  \
          "No drill has restored a backup within `drill_max_age_ms`.",         \
          "Nothing: a timer outside the cluster starts drills.",               \
          "Check the timer or CronJob that runs `quorate backup drill`.")      \
    CHECK(conflict_copies, CLUSTER, WARNING, 0,                                \
          "Sandboxes ran twice, and their second states wait for a "           \
          "decision.",                                                         \
          "One state of each is in use. The others are kept for a "            \
          "while.",                                                            \
          "See `quorate conflict list`. "                                      \
          "Compare the states, and restore or discard them: "                  \
          "docs/guides/conflicts.md.")                                         \
    CHECK(calls_failing, MEMBER, WARNING, 90000,                               \
          "At least 5 % of the calls to this member keep failing with a "      \
          "timeout, "                                                          \
          "or for lack of a quorum, capacity, memory or disk space.",          \
          "Callers get the errors. Nothing that was acknowledged is lost.",    \
          "Look at the other findings, and for overload in `quorate top`.")    \
    CHECK(sandbox_calls_failing, MEMBER, WARNING, 90000,                       \
          "At least 5 % of the calls that the workers of this member make "    \
          "to sandboxes keep failing: by id, to servers, or to trees by "      \
          "name or by a looked-up pid.",                                       \
          "Callers get the errors.",                                           \
          "Look for sandboxes that crash, and for long message queues in "     \
          "`quorate top`.")                                                    \
    CHECK(starts_failing, CLUSTER, WARNING, 90000,                             \
          "At least 5 % of the starts of sandboxes keep failing, or end in "   \
          "a crash.",                                                          \
          "Each sandbox is tried again with a backoff, and keeps its "         \
          "state.",                                                            \
          "`quorate sandbox show ID` and the logs of the workers have the "    \
          "reasons. Suspect what the starts depend on, and any recent "        \
          "change of the code.")                                               \
    CHECK(config_refused, MEMBER, WARNING, 0,                                  \
          "A callback on this worker has refused the cluster's "               \
          "configuration, has crashed, or took too long.",                     \
          "Reads on the worker return the new values. The callback is called " \
          "again when its values change.",                                     \
          "`quorate config status` shows the reason. Correct the values or "   \
          "revert them, or remove the cause and run `quorate config sync`.")   \
    CHECK(config_not_applied, MEMBER, WARNING, 0,                              \
          "This worker has not applied the present revision of the cluster's " \
          "configuration.",                                                    \
          "A callback is killed at its time limit.",                           \
          "Run `quorate config status`, and find out what the callback waits " \
          "for.")                                                              \
    CHECK(deployment_failed, CLUSTER, WARNING, 0,                              \
          "The new release of this application was unhealthy.",                \
          "The deployment was rolled back, or else paused. A rollback is "     \
          "reported for an hour.",                                             \
          "`quorate deploy status` shows the cause. Roll a paused "            \
          "deployment back, or promote it.")                                   \
    CHECK(rollback_stuck, CLUSTER, WARNING, 30000,                             \
          "Sandboxes still run a release that was rolled back.",               \
          "They move when a worker with the old release has capacity. If "     \
          "their writes would be dropped, they are stopped until then.",       \
          "Start workers with the old release, or stop those with the new"     \
          " release.")                                                         \
    CHECK(release_incomplete, CLUSTER, WARNING, 0,                             \
          "This worker can't load all modules of an application.",             \
          "The worker gets no sandboxes of that application.",                 \
          "Its log names the modules. Build the release again, and "           \
          "restart the worker.")                                               \
    CHECK(dropped_states_kept, CLUSTER, WARNING, 0,                            \
          "A rollback has dropped acknowledged writes.",                       \
          "Each sandbox keeps its newest dropped state beside its state.",     \
          "Take what you need with `quorate deploy dropped` and `quorate "     \
          "state show`, then run `quorate deploy discard`.")                   \
    CHECK(storage_full_soon, MEMBER, WARNING, 0,                               \
          "At the present trend, the disk or the state store of this member "  \
          "is full "                                                           \
          "within 7 days.",                                                    \
          "Nothing yet.",                                                      \
          "`quorate capacity` shows the growth. Enlarge the disk, or raise "   \
          "`state_map_size`.")                                                 \
    CHECK(cluster_full_soon, CLUSTER, WARNING, 0,                              \
          "At the present trend, the workers are full within 7 days, or the "  \
          "cluster "                                                           \
          "reaches its limit of sandboxes or names.",                          \
          "Nothing yet.",                                                      \
          "`quorate capacity` shows the growth. Start workers, or stop "       \
          "sandboxes that "                                                    \
          "are no longer needed.")                                             \
    CHECK(no_spare_capacity, CLUSTER, WARNING, 60000,                          \
          "The sandboxes would not fit on the remaining workers if one "       \
          "worker or one "                                                     \
          "zone were lost.",                                                   \
          "After such a loss, sandboxes with a higher `priority` restart "     \
          "first, and "                                                        \
          "the rest wait.",                                                    \
          "`quorate capacity` shows each case. Start workers, or raise their " \
          "capacity.")                                                         \
    CHECK(label_on_one_worker, CLUSTER, NOTE, 5000,                            \
          "No other open worker has the labels that sandboxes of this "        \
          "worker require.",                                                   \
          "If it stops, they wait for its return. `quorate wait --for "        \
          "tolerance` still passes.",                                          \
          "Give another worker these labels with `quorate worker label`.")     \
    CHECK(                                                                     \
        alerts_failing, MEMBER, WARNING, 0,                                    \
        "A receiver of alerts doesn't answer this member, or refuses its "     \
        "requests.",                                                           \
        "The member retries at growing intervals, and other members try too.", \
        "Run `quorate alert test` on this member, and check the URL and the "  \
        "network.")                                                            \
    CHECK(log_blocked, MEMBER, NOTE, 0,                                        \
          "Nobody reads the log of this node or member.",                      \
          "Leases don't wait for the log. Their lines are kept for a "         \
          "while, and then dropped and counted. Other processes that log "     \
          "may wait, and so may their callers.",                               \
          "Repair or restart whatever collects the output of that process.")   \
    CHECK(not_ready, MEMBER, WARNING, 0,                                       \
          "This member is still applying the log, or has not been "            \
          "added to the cluster.",                                             \
          "It catches up once it reaches a leader. Until then it knows "       \
          "nothing about the cluster, which may be down.",                     \
          "Wait. Add a new member with `quorate member add`, or found the "    \
          "first cluster with `quorate init`.")                                \
    CHECK(node_waiting, MEMBER, NOTE, 0,                                       \
          "This new node waits for other nodes, or for a copy of the "         \
          "states. The finding has the reason that its probe gives.",          \
          "The probe passes as soon as the wait is over.",                     \
          "Start or connect as many nodes as `cluster_size` asks for. If "     \
          "the node should have joined a running cluster, check `peers`, "     \
          "the cookie and the network.")                                       \
    CHECK(postgres_next_takeover, CLUSTER, NOTE, 0,                            \
          "A new node would not take over from this cluster, or not "          \
          "completely.",                                                       \
          "Nothing is wrong now, but the next deployment that replaces all "   \
          "nodes may never become ready.",                                     \
          "Do what the finding says before you deploy.")                       \
    CHECK(postgres_states_lost, MEMBER, NOTE, 0,                               \
          "Within the last day, this member has found sandboxes whose rows "   \
          "are missing in PostgreSQL.",                                        \
          "They fail with `state_lost` at their next start, unless they are "  \
          "running and save a change first.",                                  \
          "`quorate backup create` lists them. Have those that run save a "    \
          "change before you deploy, and restore the others.")                 \
    CHECK(postgres_accepted, MEMBER, NOTE, 0,                                  \
          "Within the last day, `quorate store accept` has accepted a "        \
          "database that may lack commits.",                                   \
          "Missing states fail with `state_lost`, and the others may be "      \
          "older. Deleted sandboxes stay deleted.",                            \
          "Restore the missing states. If deletions were repeated, check "     \
          "the receivers of these servers' last messages.")                    \
    CHECK(postgres_adopting, CLUSTER, NOTE, 0,                                 \
          "After a takeover, this cluster is still adopting the states in "    \
          "PostgreSQL.",                                                       \
          "All keys answer. Listings and backups wait, counts are "            \
          "too low, and timers may be late.",                                  \
          "Wait. If the count stands still, run `quorate store status` and "   \
          "`quorate capacity`.")                                               \
    CHECK(postgres_taken_over, CLUSTER, NOTE, 0,                               \
          "Within the last day, this cluster has taken over the states in "    \
          "PostgreSQL from an earlier cluster.",                               \
          "States, the configuration, labels and cordons continue. Processes " \
          "with registered names have ended.",                                 \
          "Unless it stopped gracefully, find out why the earlier nodes were " \
          "lost or cut off.")                                                  \
    CHECK(files_set_aside, CLUSTER, NOTE, 0,                                   \
          "This member keeps files from before a removal, a merge or a "       \
          "recovery. They take disk space, and may have erased data.",         \
          "Files that are known to be redundant are deleted. These may have "  \
          "the only copy of a write, so they stay.",                           \
          "If `quorate wait --for replicas` passes and you miss no data, "     \
          "delete the files in these directories, except `identity`.")         \
    CHECK(releases_differ, CLUSTER, WARNING, 5000,                             \
          "This member runs a different release than the queried member.",     \
          "Both work together. The cluster keeps the version that "            \
          "all members support.",                                              \
          "Finish the upgrade.")                                               \
    CHECK(version_waiting, CLUSTER, NOTE, 2000,                                \
          "The cluster version can't rise until this member runs.",            \
          "Features of the next version return `unsupported`.",                \
          "Start the member. If it won't return, remove it with "              \
          "`quorate member remove`.")                                          \
    CHECK(version_held, MEMBER, WARNING, 0,                                    \
          "The cluster is held at this version.",                              \
          "Features of the next version are not used.",                        \
          "When you no longer need a rollback, run `quorate cluster version "  \
          "--release`.")

#endif
