# Alerts for pbft clusters. docs/monitoring.md lists them, and alerts_test.yml tests them.
#
# The alerts work whether Prometheus scrapes all replicas of a cluster or only your own. An alert with
# an instance label repeats what that one replica says, which may be false if the replica is faulty.
groups:
  - name: pbft-cluster
    rules:
      # A majority decides, so that a faulty replica can neither raise nor suppress this alert.
      - alert: PBFTClusterUnavailable
        expr: |
          2 * count by (job) (up{job=~"pbft.*"} unless on (job, instance) pbft_ready == 1)
            > count by (job) (up{job=~"pbft.*"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Most of the monitored replicas of {{ $labels.job }} are down or not ready.
          description: >-
            The cluster has probably lost its quorum, and cannot order requests. Run "pbft status", and start any
            stopped replicas.

      # This is the median of the replicas' own counts, so it also works if only one replica is scraped.
      - alert: PBFTNoFaultTolerance
        expr: |
          quantile by (job) (0.5,
            sum by (job, instance) (pbft_peer_connected) + 1 - max by (job, instance) (pbft_quorum)
          ) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The next failure will stop {{ $labels.job }}.
          description: >-
            Only just enough replicas are connected to form a quorum. Postpone any maintenance, and bring the
            missing replicas back.

      - alert: PBFTStateMismatch
        expr: increase(pbft_state_mismatches_total[10m]) > 0
        labels:
          severity: critical
        annotations:
          summary: The state of {{ $labels.instance }} differed from that of a quorum.
          description: >-
            The cause may be faulty memory, a different program, or an application that is not deterministic. Keep
            the data and the log, and see docs/recovery.md.

      - alert: PBFTCheckpointDisagreement
        expr: increase(pbft_checkpoint_disagreements_total[10m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} saw a checkpoint at which no quorum had the same state."
          description: >-
            The application is probably not deterministic. See "A bug in the application" in docs/recovery.md.

      # A third of the replicas is at least f+1, so faulty ones cannot raise this alert against a correct one. Scrape
      # proxies under a job of their own whose name does not begin with pbft; each of them is believed.
      - alert: PBFTDissent
        expr: |
          sum by (job, instance, peer) (pbft_peer_dissent_total) > 0
            unless on (job, peer) (
              3 * count by (job, peer) (sum by (job, instance, peer) (pbft_peer_dissent_total) > 0)
                < on (job) group_left() count by (job) (up{job=~"pbft.*"})
            )
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} reports that replica {{ $labels.peer }} contradicted what was agreed."
          description: >-
            Confirm this with "pbft status", export any proof with "pbft evidence", and see docs/dissent.md.

      - alert: PBFTEquivocation
        expr: increase(pbft_peer_equivocations_total[10m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} reports that replica {{ $labels.peer }} contradicted itself."
          description: >-
            Either that replica is faulty, or two processes are running with its key. Check whether other replicas
            report the same.

      # increase() extrapolates, so a single view change can count as slightly more than 1.
      - alert: PBFTRepeatedViewChanges
        expr: |
          sum by (job, instance) (
            increase(pbft_view_changes_total{cause=~"no_progress|starved|new_view_late"}[10m])
          ) > 1.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps asking for a new primary."
          description: Either the primaries keep failing, or view_change_timeout is too short for this network.

      # Each replica gives its own reason for a view change, so more than a third of them must agree.
      - alert: PBFTSlowPrimaryReplaced
        expr: |
          3 * count by (job) (sum by (job, instance) (increase(pbft_view_changes_total{cause="too_slow"}[1h])) > 0)
            > count by (job) (up{job=~"pbft.*"})
        labels:
          severity: info
        annotations:
          summary: The replicas of {{ $labels.job }} have replaced a slow primary.
          description: Check the former primary's host and links.

  - name: pbft-replica
    rules:
      - alert: PBFTReplicaDown
        expr: up{job=~"pbft.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          description: >-
            If the replica is down, start it with its data. If it is running, check that the scraping key still has
            the metrics right, and renew cluster.crt.

      - alert: PBFTReplicaHalted
        expr: pbft_status{status="halted"} == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has halted."
          description: Its log gives the reason. Keep its data, and see docs/recovery.md.

      - alert: PBFTReplicaNotReady
        expr: pbft_ready == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not ready."
          description: GET /readyz on the replica returns the reason.

      - alert: PBFTReplicaNotVoting
        expr: pbft_status{status=~"starting|learner"} == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has the status {{ $labels.status }}, and does not vote."
          description: >-
            It counts as faulty until it votes again. This is expected while a new replica fetches a large state.

      - alert: PBFTViewChangeStuck
        expr: pbft_status{status="changing"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is waiting for a new view."
          description: >-
            If only this replica is waiting, run "pbft handover". If several are, fewer than a quorum can vote.

      - alert: PBFTPeerUnreachable
        expr: pbft_peer_connected == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no link to replica {{ $labels.peer }}."
          description: >-
            Look for "no link to peer" in its log, which gives the reason.

      # 512 batches is the default size of the window.
      - alert: PBFTReplicaLagging
        expr: pbft_lag_batches > 512
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} batches behind."
          description: The replica is not catching up. Check its disk, its CPU and its links.

      - alert: PBFTDiskFillingUp
        expr: pbft_disk_free_bytes < 2 * pbft_disk_least_bytes
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} is almost full.
          description: >-
            The replica will soon refuse requests. See "A full disk" in docs/disks.md.

      - alert: PBFTClockSkew
        expr: increase(pbft_clock_skews_total[10m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The clock of {{ $labels.instance }} differs from the primary's by more than max_drift.
          description: Check the time service on both hosts.

      - alert: PBFTQuotaNearlyFull
        expr: pbft_space_used_bytes > 0.8 * pbft_space_quota_bytes
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The space {{ $labels.prefix }} uses more than 80 % of its quota.
          description: Its writes will soon be refused. Delete keys, or raise the quota. See docs/spaces.md.

      - alert: PBFTProposalOpen
        expr: max by (job) (pbft_open_proposals) > 0
        labels:
          severity: warning
        annotations:
          summary: A proposal is waiting for the administrators.
          description: Read it with "pbft proposals", and approve or reject it. See docs/administrators.md.

      - alert: PBFTAgreedTimeAhead
        expr: pbft_agreed_time_ahead_seconds > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The agreed time is ahead of the clock of {{ $labels.instance }}.
          description: >-
            If all replicas report this, their clocks were set back, and below rules_version 3 no lease or timer
            expires. See docs/time.md.

  - name: pbft-limits
    rules:
      # The application etcd fills 3/4 of the state with history, and refuses writes at 7/8.
      - alert: PBFTStateFillingUp
        expr: pbft_application_bytes / pbft_application_limit_bytes >= 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The state of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of max_state_bytes.
          description: Writes that do not fit are refused. Delete data, or raise the limit; see docs/memory.md.

      - alert: PBFTClientTableFillingUp
        expr: pbft_clients_reserved / pbft_clients_limit >= 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The client table of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of max_clients.
          description: >-
            A full table refuses grants or, if clients have no keys, forgets idle clients. Raise max_clients.

      - alert: PBFTClientIDsRunningOut
        expr: pbft_id_quotas_nearly_full > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports names that use at least 80 % of their client ids."
          description: >-
            "pbft status" lists them. See "Running out of client ids" in docs/clients.md.

      # The version of Go is ignored. The delay leaves time for a rolling upgrade.
      - alert: PBFTMixedVersions
        expr: |
          count by (job) (
            count by (job, version) (label_replace(pbft_build_info, "version", "$1", "version", "(.*) go1.*"))
          ) > 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The replicas of {{ $labels.job }} run {{ $value }} different versions.
          description: >-
            "pbft status" lists them. Finish the upgrade; see docs/upgrade.md.

  - name: pbft-performance
    rules:
      - alert: PBFTSlowDisk
        expr: histogram_quantile(0.99, rate(pbft_wal_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} is slow.
          description: Slow syncs delay every request. Check whether something else is using the disk.

      # Between distant sites, raise the threshold to four times the longest one-way delay.
      - alert: PBFTSlowCommits
        expr: histogram_quantile(0.9, rate(pbft_commit_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Batches take a long time to commit at {{ $labels.instance }}.
          description: >-
            If all replicas report this, the cause is overload, slow disks or slow links. If only the primary does,
            run "pbft handover".

      - alert: PBFTPrimaryAccused
        expr: pbft_primary_accused == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} accuses the primary, but too few replicas agree."
          description: >-
            Check the link between the two and the load on both hosts, or run "pbft handover".

      - alert: PBFTHistoryScarce
        expr: pbft_history_scarce_batches > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} lacks a part of the history that has too few copies."
          description: Replace no disk. "pbft status" names the replicas that hold it; see docs/history.md.

      - alert: PBFTHistoryLost
        expr: pbft_history_lost_batches > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} lacks a part of the history that no other replica holds."
          description: Keep the backups that have it. "pbft status" names the batches; see docs/history.md.

      - alert: PBFTHistoryIncomplete
        expr: pbft_history_missing_batches > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is still fetching a part of the history."
          description: Replace no other disk until "pbft status --wait" succeeds.

      - alert: PBFTWindowFull
        expr: rate(pbft_window_full_seconds_total[5m]) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Requests at {{ $labels.instance }} are waiting for checkpoints to become stable.
          description: Look for a slow replica, or raise window_checkpoints.

      - alert: PBFTOverloaded
        expr: rate(pbft_client_groups_rejected_total{reason="overloaded"}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps refusing requests because of overload."
          description: Reduce the load, or use docs/tuning.md to find out what limits the cluster.
