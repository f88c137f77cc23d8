# Alerts for pbft clusters. docs/reference/metrics.md lists them, and alerts_test.yml tests them.
#
# The alerts work whether Prometheus scrapes all replicas of a cluster or only your own. A faulty replica
# can export any series, even ones named "up", and choose all their labels except job and instance. So:
#
# - The groups pbft-cluster and pbft-limits concern the whole cluster. Their alerts need more than a third
#   of the scraped replicas, and count instances instead of series.
# - The other alerts repeat what one replica or proxy says about itself.
# - topk keeps one series of each instance, with the labels of its target. Otherwise two series that differ
#   only in a label named severity would make the rule fail for all replicas.
#
# A job whose name begins with "pbft" holds replicas. The exceptions are pbft-etcd, pbft-proxy and pbft-app,
# which are the names that service discovery gives to the proxies of the shipped manifests and units.
groups:
  - name: pbft-cluster
    rules:
      - alert: PBFTClusterUnavailable
        expr: |
          2 * count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}) unless on (job, instance) pbft_ready == 1)
            > count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Most of the monitored replicas of {{ $labels.job }} are down or not ready.
          description: >-
            The cluster has probably lost its quorum, or executes nothing for another reason. Run "pbft status", and
            start any stopped replicas.

      - alert: PBFTWritesRefused
        expr: |
          3 * count by (job) (group by (job, instance) (pbft_writes_refused > 0))
            > count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The replicas of {{ $labels.job }} refuse new writes.
          description: >-
            A disk is low, and fewer than a quorum of replicas are running with enough free space. "pbft status" names
            the others. Start any that have stopped, and free some space as docs/operations.md#disks describes.

      - alert: PBFTNoFaultTolerance
        expr: |
          count by (job) (max by (job, instance) (pbft_connected_voters) == max by (job, instance) (pbft_quorum))
            unless on (job) (
              3 * count by (job) (
                max by (job, instance) (pbft_connected_voters) == max by (job, instance) (pbft_quorum)
              )
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The next failure will stop {{ $labels.job }}.
          description: >-
            Only just enough replicas are voting to form a quorum. Postpone any maintenance, and run "pbft status"
            to see which replicas are down or are still learners.

      - alert: PBFTCheckpointDisagreement
        expr: |
          topk by (job, instance) (1, increase(pbft_checkpoint_disagreements_total[10m]) > 0)
            unless on (job) (
              3 * count by (job) (group by (job, instance) (increase(pbft_checkpoint_disagreements_total[10m]) > 0))
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} saw a checkpoint at which no quorum had the same state."
          description: >-
            The application is probably not deterministic. See "A bug in the application" in docs/recovery.md.

      # A proxy needs no confirmation, because it is your own.
      - alert: PBFTDissent
        expr: |
          sum by (job, instance, peer) (pbft_peer_dissent_total) > 0
            unless on (job, peer) (
              3 * count by (job, peer) (group by (job, instance, peer) (pbft_peer_dissent_total > 0))
                <= on (job) group_left() count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} reports that replica {{ $labels.peer }} contradicted what was agreed."
          description: >-
            Confirm this with "pbft status", export any proof with "pbft evidence", and see docs/troubleshooting.md.

      - alert: PBFTEquivocation
        expr: |
          topk by (job, instance, peer) (1, increase(pbft_peer_equivocations_total[10m]) > 0)
            unless on (job, peer) (
              3 * count by (job, peer) (group by (job, instance, peer) (
                increase(pbft_peer_equivocations_total[10m]) > 0
              ))
                <= on (job) group_left() count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} reports that replica {{ $labels.peer }} contradicted itself."
          description: >-
            Either that replica is faulty, or two processes are running with its key. See docs/troubleshooting.md.

      - alert: PBFTSlowPrimaryReplaced
        expr: |
          3 * count by (job) (group by (job, instance) (increase(pbft_view_changes_total{cause="too_slow"}[1h]) > 0))
            > count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
        labels:
          severity: info
        annotations:
          summary: The replicas of {{ $labels.job }} have replaced a slow primary.
          description: Check the former primary's host and links.

      - alert: PBFTSlowPrimary
        expr: |
          3 * count by (job) (group by (job, instance) (pbft_long_wait_seconds{cause="slow_primary"} > 0))
            > count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Requests keep waiting in {{ $labels.job }}, although its primary orders little work.
          description: >-
            The primary is holding requests back, or its host or links are too slow. Replace it with "pbft handover".
            If it will not give way, f+1 operators must run "pbft --key replica.pem accuse PRIMARY", which
            "pbft status" prints with the primary's index. See docs/operations.md#long-waits.

      # A replica may change its mind about the cause, so the last part keeps quiet only while PBFTSlowPrimary fires.
      - alert: PBFTLongWaits
        expr: |
          3 * count by (job) (group by (job, instance) (
            pbft_long_wait_seconds{cause=~"overloaded|slow_primary|unknown"} > 0
          ))
            > count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            unless on (job) (
              3 * count by (job) (group by (job, instance) (
                min_over_time(pbft_long_wait_seconds{cause="slow_primary"}[1m]) > 0
              ))
                > count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Requests keep waiting in {{ $labels.job }}, which may be overloaded.
          description: >-
            "pbft status" says whether the load explains the waits. If so, reduce it. A primary can also use the load
            as a cover, so try another with "pbft handover". If it will not give way, f+1 operators must run
            "pbft --key replica.pem accuse PRIMARY". See docs/operations.md#long-waits.

      - alert: PBFTProposalOpen
        expr: |
          max by (job) (pbft_open_proposals > 0)
            unless on (job) (
              3 * count by (job) (group by (job, instance) (pbft_open_proposals > 0))
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        labels:
          severity: warning
        annotations:
          summary: A proposal is waiting for the administrators.
          description: Read it with "pbft proposals", and approve or reject it. See docs/members.md.

  - name: pbft-replica
    rules:
      - alert: PBFTReplicaDown
        expr: topk by (job, instance) (1, up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"} == 0)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          description: >-
            If the replica is down, start it with its data. If it is running, check that the scraping key still has
            the metrics right, and renew cluster.crt.

      - alert: PBFTReplicaHalted
        expr: topk by (job, instance) (1, pbft_status{status="halted"} == 1)
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has halted."
          description: Its log gives the reason. Keep its data, and see docs/recovery.md.

      - alert: PBFTReplicaNotReady
        expr: topk by (job, instance) (1, pbft_ready == 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not ready."
          description: GET /readyz on the replica returns the reason.

      - alert: PBFTReplicaNotVoting
        expr: topk by (job, instance) (1, pbft_status{status=~"starting|learner"} == 1)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has the status {{ $labels.status }}, and does not vote."
          description: >-
            It counts as faulty until it votes again. This is expected while a new replica fetches a large state.

      - alert: PBFTViewChangeStuck
        expr: topk by (job, instance) (1, pbft_status{status="changing"} == 1)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is waiting for a new view."
          description: >-
            If only this replica is waiting, run "pbft handover". If several are, fewer than a quorum can vote.

      - alert: PBFTPeerUnreachable
        expr: topk by (job, instance, peer) (1, pbft_peer_connected == 0)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no link to replica {{ $labels.peer }}."
          description: >-
            Look for "no link to peer" in its log, which gives the reason.

      # 512 batches is the default size of the window.
      - alert: PBFTReplicaLagging
        expr: topk by (job, instance) (1, pbft_lag_batches > 512)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} batches behind."
          description: The replica is not catching up. Check its disk, its CPU and its links.

      - alert: PBFTDiskFillingUp
        expr: topk by (job, instance) (1, pbft_disk_free_bytes < 2 * pbft_disk_least_bytes)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} is almost full.
          description: >-
            The replica will soon refuse requests. See "A full disk" in docs/operations.md.

      - alert: PBFTClockSkew
        expr: topk by (job, instance) (1, increase(pbft_clock_skews_total[10m]) > 0)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The clock of {{ $labels.instance }} differs from the primary's by more than max_drift.
          description: Check the time service on both hosts.

      - alert: PBFTAgreedTimeAhead
        expr: topk by (job, instance) (1, pbft_agreed_time_ahead_seconds > 0)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The agreed time is ahead of the clock of {{ $labels.instance }}.
          description: >-
            If all replicas report this, their clocks were set back, and below rules_version 3 no lease or timer
            expires. See docs/production.md#clocks.

      - alert: PBFTStateMismatch
        expr: topk by (job, instance) (1, increase(pbft_state_mismatches_total[10m]) > 0)
        labels:
          severity: critical
        annotations:
          summary: The state of {{ $labels.instance }} differed from that of a quorum.
          description: >-
            The cause may be faulty memory, a different build, or an application that is not deterministic. Keep
            the data and the log, and see docs/recovery.md.

      # increase() extrapolates, so a single view change can count as slightly more than 1.
      - alert: PBFTRepeatedViewChanges
        expr: |
          sum by (job, instance) (
            increase(pbft_view_changes_total{cause=~"no_progress|starved|gone|new_view_late"}[10m])
          ) > 1.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps asking for a new primary."
          description: Either the primaries keep failing, or view_change_timeout is too short for this network.

      # The version of Go is ignored. The delay leaves time for a rolling upgrade.
      - alert: PBFTMixedVersions
        expr: |
          label_replace(topk by (job, instance) (1, pbft_build_info), "version", "$1", "version", "(.*) go1.*")
            unless on (job, version) (
              3 * count by (job, version) (
                label_replace(topk by (job, instance) (1, pbft_build_info), "version", "$1", "version", "(.*) go1.*")
              ) >= on (job) group_left() 2 * count by (job) (group by (job, instance) (pbft_build_info))
            )
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} runs a version that fewer than two thirds of the replicas run."
          description: >-
            "pbft status" lists the versions. Finish the upgrade; see docs/upgrade.md.

  - name: pbft-limits
    rules:
      # The application etcd fills 3/4 of the state with history, and refuses writes at 7/8.
      - alert: PBFTStateFillingUp
        expr: |
          topk by (job, instance) (1, pbft_application_bytes / pbft_application_limit_bytes >= 0.8)
            unless on (job) (
              3 * count by (job) (group by (job, instance) (
                pbft_application_bytes / pbft_application_limit_bytes >= 0.8
              ))
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The state of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of max_state_bytes.
          description: Writes that do not fit are refused. Delete data, or raise the limit; see docs/production.md.

      - alert: PBFTClientTableFillingUp
        expr: |
          topk by (job, instance) (1, pbft_clients_reserved / pbft_clients_limit >= 0.8)
            unless on (job) (
              3 * count by (job) (group by (job, instance) (pbft_clients_reserved / pbft_clients_limit >= 0.8))
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The client table of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of max_clients.
          description: >-
            A full table refuses grants or, if clients have no keys, forgets idle clients. Raise max_clients.

      - alert: PBFTClientIDsRunningOut
        expr: |
          topk by (job, instance) (1, pbft_id_quotas_nearly_full > 0)
            unless on (job) (
              3 * count by (job) (group by (job, instance) (pbft_id_quotas_nearly_full > 0))
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports names that use at least 80 % of their client ids."
          description: >-
            "pbft status" lists them. See "Running out of client ids" in docs/reference/requests.md.

      - alert: PBFTIdempotencyKeysFillingUp
        expr: |
          topk by (job, instance) (1, pbft_idempotency_share_bytes / pbft_idempotency_share_limit_bytes >= 0.8)
            unless on (job) (
              3 * count by (job) (group by (job, instance) (
                pbft_idempotency_share_bytes / pbft_idempotency_share_limit_bytes >= 0.8
              ))
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports idempotency keys at {{ $value | humanizePercentage }} of their memory."
          description: >-
            New keys that do not fit are refused. "pbft status" names the client, and a retention that would fit. See
            docs/api.md#retries.

      # The command is left out of the alert's labels, so that new advice does not restart the alert. The description
      # quotes it only if more than a third of the replicas give the same one.
      - alert: PBFTIdempotencyKeysRunningOut
        expr: |
          max by (job, name) (
            quantile by (job, name) (0.5, min by (job, instance, name) (pbft_idempotency_seconds_left < 366 * 86400))
          )
            unless on (job, name) (
              3 * count by (job, name) (group by (job, instance, name) (pbft_idempotency_seconds_left < 366 * 86400))
                <= on (job) group_left() count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            New idempotency keys {{ with $labels.name }}of {{ . }} {{ end }}
            {{- if eq $value 0.0 }}are being refused{{ else }}will be refused in {{ $value | humanizeDuration }}{{ end }}.
          description: >-
            {{ $reports := printf "group by (instance, command) (pbft_idempotency_seconds_left{job=%q, name=%q, command!=''})"
            $labels.job $labels.name -}}
            {{ with printf "3 * count by (command) (%s) > scalar(count(group by (instance) (up{job=%q})))" $reports $labels.job
            | query }}Run "{{ . | first | label "command" }}" with the client's or its administrator's key
            {{- else }}Do what "pbft status" advises{{ end }}, or raise idempotency_memory. See docs/api.md#retries.

      - alert: PBFTTimersFailing
        expr: |
          topk by (job, instance) (1, pbft_timers_recent_faults > 0)
            unless on (job) (
              3 * count by (job) (group by (job, instance) (pbft_timers_recent_faults > 0))
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports that the program's timers keep failing."
          description: The events with the topic program/fault give the reasons. See docs/programs.md.

      - alert: PBFTTimersAlwaysDue
        expr: |
          topk by (job, instance) (1, pbft_timers_due_seconds > 0)
            unless on (job) (
              3 * count by (job) (group by (job, instance) (pbft_timers_due_seconds > 0))
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports that timers are always due."
          description: A timer may keep setting itself to the past. The log names a key. See docs/production.md#clocks.

      - alert: PBFTTimersSuspended
        expr: |
          topk by (job, instance) (1, pbft_timers_suspended > 0)
            unless on (job) (
              3 * count by (job) (group by (job, instance) (pbft_timers_suspended > 0))
                <= count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports that timers and leases are suspended."
          description: Too many disks are low. Free some space, as docs/operations.md#disks describes.

      - alert: PBFTQuotaNearlyFull
        expr: |
          topk by (job, instance, prefix) (1, pbft_space_used_bytes > 0.8 * pbft_space_quota_bytes)
            unless on (job, prefix) (
              3 * count by (job, prefix) (group by (job, instance, prefix) (
                pbft_space_used_bytes > 0.8 * pbft_space_quota_bytes
              ))
                <= on (job) group_left() count by (job) (group by (job, instance) (up{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"}))
            )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The space {{ $labels.prefix }} uses more than 80 % of its quota.
          description: Its writes will soon be refused. Delete keys, or raise the quota. See docs/spaces.md.

  - name: pbft-performance
    rules:
      - alert: PBFTSlowDisk
        expr: |
          topk by (job, instance) (1, histogram_quantile(0.99, rate(pbft_wal_fsync_duration_seconds_bucket[5m])) > 0.1)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} is slow.
          description: Slow syncs delay every request. Check whether something else is using the disk.

      # Between distant sites, raise the threshold to four times the longest one-way delay.
      - alert: PBFTSlowCommits
        expr: topk by (job, instance) (1, histogram_quantile(0.9, rate(pbft_commit_duration_seconds_bucket[5m])) > 0.5)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Batches take a long time to commit at {{ $labels.instance }}.
          description: >-
            If all replicas report this, the cause is overload, slow disks or slow links. If only the primary does,
            run "pbft handover".

      - alert: PBFTPrimaryAccused
        expr: topk by (job, instance) (1, pbft_primary_accused == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} accuses the primary, but too few replicas agree."
          description: >-
            Check the link between the two and the load on both hosts, or run "pbft handover". A lying primary can
            also cause this, by sending one backup a proposal that it never completes. Keys that may only read then
            get no answers. If so, remove the primary with "pbft accuse".

      - alert: PBFTHistoryScarce
        expr: topk by (job, instance) (1, pbft_history_scarce_batches > 0)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} lacks a part of the history that has too few copies."
          description: Replace no disk. "pbft status" names the replicas that hold it; see docs/operations.md#disks.

      - alert: PBFTHistoryLost
        expr: topk by (job, instance) (1, pbft_history_lost_batches > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} lacks a part of the history that no other replica holds."
          description: Keep the backups that have it. "pbft status" names the batches; see docs/operations.md#disks.

      - alert: PBFTHistoryIncomplete
        expr: topk by (job, instance) (1, pbft_history_missing_batches > 0)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is still fetching a part of the history."
          description: Replace no other disk until "pbft status --wait" succeeds.

      - alert: PBFTWindowFull
        expr: topk by (job, instance) (1, rate(pbft_window_full_seconds_total[5m]) > 0.1)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Requests at {{ $labels.instance }} are waiting for checkpoints to become stable.
          description: Look for a slow replica, or raise window_checkpoints.

      - alert: PBFTOverloaded
        expr: |
          topk by (job, instance) (1, rate(pbft_client_groups_rejected_total{reason="overloaded"}[5m]) > 0)
            unless on (job, instance) pbft_ready == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps refusing requests because of overload."
          description: Reduce the load, or use docs/production.md#tuning to find out what limits the cluster.

  # These rules ignore the replicas' jobs, so that a replica cannot pose as a proxy.
  - name: pbft-proxy
    rules:
      # In a job with another name, a proxy is recognised for a day by the metrics that it has exported.
      - alert: PBFTProxyDown
        expr: |
          up{job=~"proxy-pbft.*|pbft-(etcd|proxy|app)"} == 0
            or (up{job!~"pbft.*"} == 0 and on (job, instance) count_over_time(pbft_proxy_ready[1d]))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The proxy {{ $labels.instance }} cannot be scraped.
          description: Callers that know no other proxy cannot use the cluster. Read its log, and start it.

      - alert: PBFTProxyNotReady
        expr: pbft_proxy_ready{job!~"pbft.*"} == 0 or pbft_proxy_ready{job=~"pbft-(etcd|proxy|app)"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The proxy {{ $labels.instance }} cannot use its cluster.
          description: GET /readyz on the proxy returns the reason.

      - alert: PBFTProxyConfigOutdated
        expr: |
          pbft_proxy_config_outdated{job!~"pbft.*"} == 1
            or pbft_proxy_config_outdated{job=~"pbft-(etcd|proxy|app)"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The proxy {{ $labels.instance }} has an outdated pbft.yaml, and may not survive a restart.
          description: >-
            Its log gives the reason. Give it a fresh copy from an operator whom you trust, but keep the founding file,
            which audits need. A proxy that is ready needs no restart.

      - alert: PBFTProxyRefusesConnections
        expr: |
          increase(pbft_proxy_connections_refused_total{job!~"pbft.*"}[5m]) > 0
            or increase(pbft_proxy_connections_refused_total{job=~"pbft-(etcd|proxy|app)"}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The proxy {{ $labels.instance }} keeps refusing connections ({{ $labels.reason }}).
          description: >-
            Look for "refused a connection" in its log, which names the caller. A certificate may have expired.

      - alert: PBFTProxyUsersFileFaulty
        expr: |
          pbft_proxy_users_unusable_lines{job!~"pbft.*"} > 0
            or pbft_proxy_users_file_unreadable{job!~"pbft.*"} == 1
            or pbft_proxy_users_unusable_lines{job=~"pbft-(etcd|proxy|app)"} > 0
            or pbft_proxy_users_file_unreadable{job=~"pbft-(etcd|proxy|app)"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The proxy {{ $labels.instance }} cannot use all of its file of users.
          description: >-
            Its log names the mistake. A user with an unusable line cannot log in, and nobody can be removed while the
            file is unreadable.

      - alert: PBFTProxyTLSFileFaulty
        expr: |
          pbft_proxy_tls_file_unusable{job!~"pbft.*"} == 1
            or pbft_proxy_tls_file_unusable{job=~"pbft-(etcd|proxy|app)"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The proxy {{ $labels.instance }} has a faulty --{{ $labels.flag }}.
          description: >-
            Its log names the mistake. If the file is unusable, its previous contents remain in use, and the proxy would
            not start again. If a revocation list is overdue, later revocations are missing, so check what fetches it.

      # A certificate that lasts only days is usually renewed when a third of its life is left.
      - alert: PBFTProxyCertificateExpiring
        expr: |
          (
            pbft_proxy_certificate_expiry_timestamp_seconds{job!~"pbft.*"}
              or pbft_proxy_certificate_expiry_timestamp_seconds{job=~"pbft-(etcd|proxy|app)"}
          ) - time() < clamp_max(
            (pbft_proxy_certificate_expiry_timestamp_seconds - pbft_proxy_certificate_start_timestamp_seconds) / 5,
            14 * 86400
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The certificate of the proxy {{ $labels.instance }} is about to expire, or has expired.
          description: Replace the files of --cert-file and --key-file. The proxy needs no restart.

      - alert: PBFTProxyAccessLogLosesLines
        expr: |
          increase(pbft_proxy_access_log_lost_lines_total{job!~"pbft.*"}[15m]) > 0
            or increase(pbft_proxy_access_log_lost_lines_total{job=~"pbft-(etcd|proxy|app)"}[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: The proxy {{ $labels.instance }} has served calls that are missing from its access log.
          description: Its log has the reason. The disk may be full, or logrotate may have given the file another owner.

      - alert: PBFTJobMisnamed
        expr: |
          3 * count by (job) (group by (job, instance) (
            pbft_proxy_ready{job=~"pbft.*", job!~"pbft-(etcd|proxy|app)"} or pbft_ready{job=~"pbft-(etcd|proxy|app)"}
          ))
            > count by (job) (group by (job, instance) (up))
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The name of the job {{ $labels.job }} makes the alerts confuse replicas and proxies.
          description: >-
            Its other alerts may be false or missing. If it scrapes proxies, rename it to proxy-pbft. If it scrapes
            replicas, rename it to pbft, or to another name that begins so, other than pbft-etcd, pbft-proxy and
            pbft-app.
