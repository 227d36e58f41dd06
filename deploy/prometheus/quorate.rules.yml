# SPDX-License-Identifier: Apache-2.0
# Alerts for Quorate. The members of a cluster are one job of Prometheus, and its
# name begins with `quorate`. docs/operations/runbook.md has what to do for each alert;
# quorate.rules.test.yml makes each of them fire, and not fire.
groups:
  - name: quorate-who-decides
    rules:
      - alert: QuorateNoQuorum
        expr: max by (job) (quorate_quorum) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} has a majority: nothing can be changed."
          runbook: docs/operations/runbook.md#quoratenoquorum
      - alert: QuorateMajorityDown
        expr: |
          sum by (job) (up{job=~"quorate.*"})
          < (count by (job) (up{job=~"quorate.*"}) + 1) / 2
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Too few members of {{ $labels.job }} answer."
          runbook: docs/operations/runbook.md#quoratemajoritydown
      - alert: QuorateMemberDown
        expr: up{job=~"quorate.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The member at {{ $labels.instance }} does not answer."
          runbook: docs/operations/runbook.md#quoratememberdown
      - alert: QuorateNoFailureTolerance
        expr: |
          max by (job) (quorate_failure_tolerance) == 0
          and max by (job) (quorate_members) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "If {{ $labels.job }} loses one more member, it has no majority."
          runbook: docs/operations/runbook.md#quoratenofailuretolerance
      - alert: QuorateLeaderChanges
        expr: max by (job) (increase(quorate_log_leader_changes_total[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Another member of {{ $labels.job }} leads every few minutes."
          runbook: docs/operations/runbook.md#quorateleaderchanges
      - alert: QuoratePartition
        expr: max by (job) (quorate_partition) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Members or workers of {{ $labels.job }} cannot reach one another."
          runbook: docs/operations/runbook.md#quoratepartition
      - alert: QuorateMemberOutdated
        expr: max by (job) (quorate_members_outdated) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of a member of {{ $labels.job }} went back in time: it is not counted any more."
          runbook: docs/operations/runbook.md#quoratememberoutdated
  - name: quorate-disks-and-networks
    rules:
      - alert: QuorateSlowDisk
        expr: |
          histogram_quantile(0.99,
            sum by (job, instance, le) (rate(quorate_log_flush_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a flush of the log."
          runbook: docs/operations/runbook.md#quorateslowdisk
      - alert: QuorateSlowCommits
        expr: |
          histogram_quantile(0.99,
            sum by (job, le) (rate(quorate_log_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Changes in {{ $labels.job }} take {{ $value | humanizeDuration }}."
          runbook: docs/operations/runbook.md#quorateslowcommits
      - alert: QuorateSlowNetwork
        expr: quorate_member_round_trip_seconds > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} waits {{ $value | humanizeDuration }} for {{ $labels.member }}."
          runbook: docs/operations/runbook.md#quorateslownetwork
      - alert: QuorateDiskFilling
        expr: |
          quorate_disk_free_bytes / quorate_disk_size_bytes < 0.1
          and quorate_disk_free_bytes < 2 * 1024 * 1024 * 1024
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} of its space left."
          runbook: docs/operations/runbook.md#quoratediskfilling
      - alert: QuorateDiskHung
        expr: quorate_disk_hung == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not answer."
          runbook: docs/operations/runbook.md#quoratediskhung
      - alert: QuorateDataDirMissing
        expr: quorate_data_dir_missing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The data directory of {{ $labels.instance }} is gone: a restart loses its data."
          runbook: docs/operations/runbook.md#quoratedatadirmissing
      - alert: QuorateLogFull
        expr: quorate_log_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The log of {{ $labels.instance }} finds no room on the disk: it acknowledges nothing."
          runbook: docs/operations/runbook.md#quoratelogfull
      - alert: QuorateStatesFailing
        expr: quorate_states_failing == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write the states of sandboxes as usual."
          runbook: docs/operations/runbook.md#quoratestatesfailing
      - alert: QuoratePostgresUnavailable
        expr: quorate_postgres_up == 0 and quorate_postgres_states > 0 and quorate_postgres_suspect == 0 and quorate_postgres_fenced == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use PostgreSQL."
          runbook: docs/operations/runbook.md#quoratepostgresunavailable
      - alert: QuoratePostgresRefuses
        expr: quorate_postgres_refusing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "PostgreSQL refuses requests of {{ $labels.instance }}."
          runbook: docs/operations/runbook.md#quoratepostgresrefuses
      - alert: QuoratePostgresSuspect
        expr: quorate_postgres_suspect == 1
        labels: {severity: critical}
        annotations:
          summary: "PostgreSQL may have lost states. Saves and starts wait for a decision."
          runbook: docs/operations/runbook.md#quoratepostgressuspect
      - alert: QuoratePostgresFenced
        expr: quorate_postgres_fenced == 1
        labels: {severity: critical}
        annotations:
          summary: "Another cluster has adopted the states of {{ $labels.instance }}."
          runbook: docs/operations/runbook.md#quoratepostgresfenced
      - alert: QuorateStatesUnreadable
        expr: quorate_states_unreadable_blocks > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has lost states of sandboxes."
          runbook: docs/operations/runbook.md#quoratestatesunreadable
      - alert: QuorateStatesFilling
        expr: quorate_states_used_bytes / quorate_states_limit_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "States take {{ $value | humanizePercentage }} of what they may on {{ $labels.instance }}."
          runbook: docs/operations/runbook.md#quoratestatesfilling
      - alert: QuorateStatesFull
        expr: quorate_states_used_bytes / quorate_states_limit_bytes > 0.95
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "States on {{ $labels.instance }} are about to be refused."
          runbook: docs/operations/runbook.md#quoratestatesfull
      - alert: QuorateSnapshotsFail
        expr: increase(quorate_snapshots_failed_total[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write snapshots, and its log grows."
          runbook: docs/operations/runbook.md#quoratesnapshotsfail
  - name: quorate-sandboxes-and-workers
    rules:
      - alert: QuorateSandboxesUnplaced
        expr: max by (job) (quorate_sandboxes_unplaced) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} sandboxes of {{ $labels.job }} have no worker."
          runbook: docs/operations/runbook.md#quoratesandboxesunplaced
      - alert: QuorateSandboxesFailed
        expr: max by (job) (quorate_sandboxes_failed) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} sandboxes of {{ $labels.job }} do not start, and are not tried any more."
          runbook: docs/operations/runbook.md#quoratesandboxesfailed
      - alert: QuorateConflictCopies
        expr: max by (job) (quorate_conflict_copies - quorate_conflict_copies_of_restores or quorate_conflict_copies) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} states of sandboxes that ran twice wait for a decision in {{ $labels.job }}."
          runbook: docs/operations/runbook.md#quorateconflictcopies
      - alert: QuorateWorkersHung
        expr: increase(quorate_workers_hung_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A worker beside {{ $labels.instance }} hung, and may have been killed."
          runbook: docs/operations/runbook.md#quorateworkershung
      - alert: QuorateNameInUse
        expr: max by (job) (quorate_workers_refused) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Two running nodes of {{ $labels.job }} have one name."
          runbook: docs/operations/runbook.md#quoratenameinuse
  - name: quorate-operation
    rules:
      - alert: QuorateRestarts
        expr: resets(quorate_uptime_seconds[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was started again {{ $value }} times in 15 minutes."
          runbook: docs/operations/runbook.md#quoraterestarts
      - alert: QuorateVersionsDiffer
        expr: count by (job) (count by (job, version) (quorate_build_info)) > 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "Members of {{ $labels.job }} have run different releases for hours."
          runbook: docs/operations/runbook.md#quorateversionsdiffer
      - alert: QuorateCertificateExpires
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/operations/runbook.md#quoratecertificateexpires
      - alert: QuorateCertificateExpiresSoon
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}: then nobody can link to it."
          runbook: docs/operations/runbook.md#quoratecertificateexpiressoon
      - alert: QuorateCredentialsRejected
        expr: quorate_credentials_reload_failed > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't use its changed cookie files or TLS files."
          runbook: docs/operations/runbook.md#quoratecredentialsrejected
      - alert: QuorateHandshakesFail
        expr: increase(quorate_links_handshakes_failed_total[15m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "Somebody is turned away by {{ $labels.instance }} again and again."
          runbook: docs/operations/runbook.md#quoratehandshakesfail
      - alert: QuorateCallsFailing
        expr: rate(quorate_calls_failed_total[5m]) > 0.05 * rate(quorate_calls_total[5m])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 5 % of the calls to {{ $labels.instance }} fail."
          runbook: docs/operations/runbook.md#quoratecallsfailing
      - alert: QuorateStorageFullSoon
        expr: quorate_capacity_full_in_seconds{resource=~"disk|states"} < 7 * 86400
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} of {{ $labels.instance }}: full in {{ $value | humanizeDuration }}."
          runbook: docs/operations/runbook.md#quoratestoragefullsoon
      - alert: QuorateClusterFullSoon
        expr: max by (job, resource) (quorate_capacity_full_in_seconds{resource!~"disk|states"}) < 7 * 86400
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} of {{ $labels.job }}: full in {{ $value | humanizeDuration }}."
          runbook: docs/operations/runbook.md#quorateclusterfullsoon
      - alert: QuorateNoSpareCapacity
        expr: min by (job, loss) (quorate_capacity_failover_unplaced) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} sandboxes of {{ $labels.job }} would not fit after the loss of one {{ $labels.loss }}."
          runbook: docs/operations/runbook.md#quoratenosparecapacity
      - alert: QuorateConfigRefused
        expr: sum by (job) (quorate_config_workers_refusing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} workers of {{ $labels.job }} refuse the cluster's configuration."
          runbook: docs/operations/runbook.md#quorateconfigrefused
      - alert: QuorateConfigNotApplied
        expr: sum by (job) (quorate_config_workers_behind) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} workers of {{ $labels.job }} have not applied the cluster's configuration."
          runbook: docs/operations/runbook.md#quorateconfignotapplied
      - alert: QuorateReleaseMissing
        expr: >-
          max by (job, app) (quorate_release_workers{release="current"}) == 0
          and max by (job, app) (quorate_deployment_share_ratio) < 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No worker of {{ $labels.job }} has the current release of {{ $labels.app }}."
          runbook: docs/operations/runbook.md#quoratereleasemissing
      - alert: QuorateDeploymentRolledBack
        expr: >-
          max by (job) (quorate_deployments_rolled_back_total)
          - max by (job) (quorate_deployments_rolled_back_total offset 15m) > 0
        labels: {severity: warning}
        annotations:
          summary: "A deployment of {{ $labels.job }} was rolled back."
          runbook: docs/operations/runbook.md#quoratedeploymentrolledback
  - name: quorate-health
    rules:
      # Has the severity of the finding. Some findings also fire one of the rules above.
      - alert: QuorateHealthFinding
        expr: max by (job, check, severity) (quorate_health_findings{planned="false"}) > 0
        for: 5m
        annotations:
          summary: "`quorate health` reports {{ $labels.check }} in {{ $labels.job }}."
          runbook: docs/reference/health-checks.md
