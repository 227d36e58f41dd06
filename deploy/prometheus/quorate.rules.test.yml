# SPDX-License-Identifier: Apache-2.0
# promtool test rules quorate.rules.test.yml
# Each alert has two clusters: `quorate-bad` makes it fire, but not before its time;
# `quorate-good` comes close to it.
rule_files: [quorate.rules.yml]
evaluation_interval: 1m
tests:
  - name: QuorateNoQuorum
    interval: 1m
    input_series:
      - {series: 'quorate_quorum{job="quorate-bad",instance="a"}', values: '0x20'}
      - {series: 'quorate_quorum{job="quorate-bad",instance="b"}', values: '0x20'}
      - {series: 'quorate_quorum{job="quorate-good",instance="a"}', values: '0x20'}
      - {series: 'quorate_quorum{job="quorate-good",instance="b"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateNoQuorum",alertstate="firing"}', eval_time: 0m}
      - expr: 'ALERTS{alertname="QuorateNoQuorum",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNoQuorum",alertstate="firing",severity="critical",job="quorate-bad"}', value: 1}
  - name: QuorateMajorityDown
    interval: 1m
    input_series:
      - {series: 'up{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'up{job="quorate-bad",instance="b"}', values: '0x20'}
      - {series: 'up{job="quorate-bad",instance="c"}', values: '0x20'}
      - {series: 'up{job="quorate-good",instance="a"}', values: '1x20'}
      - {series: 'up{job="quorate-good",instance="b"}', values: '1x20'}
      - {series: 'up{job="quorate-good",instance="c"}', values: '0x4 1x16'}
      - {series: 'up{job="another",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateMajorityDown",alertstate="firing"}', eval_time: 2m}
      - expr: 'ALERTS{alertname="QuorateMajorityDown",alertstate="firing"}'
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateMajorityDown",alertstate="firing",severity="critical",job="quorate-bad"}', value: 1}
  - name: QuorateMemberDown
    interval: 1m
    input_series:
      - {series: 'up{job="quorate-bad",instance="a"}', values: '0x20'}
      - {series: 'up{job="quorate-good",instance="a"}', values: '0x4 1x16'}
      - {series: 'up{job="another",instance="a"}', values: '0x20'}
      - {series: 'up{job="quorate-bad",instance="b"}', values: '1x20'}
      - {series: 'up{job="quorate-bad",instance="c"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateMemberDown",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateMemberDown",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateMemberDown",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateNoFailureTolerance
    interval: 1m
    input_series:
      - {series: 'quorate_failure_tolerance{job="quorate-bad",instance="a"}', values: '0x20'}
      - {series: 'quorate_failure_tolerance{job="quorate-good",instance="a"}', values: '1x20'}
      - {series: 'quorate_members{job="quorate-bad",instance="a"}', values: '3x20'}
      - {series: 'quorate_members{job="quorate-good",instance="a"}', values: '3x20'}
      - {series: 'quorate_failure_tolerance{job="quorate-alone",instance="a"}', values: '0x20'}
      - {series: 'quorate_members{job="quorate-alone",instance="a"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateNoFailureTolerance",alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="QuorateNoFailureTolerance",alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNoFailureTolerance",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateLeaderChanges
    interval: 1m
    input_series:
      - {series: 'quorate_log_leader_changes_total{job="quorate-bad",instance="a"}', values: '1+1x40'}
      - {series: 'quorate_log_leader_changes_total{job="quorate-good",instance="a"}', values: '1+0x30 2x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateLeaderChanges",alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertname="QuorateLeaderChanges",alertstate="firing"}'
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateLeaderChanges",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuoratePartition
    interval: 1m
    input_series:
      - {series: 'quorate_partition{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_partition{job="quorate-good",instance="a"}', values: '1 0x19'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuoratePartition",alertstate="firing"}', eval_time: 1m}
      - expr: 'ALERTS{alertname="QuoratePartition",alertstate="firing"}'
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuoratePartition",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateMemberOutdated
    interval: 1m
    input_series:
      - {series: 'quorate_members_outdated{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_members_outdated{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateMemberOutdated",alertstate="firing"}', eval_time: 0m}
      - expr: 'ALERTS{alertname="QuorateMemberOutdated",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateMemberOutdated",alertstate="firing",severity="critical",job="quorate-bad"}', value: 1}
  - name: QuorateSlowDisk
    interval: 1m
    input_series:
      - {series: 'quorate_log_flush_duration_seconds_bucket{job="quorate-bad",instance="a",le="0.512"}', values: '0+10x30'}
      - {series: 'quorate_log_flush_duration_seconds_bucket{job="quorate-bad",instance="a",le="1.024"}', values: '0+20x30'}
      - {series: 'quorate_log_flush_duration_seconds_bucket{job="quorate-bad",instance="a",le="+Inf"}', values: '0+20x30'}
      - {series: 'quorate_log_flush_duration_seconds_bucket{job="quorate-good",instance="a",le="0.256"}', values: '0+20x30'}
      - {series: 'quorate_log_flush_duration_seconds_bucket{job="quorate-good",instance="a",le="+Inf"}', values: '0+20x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateSlowDisk",alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="QuorateSlowDisk",alertstate="firing"}'
        eval_time: 13m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateSlowDisk",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateSlowCommits
    interval: 1m
    input_series:
      - {series: 'quorate_log_commit_duration_seconds_bucket{job="quorate-bad",instance="a",le="0.256"}', values: '0+10x30'}
      - {series: 'quorate_log_commit_duration_seconds_bucket{job="quorate-bad",instance="a",le="0.512"}', values: '0+20x30'}
      - {series: 'quorate_log_commit_duration_seconds_bucket{job="quorate-bad",instance="a",le="+Inf"}', values: '0+20x30'}
      - {series: 'quorate_log_commit_duration_seconds_bucket{job="quorate-good",instance="a",le="0.128"}', values: '0+20x30'}
      - {series: 'quorate_log_commit_duration_seconds_bucket{job="quorate-good",instance="a",le="+Inf"}', values: '0+20x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateSlowCommits",alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="QuorateSlowCommits",alertstate="firing"}'
        eval_time: 13m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateSlowCommits",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateSlowNetwork
    interval: 1m
    input_series:
      - {series: 'quorate_member_round_trip_seconds{job="quorate-bad",instance="a",member="q2@b"}', values: '0.2x20'}
      - {series: 'quorate_member_round_trip_seconds{job="quorate-good",instance="a",member="q2@b"}', values: '0.1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateSlowNetwork",alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="QuorateSlowNetwork",alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateSlowNetwork",alertstate="firing",severity="warning",instance="a",job="quorate-bad",member="q2@b"}', value: 1}
  - name: QuorateDiskHung
    interval: 1m
    input_series:
      - {series: 'quorate_disk_hung{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_disk_hung{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateDiskHung",alertstate="firing"}', eval_time: 0m}
      - expr: 'ALERTS{alertname="QuorateDiskHung",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateDiskHung",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateDataDirMissing
    interval: 1m
    input_series:
      - {series: 'quorate_data_dir_missing{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_data_dir_missing{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateDataDirMissing",alertstate="firing"}', eval_time: 0m}
      - expr: 'ALERTS{alertname="QuorateDataDirMissing",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateDataDirMissing",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateLogFull
    interval: 1m
    input_series:
      - {series: 'quorate_log_full{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_log_full{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateLogFull",alertstate="firing"}', eval_time: 0m}
      - expr: 'ALERTS{alertname="QuorateLogFull",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateLogFull",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateStatesFailing
    interval: 1m
    input_series:
      - {series: 'quorate_states_failing{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_states_failing{job="quorate-good",instance="a"}', values: '1x4 0x16'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateStatesFailing",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateStatesFailing",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateStatesFailing",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuoratePostgresUnavailable
    interval: 1m
    input_series:
      - {series: 'quorate_postgres_up{job="quorate-bad",instance="a"}', values: '0x20'}
      - {series: 'quorate_postgres_up{job="quorate-good",instance="a"}', values: '0x20'}
      - {series: 'quorate_postgres_states{job="quorate-bad",instance="a"}', values: '5x20'}
      - {series: 'quorate_postgres_states{job="quorate-good",instance="a"}', values: '0x20'}
      - {series: 'quorate_postgres_suspect{job="quorate-bad",instance="a"}', values: '0x20'}
      - {series: 'quorate_postgres_suspect{job="quorate-good",instance="a"}', values: '0x20'}
      - {series: 'quorate_postgres_fenced{job="quorate-bad",instance="a"}', values: '0x20'}
      - {series: 'quorate_postgres_fenced{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuoratePostgresUnavailable",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuoratePostgresUnavailable",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuoratePostgresRefuses
    interval: 1m
    input_series:
      - {series: 'quorate_postgres_refusing{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_postgres_refusing{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuoratePostgresRefuses",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuoratePostgresRefuses",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuoratePostgresSuspect
    interval: 1m
    input_series:
      - {series: 'quorate_postgres_suspect{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_postgres_suspect{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuoratePostgresSuspect",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuoratePostgresSuspect",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuoratePostgresFenced
    interval: 1m
    input_series:
      - {series: 'quorate_postgres_fenced{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_postgres_fenced{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuoratePostgresFenced",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuoratePostgresFenced",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateDiskFilling
    interval: 1m
    input_series:
      - {series: 'quorate_disk_free_bytes{job="quorate-bad",instance="a"}', values: '1000000000x20'}
      - {series: 'quorate_disk_free_bytes{job="quorate-good",instance="a"}', values: '3000000000x20'}
      - {series: 'quorate_disk_free_bytes{job="quorate-small",instance="a"}', values: '1000000000x20'}
      - {series: 'quorate_disk_size_bytes{job="quorate-bad",instance="a"}', values: '100000000000x20'}
      - {series: 'quorate_disk_size_bytes{job="quorate-good",instance="a"}', values: '100000000000x20'}
      - {series: 'quorate_disk_size_bytes{job="quorate-small",instance="a"}', values: '2000000000x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateDiskFilling",alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="QuorateDiskFilling",alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateDiskFilling",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateStatesUnreadable
    interval: 1m
    input_series:
      - {series: 'quorate_states_unreadable_blocks{job="quorate-bad",instance="a"}', values: '0x4 1x16'}
      - {series: 'quorate_states_unreadable_blocks{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateStatesUnreadable",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateStatesUnreadable",alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateStatesUnreadable",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateStatesFilling
    interval: 1m
    input_series:
      - {series: 'quorate_states_used_bytes{job="quorate-bad",instance="a"}', values: '85x20'}
      - {series: 'quorate_states_used_bytes{job="quorate-good",instance="a"}', values: '75x20'}
      - {series: 'quorate_states_limit_bytes{job="quorate-bad",instance="a"}', values: '100x20'}
      - {series: 'quorate_states_limit_bytes{job="quorate-good",instance="a"}', values: '100x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateStatesFilling",alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="QuorateStatesFilling",alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateStatesFilling",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateStatesFull
    interval: 1m
    input_series:
      - {series: 'quorate_states_used_bytes{job="quorate-bad",instance="a"}', values: '96x9'}
      - {series: 'quorate_states_used_bytes{job="quorate-good",instance="a"}', values: '90x9'}
      - {series: 'quorate_states_limit_bytes{job="quorate-bad",instance="a"}', values: '100x9'}
      - {series: 'quorate_states_limit_bytes{job="quorate-good",instance="a"}', values: '100x9'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateStatesFull",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateStatesFull",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateStatesFull",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateSnapshotsFail
    interval: 1m
    input_series:
      - {series: 'quorate_snapshots_failed_total{job="quorate-bad",instance="a"}', values: '0 1 2 3 4 5 5x60'}
      - {series: 'quorate_snapshots_failed_total{job="quorate-good",instance="a"}', values: '0 1 1x64'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateSnapshotsFail",alertstate="firing"}', eval_time: 1m}
      - expr: 'ALERTS{alertname="QuorateSnapshotsFail",alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateSnapshotsFail",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateSandboxesUnplaced
    interval: 1m
    input_series:
      - {series: 'quorate_sandboxes_unplaced{job="quorate-bad",instance="a"}', values: '3x20'}
      - {series: 'quorate_sandboxes_unplaced{job="quorate-good",instance="a"}', values: '3x4 0x16'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateSandboxesUnplaced",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateSandboxesUnplaced",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateSandboxesUnplaced",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateSandboxesFailed
    interval: 1m
    input_series:
      - {series: 'quorate_sandboxes_failed{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_sandboxes_failed{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateSandboxesFailed",alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertname="QuorateSandboxesFailed",alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateSandboxesFailed",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateConflictCopies
    interval: 1m
    input_series:
      - {series: 'quorate_conflict_copies{job="quorate-bad",instance="a"}', values: '1x90'}
      - {series: 'quorate_conflict_copies{job="quorate-restored",instance="a"}', values: '1x90'}
      - {series: 'quorate_conflict_copies_of_restores{job="quorate-restored",instance="a"}', values: '1x90'}
      - {series: 'quorate_conflict_copies{job="quorate-good",instance="a"}', values: '1x50 0x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateConflictCopies",alertstate="firing"}', eval_time: 59m}
      - expr: 'ALERTS{alertname="QuorateConflictCopies",alertstate="firing"}'
        eval_time: 61m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateConflictCopies",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateWorkersHung
    interval: 1m
    input_series:
      - {series: 'quorate_workers_hung_total{job="quorate-bad",instance="a"}', values: '0x4 1x16'}
      - {series: 'quorate_workers_hung_total{job="quorate-good",instance="a"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateWorkersHung",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateWorkersHung",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateWorkersHung",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateNameInUse
    interval: 1m
    input_series:
      - {series: 'quorate_workers_refused{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_workers_refused{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateNameInUse",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateNameInUse",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNameInUse",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateReleaseMissing
    interval: 1m
    input_series:
      - {series: 'quorate_release_workers{job="quorate-bad",instance="a",app="shop",release="current"}', values: '0x20'}
      - {series: 'quorate_deployment_share_ratio{job="quorate-bad",instance="a",app="shop"}', values: '0x20'}
      - {series: 'quorate_release_workers{job="quorate-good",instance="a",app="shop",release="current"}', values: '0x20'}
      - {series: 'quorate_deployment_share_ratio{job="quorate-good",instance="a",app="shop"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateReleaseMissing",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateReleaseMissing",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateReleaseMissing",alertstate="firing",severity="critical",app="shop",job="quorate-bad"}', value: 1}
  - name: QuorateDeploymentRolledBack
    interval: 1m
    input_series:
      - {series: 'quorate_deployments_rolled_back_total{job="quorate-bad",instance="a"}', values: '1x17 2x20'}
      - {series: 'quorate_deployments_rolled_back_total{job="quorate-good",instance="a"}', values: '1x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateDeploymentRolledBack",alertstate="firing"}', eval_time: 16m}
      - expr: 'ALERTS{alertname="QuorateDeploymentRolledBack",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateDeploymentRolledBack",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateRestarts
    interval: 1m
    input_series:
      - {series: 'quorate_uptime_seconds{job="quorate-bad",instance="a"}', values: '100 10 70 10 70 10 70+60x20'}
      - {series: 'quorate_uptime_seconds{job="quorate-good",instance="a"}', values: '100 10 70+60x24'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateRestarts",alertstate="firing"}', eval_time: 3m}
      - expr: 'ALERTS{alertname="QuorateRestarts",alertstate="firing"}'
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateRestarts",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateVersionsDiffer
    interval: 1m
    input_series:
      - {series: 'quorate_build_info{job="quorate-bad",instance="a",version="1"}', values: '1x300'}
      - {series: 'quorate_build_info{job="quorate-bad",instance="b",version="2"}', values: '1x300'}
      - {series: 'quorate_build_info{job="quorate-good",instance="a",version="1"}', values: '1x300'}
      - {series: 'quorate_build_info{job="quorate-good",instance="b",version="1"}', values: '1x300'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateVersionsDiffer",alertstate="firing"}', eval_time: 239m}
      - expr: 'ALERTS{alertname="QuorateVersionsDiffer",alertstate="firing"}'
        eval_time: 241m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateVersionsDiffer",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateCertificateExpires
    interval: 1m
    input_series:
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate-bad",instance="a"}', values: '864000x90'}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate-good",instance="a"}', values: '2592000x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateCertificateExpires",alertstate="firing"}', eval_time: 59m}
      - expr: 'ALERTS{alertname="QuorateCertificateExpires",alertstate="firing"}'
        eval_time: 61m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCertificateExpires",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateCertificateExpiresSoon
    interval: 1m
    input_series:
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate-bad",instance="a"}', values: '259500x20'}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate-good",instance="a"}', values: '864000x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateCertificateExpiresSoon",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateCertificateExpiresSoon",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCertificateExpiresSoon",alertstate="firing",severity="critical",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateCredentialsRejected
    interval: 1m
    input_series:
      - {series: 'quorate_credentials_reload_failed{job="quorate-bad",instance="a"}', values: '1x20'}
      - {series: 'quorate_credentials_reload_failed{job="quorate-good",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateCredentialsRejected",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateCredentialsRejected",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCredentialsRejected",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateHandshakesFail
    interval: 1m
    input_series:
      - {series: 'quorate_links_handshakes_failed_total{job="quorate-bad",instance="a"}', values: '0+5x20'}
      - {series: 'quorate_links_handshakes_failed_total{job="quorate-good",instance="a"}', values: '0+1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateHandshakesFail",alertstate="firing"}', eval_time: 2m}
      - expr: 'ALERTS{alertname="QuorateHandshakesFail",alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateHandshakesFail",alertstate="firing",severity="warning",instance="a",job="quorate-bad"}', value: 1}
  - name: QuorateCallsFailing
    interval: 1m
    input_series:
      - {series: 'quorate_calls_total{job="quorate-bad",instance="a"}', values: '0+100x20'}
      - {series: 'quorate_calls_failed_total{job="quorate-bad",instance="a"}', values: '0+6x20'}
      - {series: 'quorate_calls_total{job="quorate-good",instance="a"}', values: '0+100x20'}
      - {series: 'quorate_calls_failed_total{job="quorate-good",instance="a"}', values: '0+4x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateCallsFailing",alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="QuorateCallsFailing",alertstate="firing"}'
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateCallsFailing",alertstate="firing",severity="warning",job="quorate-bad",instance="a"}', value: 1}
  - name: QuorateStorageFullSoon
    interval: 1m
    input_series:
      - {series: 'quorate_capacity_full_in_seconds{job="quorate-bad",instance="a",resource="disk"}', values: '600000x370'}
      - {series: 'quorate_capacity_full_in_seconds{job="quorate-good",instance="a",resource="disk"}', values: '610000x370'}
      - {series: 'quorate_capacity_full_in_seconds{job="quorate-good",instance="a",resource="cpu"}', values: '600000x370'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateStorageFullSoon",alertstate="firing"}', eval_time: 5h}
      - expr: 'ALERTS{alertname="QuorateStorageFullSoon",alertstate="firing"}'
        eval_time: 6h5m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateStorageFullSoon",alertstate="firing",severity="warning",job="quorate-bad",instance="a",resource="disk"}', value: 1}
  - name: QuorateClusterFullSoon
    interval: 1m
    input_series:
      - {series: 'quorate_capacity_full_in_seconds{job="quorate-bad",instance="a",resource="cpu"}', values: '600000x370'}
      - {series: 'quorate_capacity_full_in_seconds{job="quorate-good",instance="a",resource="cpu"}', values: '610000x370'}
      - {series: 'quorate_capacity_full_in_seconds{job="quorate-good",instance="a",resource="disk"}', values: '600000x370'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateClusterFullSoon",alertstate="firing"}', eval_time: 5h}
      - expr: 'ALERTS{alertname="QuorateClusterFullSoon",alertstate="firing"}'
        eval_time: 6h5m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateClusterFullSoon",alertstate="firing",severity="warning",job="quorate-bad",resource="cpu"}', value: 1}
  - name: QuorateNoSpareCapacity
    interval: 1m
    input_series:
      - {series: 'quorate_capacity_failover_unplaced{job="quorate-bad",instance="a",loss="zone"}', values: '3x70'}
      - {series: 'quorate_capacity_failover_unplaced{job="quorate-good",instance="a",loss="zone"}', values: '3x50 0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateNoSpareCapacity",alertstate="firing"}', eval_time: 55m}
      - expr: 'ALERTS{alertname="QuorateNoSpareCapacity",alertstate="firing"}'
        eval_time: 65m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateNoSpareCapacity",alertstate="firing",severity="warning",job="quorate-bad",loss="zone"}', value: 1}
  - name: QuorateConfigRefused
    interval: 1m
    input_series:
      - {series: 'quorate_config_workers_refusing{job="quorate-bad",instance="a"}', values: '1x10'}
      - {series: 'quorate_config_workers_refusing{job="quorate-good",instance="a"}', values: '1x3 0x7'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateConfigRefused",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateConfigRefused",alertstate="firing"}'
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateConfigRefused",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateConfigNotApplied
    interval: 1m
    input_series:
      - {series: 'quorate_config_workers_behind{job="quorate-bad",instance="a"}', values: '1x10'}
      - {series: 'quorate_config_workers_behind{job="quorate-good",instance="a"}', values: '1x3 0x7'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateConfigNotApplied",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateConfigNotApplied",alertstate="firing"}'
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateConfigNotApplied",alertstate="firing",severity="warning",job="quorate-bad"}', value: 1}
  - name: QuorateHealthFinding
    interval: 1m
    input_series:
      - {series: 'quorate_health_findings{job="quorate-bad",instance="a",check="backup_failed",severity="warning",planned="false"}', values: '1x20'}
      - {series: 'quorate_health_findings{job="quorate-bad",instance="b",check="backup_failed",severity="warning",planned="false"}', values: '1x20'}
      - {series: 'quorate_health_findings{job="quorate-good",instance="a",check="version_held",severity="warning",planned="true"}', values: '1x20'}
      - {series: 'quorate_health_findings{job="quorate-good",instance="a",check="member_down",severity="warning",planned="false"}', values: '1x3 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateHealthFinding",alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="QuorateHealthFinding",alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="QuorateHealthFinding",alertstate="firing",check="backup_failed",severity="warning",job="quorate-bad"}', value: 1}
