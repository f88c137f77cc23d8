# Run these tests with: promtool test rules alerts_test.yml
#
# In each test, instance a has the problem, and instance b comes close to it but must not raise the alert.
rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: PBFTDissent, although the liar accuses a correct replica
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x30'}
      - {series: 'pbft_peer_dissent_total{job="pbft", instance="a", peer="3", kind="votes"}', values: '1x30'}
      - {series: 'pbft_peer_dissent_total{job="pbft", instance="b", peer="3", kind="votes"}', values: '1x30'}
      - {series: 'pbft_peer_dissent_total{job="pbft", instance="d", peer="0", kind="votes"}', values: '1x30'}
      - {series: 'pbft_peer_dissent_total{job="pbft", instance="d", peer="0", kind="state"}', values: '1x30'}
      - {series: 'pbft_peer_dissent_total{job="proxy", instance="p", peer="3", kind="results"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (peer) (ALERTS{alertname="PBFTDissent", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{peer="3"}', value: 3}]

  - name: PBFTClusterUnavailable, although one replica lies
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="c"}', values: '0x30'}
      - {series: 'up{job="pbft", instance="d"}', values: '0x30'}
      - {series: 'pbft_ready{job="pbft", instance="a"}', values: '0x30'}
      - {series: 'pbft_ready{job="pbft", instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="PBFTClusterUnavailable", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertname="PBFTClusterUnavailable", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{job="pbft"}', value: 1}]

  - name: PBFTNoFaultTolerance, although one replica lies
    interval: 1m
    input_series:
      - {series: 'pbft_connected_voters{job="pbft", instance="a"}', values: '3x30'}
      - {series: 'pbft_connected_voters{job="pbft", instance="b"}', values: '3x30'}
      - {series: 'pbft_connected_voters{job="pbft", instance="c"}', values: '3x30'}
      - {series: 'pbft_quorum{job="pbft", instance="a"}', values: '3x30'}
      - {series: 'pbft_quorum{job="pbft", instance="b"}', values: '3x30'}
      - {series: 'pbft_quorum{job="pbft", instance="c"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="PBFTNoFaultTolerance", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertname="PBFTNoFaultTolerance", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{job="pbft"}', value: 1}]

  - name: PBFTNoFaultTolerance does not take a learner for a voter
    interval: 1m
    input_series:
      - {series: 'pbft_quorum{job="pbft-one-learner", instance="a"}', values: '3x30'}
      - {series: 'pbft_connected_voters{job="pbft-one-learner", instance="a"}', values: '3x30'}
      - {series: 'pbft_peer_connected{job="pbft-one-learner", instance="a", peer="1"}', values: '1x30'}
      - {series: 'pbft_peer_connected{job="pbft-one-learner", instance="a", peer="2"}', values: '1x30'}
      - {series: 'pbft_peer_connected{job="pbft-one-learner", instance="a", peer="3"}', values: '1x30'}
      - {series: 'pbft_quorum{job="pbft-stopped", instance="a"}', values: '3x30'}
      - {series: 'pbft_connected_voters{job="pbft-stopped", instance="a"}', values: '2x30'}
      - {series: 'pbft_peer_connected{job="pbft-stopped", instance="a", peer="1"}', values: '1x30'}
      - {series: 'pbft_peer_connected{job="pbft-stopped", instance="a", peer="2"}', values: '1x30'}
      - {series: 'pbft_peer_connected{job="pbft-stopped", instance="a", peer="3"}', values: '0x30'}
      - {series: 'pbft_quorum{job="pbft-healthy", instance="a"}', values: '3x30'}
      - {series: 'pbft_connected_voters{job="pbft-healthy", instance="a"}', values: '4x30'}
      - {series: 'pbft_peer_connected{job="pbft-healthy", instance="a", peer="1"}', values: '1x30'}
      - {series: 'pbft_peer_connected{job="pbft-healthy", instance="a", peer="2"}', values: '1x30'}
      - {series: 'pbft_peer_connected{job="pbft-healthy", instance="a", peer="3"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="PBFTNoFaultTolerance"})
        eval_time: 7m
        exp_samples: [{labels: '{job="pbft-one-learner"}', value: 1}]

  - name: PBFTStateMismatch
    interval: 1m
    input_series:
      - {series: 'pbft_state_mismatches_total{job="pbft", instance="a"}', values: '0 0 1x28'}
      - {series: 'pbft_state_mismatches_total{job="pbft", instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTStateMismatch", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTStateMismatch", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTCheckpointDisagreement
    interval: 1m
    input_series:
      - {series: 'pbft_checkpoint_disagreements_total{job="pbft", instance="a"}', values: '0 0 1x28'}
      - {series: 'pbft_checkpoint_disagreements_total{job="pbft", instance="b"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTCheckpointDisagreement", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTCheckpointDisagreement", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTEquivocation
    interval: 1m
    input_series:
      - {series: 'pbft_peer_equivocations_total{job="pbft", instance="a", peer="2"}', values: '0 0 1x28'}
      - {series: 'pbft_peer_equivocations_total{job="pbft", instance="b", peer="2"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTEquivocation", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTEquivocation", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTRepeatedViewChanges
    interval: 1m
    input_series:
      - {series: 'pbft_view_changes_total{job="pbft", instance="a", cause="no_progress"}', values: '0+2x30'}
      - {series: 'pbft_view_changes_total{job="pbft", instance="b", cause="draining"}', values: '0+2x30'}
      - {series: 'pbft_view_changes_total{job="pbft", instance="b", cause="starved"}', values: '0 0 1x28'}
      - {series: 'pbft_view_changes_total{job="pbft", instance="c", cause="gone"}', values: '0+2x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTRepeatedViewChanges", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTRepeatedViewChanges", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{instance="a"}', value: 1}, {labels: '{instance="c"}', value: 1}]

  - name: PBFTSlowPrimaryReplaced
    interval: 1m
    input_series:
      - {series: 'pbft_view_changes_total{job="pbft", instance="a", cause="too_slow"}', values: '0 0 1x28'}
      - {series: 'pbft_view_changes_total{job="pbft", instance="b", cause="too_slow"}', values: '0x9 1x20'}
      - {series: 'up{job="pbft", instance="a"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="PBFTSlowPrimaryReplaced", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertname="PBFTSlowPrimaryReplaced", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{job="pbft"}', value: 1}]

  - name: PBFTReplicaDown
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '0x30'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x30'}
      - {series: 'up{job="node", instance="c"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaDown", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaDown", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTReplicaHalted
    interval: 1m
    input_series:
      - {series: 'pbft_status{job="pbft", instance="a", status="halted"}', values: '0 0 1x28'}
      - {series: 'pbft_status{job="pbft", instance="b", status="halted"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaHalted", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaHalted", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTReplicaNotReady
    interval: 1m
    input_series:
      - {series: 'pbft_ready{job="pbft", instance="a"}', values: '0x30'}
      - {series: 'pbft_ready{job="pbft", instance="b"}', values: '1 0 0 1x27'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaNotReady", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaNotReady", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTReplicaNotVoting
    interval: 1m
    input_series:
      - {series: 'pbft_status{job="pbft", instance="a", status="learner"}', values: '1x30'}
      - {series: 'pbft_status{job="pbft", instance="b", status="learner"}', values: '1 0x29'}
      - {series: 'pbft_status{job="pbft", instance="b", status="normal"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaNotVoting", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaNotVoting", alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTViewChangeStuck
    interval: 1m
    input_series:
      - {series: 'pbft_status{job="pbft", instance="a", status="changing"}', values: '1x30'}
      - {series: 'pbft_status{job="pbft", instance="b", status="changing"}', values: '1 0x29'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTViewChangeStuck", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTViewChangeStuck", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTPeerUnreachable
    interval: 1m
    input_series:
      - {series: 'pbft_peer_connected{job="pbft", instance="a", peer="2"}', values: '0x30'}
      - {series: 'pbft_peer_connected{job="pbft", instance="b", peer="2"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTPeerUnreachable", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTPeerUnreachable", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTReplicaLagging
    interval: 1m
    input_series:
      - {series: 'pbft_lag_batches{job="pbft", instance="a"}', values: '600x30'}
      - {series: 'pbft_lag_batches{job="pbft", instance="b"}', values: '512x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaLagging", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTReplicaLagging", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTDiskFillingUp
    interval: 1m
    input_series:
      - {series: 'pbft_disk_free_bytes{job="pbft", instance="a"}', values: '150x30'}
      - {series: 'pbft_disk_free_bytes{job="pbft", instance="b"}', values: '0x30'}
      - {series: 'pbft_disk_least_bytes{job="pbft", instance="a"}', values: '100x30'}
      - {series: 'pbft_disk_least_bytes{job="pbft", instance="b"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTDiskFillingUp", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTDiskFillingUp", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTClockSkew
    interval: 1m
    input_series:
      - {series: 'pbft_clock_skews_total{job="pbft", instance="a"}', values: '0+5x30'}
      - {series: 'pbft_clock_skews_total{job="pbft", instance="b"}', values: '0 0 1x28'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTClockSkew", alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTClockSkew", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTQuotaNearlyFull
    interval: 1m
    input_series:
      - {series: 'pbft_space_used_bytes{job="pbft", instance="a", prefix="north/"}', values: '81x10'}
      - {series: 'pbft_space_quota_bytes{job="pbft", instance="a", prefix="north/"}', values: '100x10'}
      - {series: 'pbft_space_used_bytes{job="pbft", instance="a", prefix="south/"}', values: '790x10'}
      - {series: 'pbft_space_quota_bytes{job="pbft", instance="a", prefix="south/"}', values: '1000x10'}
    promql_expr_test:
      - expr: count by (prefix) (ALERTS{alertname="PBFTQuotaNearlyFull", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (prefix) (ALERTS{alertname="PBFTQuotaNearlyFull", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{prefix="north/"}', value: 1}]

  - name: PBFTProposalOpen
    interval: 1m
    input_series:
      - {series: 'pbft_open_proposals{job="pbft", instance="a"}', values: '0 1 1 0 0'}
      - {series: 'pbft_open_proposals{job="pbft", instance="b"}', values: '0 1 1 0 0'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="PBFTProposalOpen", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{job="pbft"}', value: 1}]
      - expr: count by (job) (ALERTS{alertname="PBFTProposalOpen", alertstate="firing"})
        eval_time: 4m
        exp_samples: []

  - name: PBFTAgreedTimeAhead
    interval: 1m
    input_series:
      - {series: 'pbft_agreed_time_ahead_seconds{job="pbft", instance="a"}', values: '28800-6x10'}
      - {series: 'pbft_agreed_time_ahead_seconds{job="pbft", instance="b"}', values: '0 0 0 15 0x7'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTAgreedTimeAhead", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTAgreedTimeAhead", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTSlowPrimary, although the primary reports nothing, until it is replaced
    interval: 15s
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x40'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x40'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x40'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="a", cause="slow_primary"}', values: '0x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="b", cause="slow_primary"}', values: '4x14 0x25'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="c", cause="slow_primary"}', values: '4x14 0x25'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"PBFTSlowPrimary|PBFTLongWaits", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertname=~"PBFTSlowPrimary|PBFTLongWaits", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="PBFTSlowPrimary"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertname=~"PBFTSlowPrimary|PBFTLongWaits", alertstate="firing"})
        eval_time: 4m
        exp_samples: []

  - name: PBFTSlowPrimary at a Prometheus that scrapes only one backup
    interval: 15s
    input_series:
      - {series: 'up{job="pbft", instance="b"}', values: '1x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="b", cause="slow_primary"}', values: '4x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"PBFTSlowPrimary|PBFTLongWaits", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="PBFTSlowPrimary"}', value: 1}]

  - name: PBFTLongWaits, although one replica blames the primary
    interval: 15s
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x40'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x40'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x40'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="a", cause="unknown"}', values: '2x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="b", cause="overloaded"}', values: '2x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="d", cause="slow_primary"}', values: '9x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"PBFTSlowPrimary|PBFTLongWaits", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="PBFTLongWaits"}', value: 1}]

  - name: PBFTLongWaits while the only replica keeps changing its mind about the cause
    interval: 15s
    input_series:
      - {series: 'up{job="pbft", instance="b"}', values: '1x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="b", cause="slow_primary"}', values: '4x3 0x3 4x3 0x3 4x3 0x3 4x3 0x3 4x3 0x3'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="b", cause="unknown"}', values: '0x3 4x3 0x3 4x3 0x3 4x3 0x3 4x3 0x3 4x3'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"PBFTSlowPrimary|PBFTLongWaits", alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{alertname="PBFTLongWaits"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertname=~"PBFTSlowPrimary|PBFTLongWaits", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="PBFTLongWaits"}', value: 1}]

  - name: Neither one replica nor one client can raise an alert about long waits
    interval: 15s
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x40'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x40'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x40'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="d", cause="slow_primary"}', values: '9x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="d", cause="overloaded"}', values: '9x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="d", cause="unknown"}', values: '9x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="a", cause="one_client"}', values: '9x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="b", cause="one_client"}', values: '9x40'}
      - {series: 'pbft_long_wait_seconds{job="pbft", instance="c", cause="one_client"}', values: '9x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"PBFTSlowPrimary|PBFTLongWaits", alertstate="firing"})
        eval_time: 3m
        exp_samples: []

  - name: PBFTTimersFailing
    interval: 1m
    input_series:
      - {series: 'pbft_timers_recent_faults{job="pbft", instance="a"}', values: '1x10'}
      - {series: 'pbft_timers_recent_faults{job="pbft", instance="b"}', values: '0x5 1 0x3'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTTimersFailing", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTTimersAlwaysDue
    interval: 1m
    input_series:
      - {series: 'pbft_timers_due_seconds{job="pbft", instance="a"}', values: '1x10'}
      - {series: 'pbft_timers_due_seconds{job="pbft", instance="b"}', values: '0x5 1 0x3'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTTimersAlwaysDue", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTWritesRefused
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x10'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x10'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x10'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x10'}
      - {series: 'pbft_writes_refused{job="pbft", instance="a"}', values: '1x10'}
      - {series: 'pbft_writes_refused{job="pbft", instance="b"}', values: '0x5 1x4'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="PBFTWritesRefused", alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertname="PBFTWritesRefused", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{job="pbft"}', value: 1}]

  - name: PBFTTimersSuspended
    interval: 1m
    input_series:
      - {series: 'pbft_timers_suspended{job="pbft", instance="a"}', values: '1x10'}
      - {series: 'pbft_timers_suspended{job="pbft", instance="b"}', values: '0x5 1 0x3'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTTimersSuspended", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTSlowDisk
    interval: 1m
    input_series:
      - {series: 'pbft_wal_fsync_duration_seconds_bucket{job="pbft", instance="a", le="0.01"}', values: '0x30'}
      - {series: 'pbft_wal_fsync_duration_seconds_bucket{job="pbft", instance="a", le="1"}', values: '0+100x30'}
      - {series: 'pbft_wal_fsync_duration_seconds_bucket{job="pbft", instance="a", le="+Inf"}', values: '0+100x30'}
      - {series: 'pbft_wal_fsync_duration_seconds_bucket{job="pbft", instance="b", le="0.01"}', values: '0+100x30'}
      - {series: 'pbft_wal_fsync_duration_seconds_bucket{job="pbft", instance="b", le="1"}', values: '0+100x30'}
      - {series: 'pbft_wal_fsync_duration_seconds_bucket{job="pbft", instance="b", le="+Inf"}', values: '0+100x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTSlowDisk", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTSlowDisk", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTSlowCommits
    interval: 1m
    input_series:
      - {series: 'pbft_commit_duration_seconds_bucket{job="pbft", instance="a", le="0.1"}', values: '0x30'}
      - {series: 'pbft_commit_duration_seconds_bucket{job="pbft", instance="a", le="2"}', values: '0+100x30'}
      - {series: 'pbft_commit_duration_seconds_bucket{job="pbft", instance="a", le="+Inf"}', values: '0+100x30'}
      - {series: 'pbft_commit_duration_seconds_bucket{job="pbft", instance="b", le="0.1"}', values: '0+100x30'}
      - {series: 'pbft_commit_duration_seconds_bucket{job="pbft", instance="b", le="2"}', values: '0+100x30'}
      - {series: 'pbft_commit_duration_seconds_bucket{job="pbft", instance="b", le="+Inf"}', values: '0+100x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTSlowCommits", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTSlowCommits", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTPrimaryAccused
    interval: 1m
    input_series:
      - {series: 'pbft_primary_accused{job="pbft", instance="a"}', values: '1x30'}
      - {series: 'pbft_primary_accused{job="pbft", instance="b"}', values: '1 1 0x28'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTPrimaryAccused", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTPrimaryAccused", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTWindowFull
    interval: 1m
    input_series:
      - {series: 'pbft_window_full_seconds_total{job="pbft", instance="a"}', values: '0+30x30'}
      - {series: 'pbft_window_full_seconds_total{job="pbft", instance="b"}', values: '0+1x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTWindowFull", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTWindowFull", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTOverloaded
    interval: 1m
    input_series:
      - {series: 'pbft_client_groups_rejected_total{job="pbft", instance="a", reason="overloaded"}', values: '0+9x30'}
      - {series: 'pbft_client_groups_rejected_total{job="pbft", instance="b", reason="overloaded"}', values: '0 0 1x28'}
      - {series: 'pbft_client_groups_rejected_total{job="pbft", instance="stalled", reason="overloaded"}', values: '0+9x30'}
      - {series: 'pbft_ready{job="pbft", instance="stalled"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTOverloaded", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PBFTOverloaded", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

  - name: PBFTClusterUnavailable, when all replicas are down
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '0x30'}
      - {series: 'up{job="pbft", instance="b"}', values: '0x30'}
      - {series: 'up{job="pbft", instance="c"}', values: '0x30'}
      - {series: 'up{job="pbft", instance="d"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="PBFTClusterUnavailable", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{job="pbft"}', value: 1}]

  - name: Gaps in the history raise an alert unless they are filled soon
    interval: 1m
    input_series:
      - {series: 'pbft_history_missing_batches{job="pbft", instance="a"}', values: '90x30'}
      - {series: 'pbft_history_missing_batches{job="pbft", instance="b"}', values: '0x10 90x20'}
      - {series: 'pbft_history_scarce_batches{job="pbft", instance="a"}', values: '0x30'}
      - {series: 'pbft_history_scarce_batches{job="pbft", instance="b"}', values: '0x10 5x20'}
      - {series: 'pbft_history_lost_batches{job="pbft", instance="b"}', values: '0x10 7x20'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", alertname=~"PBFTHistory.*"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PBFTHistoryIncomplete", instance="a"}', value: 1}
          - {labels: '{alertname="PBFTHistoryLost", instance="b"}', value: 1}
          - {labels: '{alertname="PBFTHistoryScarce", instance="b"}', value: 1}

  - name: Limits raise alerts from 80 %, and so do versions that stay mixed
    interval: 1m
    input_series:
      - {series: 'pbft_application_bytes{job="pbft", instance="a"}', values: '79x70'}
      - {series: 'pbft_application_limit_bytes{job="pbft", instance="a"}', values: '100x70'}
      - {series: 'pbft_clients_reserved{job="pbft", instance="a"}', values: '79x70'}
      - {series: 'pbft_clients_limit{job="pbft", instance="a"}', values: '100x70'}
      - {series: 'pbft_id_quotas_nearly_full{job="pbft", instance="a"}', values: '0x70'}
      - {series: 'pbft_idempotency_share_bytes{job="pbft", instance="a"}', values: '79x70'}
      - {series: 'pbft_idempotency_share_limit_bytes{job="pbft", instance="a"}', values: '100x70'}
      - {series: 'pbft_idempotency_share_bytes{job="pbft", instance="b"}', values: '80x70'}
      - {series: 'pbft_idempotency_share_limit_bytes{job="pbft", instance="b"}', values: '100x70'}
      - {series: 'pbft_application_bytes{job="pbft", instance="b"}', values: '80x70'}
      - {series: 'pbft_application_limit_bytes{job="pbft", instance="b"}', values: '100x70'}
      - {series: 'pbft_clients_reserved{job="pbft", instance="b"}', values: '80x70'}
      - {series: 'pbft_clients_limit{job="pbft", instance="b"}', values: '100x70'}
      - {series: 'pbft_id_quotas_nearly_full{job="pbft", instance="b"}', values: '1x70'}
      - {series: 'pbft_build_info{job="pbft", instance="a", version="pbftd v1 go1.26.0"}', values: '1x70'}
      - {series: 'pbft_build_info{job="pbft", instance="b", version="pbftd v1 go1.26.1"}', values: '1x70'}
      - {series: 'pbft_build_info{job="pbft2", instance="c", version="pbftd v1 go1.26.0"}', values: '1x70'}
      - {series: 'pbft_build_info{job="pbft2", instance="d", version="pbftd v2 go1.26.0"}', values: '1x70'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="PBFTStateFillingUp", instance="b"}', value: 1}
          - {labels: '{alertname="PBFTClientTableFillingUp", instance="b"}', value: 1}
          - {labels: '{alertname="PBFTClientIDsRunningOut", instance="b"}', value: 1}
          - {labels: '{alertname="PBFTIdempotencyKeysFillingUp", instance="b"}', value: 1}
      - expr: count by (instance) (ALERTS{alertstate="firing", alertname="PBFTMixedVersions"})
        eval_time: 65m
        exp_samples: [{labels: '{instance="c"}', value: 1}, {labels: '{instance="d"}', value: 1}]

  - name: PBFTIdempotencyKeysRunningOut gives the time and the command of the honest replicas
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x10'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x10'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x10'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x10'}
      - series: 'pbft_idempotency_seconds_left{job="pbft", instance="a", name="shop", command="pbft retention shop 1h"}'
        values: '_x3 8400x6'
      - series: 'pbft_idempotency_seconds_left{job="pbft", instance="b", name="shop", command="pbft retention shop 1h"}'
        values: '_x3 8400x6'
      - {series: 'pbft_idempotency_seconds_left{job="pbft", instance="c"}', values: 'Inf Inf Inf Inf Inf Inf Inf Inf'}
      - series: 'pbft_idempotency_seconds_left{job="pbft", instance="d", name="shop", command="pbft retention shop 1s"}'
        values: '1x10'
      - series: 'pbft_idempotency_seconds_left{job="pbft", instance="d", name="shop", command="pbft retention shop 2s"}'
        values: '1x10'
      - {series: 'pbft_idempotency_seconds_left{job="pbft", instance="d", name="quiet"}', values: '0x10'}
      - {series: 'up{job="pbft2", instance="e"}', values: '1x10'}
      - {series: 'pbft_idempotency_seconds_left{job="pbft2", instance="e"}', values: '_x3 0x6'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="PBFTIdempotencyKeysRunningOut"}', eval_time: 2m, exp_samples: []}
    alert_rule_test:
      - alertname: PBFTIdempotencyKeysRunningOut
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: pbft, name: shop, severity: warning}
            exp_annotations:
              summary: New idempotency keys of shop will be refused in 2h 20m 0s.
              description: >-
                Run "pbft retention shop 1h" with the client's or its administrator's key, or raise idempotency_memory.
                See docs/api.md#retries.
          - exp_labels: {job: pbft2, severity: warning}
            exp_annotations:
              summary: New idempotency keys are being refused.
              description: Do what "pbft status" advises, or raise idempotency_memory. See docs/api.md#retries.

  - name: A cluster with one replica down is still available
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x30'}
      - {series: 'up{job="pbft", instance="d"}', values: '0x30'}
      - {series: 'pbft_ready{job="pbft", instance="a"}', values: '1x30'}
      - {series: 'pbft_ready{job="pbft", instance="b"}', values: '1x30'}
      - {series: 'pbft_ready{job="pbft", instance="c"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="PBFTReplicaDown"}', value: 1}]

  - name: A healthy replica that is scraped alone raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x30'}
      - {series: 'pbft_ready{job="pbft", instance="a"}', values: '1x30'}
      - {series: 'pbft_quorum{job="pbft", instance="a"}', values: '3x30'}
      - {series: 'pbft_connected_voters{job="pbft", instance="a"}', values: '4x30'}
      - {series: 'pbft_peer_connected{job="pbft", instance="a", peer="1"}', values: '1x30'}
      - {series: 'pbft_peer_connected{job="pbft", instance="a", peer="2"}', values: '1x30'}
      - {series: 'pbft_peer_connected{job="pbft", instance="a", peer="3"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: One replica raises alerts only about itself
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x20'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x20'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x20'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x20'}
      - {series: 'pbft_ready{job="pbft", instance="a"}', values: '1x20'}
      - {series: 'pbft_build_info{job="pbft", instance="a", version="v1 go1.26"}', values: '1x20'}
      - {series: 'pbft_ready{job="pbft", instance="b"}', values: '1x20'}
      - {series: 'pbft_build_info{job="pbft", instance="b", version="v1 go1.26"}', values: '1x20'}
      - {series: 'pbft_ready{job="pbft", instance="c"}', values: '1x20'}
      - {series: 'pbft_build_info{job="pbft", instance="c", version="v1 go1.26"}', values: '1x20'}
      - {series: 'up{job="pbft", instance="d", copy="0"}', values: '1x20'}
      - {series: 'up{job="pbft", instance="d", copy="1"}', values: '1x20'}
      - {series: 'up{job="pbft", instance="d", copy="2"}', values: '1x20'}
      - {series: 'pbft_ready{job="pbft", instance="d"}', values: '0x20'}
      - {series: 'pbft_peer_connected{job="pbft", instance="d", peer="8"}', values: '1x20'}
      - {series: 'pbft_connected_voters{job="pbft", instance="d"}', values: '2x20'}
      - {series: 'pbft_quorum{job="pbft", instance="d"}', values: '2x20'}
      - {series: 'pbft_checkpoint_disagreements_total{job="pbft", instance="d"}', values: '0+1x20'}
      - {series: 'pbft_peer_dissent_total{job="pbft", instance="d", peer="3"}', values: '1x20'}
      - {series: 'pbft_peer_equivocations_total{job="pbft", instance="d", peer="3"}', values: '0+1x20'}
      - {series: 'pbft_view_changes_total{job="pbft", instance="d", cause="too_slow"}', values: '0+1x20'}
      - {series: 'pbft_open_proposals{job="pbft", instance="d"}', values: '1x20'}
      - {series: 'pbft_space_used_bytes{job="pbft", instance="d", prefix="p"}', values: '9x20'}
      - {series: 'pbft_space_quota_bytes{job="pbft", instance="d", prefix="p"}', values: '9x20'}
      - {series: 'pbft_application_bytes{job="pbft", instance="d"}', values: '9x20'}
      - {series: 'pbft_application_limit_bytes{job="pbft", instance="d"}', values: '9x20'}
      - {series: 'pbft_clients_reserved{job="pbft", instance="d"}', values: '9x20'}
      - {series: 'pbft_clients_limit{job="pbft", instance="d"}', values: '9x20'}
      - {series: 'pbft_id_quotas_nearly_full{job="pbft", instance="d"}', values: '1x20'}
      - {series: 'pbft_idempotency_share_bytes{job="pbft", instance="d"}', values: '9x20'}
      - {series: 'pbft_idempotency_share_limit_bytes{job="pbft", instance="d"}', values: '9x20'}
      - {series: 'pbft_open_proposals{job="pbft", instance="d", copy="1"}', values: '1x20'}
      - {series: 'pbft_proxy_ready{job="pbft", instance="d"}', values: '0x20'}
      - {series: 'pbft_build_info{job="pbft", instance="d", version="v2 go1.0"}', values: '1x20'}
      - {series: 'pbft_build_info{job="pbft", instance="d", version="v2 go1.1"}', values: '1x20'}
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS)
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PBFTReplicaNotReady", instance="d"}', value: 1}
          - {labels: '{alertname="PBFTMixedVersions", instance="d"}', value: 1}

  - name: One replica silences no alert, even while another is down
    interval: 1m
    input_series:
      - {series: 'up{job="pbft", instance="a"}', values: '1x20'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x20'}
      - {series: 'up{job="pbft", instance="c"}', values: '0x20'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x20'}
      - {series: 'pbft_ready{job="pbft", instance="a"}', values: '0x20'}
      - {series: 'pbft_connected_voters{job="pbft", instance="a"}', values: '2x20'}
      - {series: 'pbft_quorum{job="pbft", instance="a"}', values: '2x20'}
      - {series: 'pbft_checkpoint_disagreements_total{job="pbft", instance="a"}', values: '0+1x20'}
      - {series: 'pbft_peer_dissent_total{job="pbft", instance="a", peer="3"}', values: '1x20'}
      - {series: 'pbft_peer_equivocations_total{job="pbft", instance="a", peer="3"}', values: '0+1x20'}
      - {series: 'pbft_view_changes_total{job="pbft", instance="a", cause="too_slow"}', values: '0+1x20'}
      - {series: 'pbft_open_proposals{job="pbft", instance="a"}', values: '1x20'}
      - {series: 'pbft_space_used_bytes{job="pbft", instance="a", prefix="p"}', values: '9x20'}
      - {series: 'pbft_space_quota_bytes{job="pbft", instance="a", prefix="p"}', values: '9x20'}
      - {series: 'pbft_application_bytes{job="pbft", instance="a"}', values: '9x20'}
      - {series: 'pbft_application_limit_bytes{job="pbft", instance="a"}', values: '9x20'}
      - {series: 'pbft_clients_reserved{job="pbft", instance="a"}', values: '9x20'}
      - {series: 'pbft_clients_limit{job="pbft", instance="a"}', values: '9x20'}
      - {series: 'pbft_id_quotas_nearly_full{job="pbft", instance="a"}', values: '1x20'}
      - {series: 'pbft_idempotency_share_bytes{job="pbft", instance="a"}', values: '9x20'}
      - {series: 'pbft_idempotency_share_limit_bytes{job="pbft", instance="a"}', values: '9x20'}
      - {series: 'pbft_ready{job="pbft", instance="b"}', values: '0x20'}
      - {series: 'pbft_connected_voters{job="pbft", instance="b"}', values: '2x20'}
      - {series: 'pbft_quorum{job="pbft", instance="b"}', values: '2x20'}
      - {series: 'pbft_checkpoint_disagreements_total{job="pbft", instance="b"}', values: '0+1x20'}
      - {series: 'pbft_peer_dissent_total{job="pbft", instance="b", peer="3"}', values: '1x20'}
      - {series: 'pbft_peer_equivocations_total{job="pbft", instance="b", peer="3"}', values: '0+1x20'}
      - {series: 'pbft_view_changes_total{job="pbft", instance="b", cause="too_slow"}', values: '0+1x20'}
      - {series: 'pbft_open_proposals{job="pbft", instance="b"}', values: '1x20'}
      - {series: 'pbft_space_used_bytes{job="pbft", instance="b", prefix="p"}', values: '9x20'}
      - {series: 'pbft_space_quota_bytes{job="pbft", instance="b", prefix="p"}', values: '9x20'}
      - {series: 'pbft_application_bytes{job="pbft", instance="b"}', values: '9x20'}
      - {series: 'pbft_application_limit_bytes{job="pbft", instance="b"}', values: '9x20'}
      - {series: 'pbft_clients_reserved{job="pbft", instance="b"}', values: '9x20'}
      - {series: 'pbft_clients_limit{job="pbft", instance="b"}', values: '9x20'}
      - {series: 'pbft_id_quotas_nearly_full{job="pbft", instance="b"}', values: '1x20'}
      - {series: 'pbft_idempotency_share_bytes{job="pbft", instance="b"}', values: '9x20'}
      - {series: 'pbft_idempotency_share_limit_bytes{job="pbft", instance="b"}', values: '9x20'}
      - {series: 'up{job="pbft", instance="d", severity="0"}', values: '0x20'}
      - {series: 'pbft_ready{job="pbft", instance="d", severity="0"}', values: '0x20'}
      - {series: 'pbft_checkpoint_disagreements_total{job="pbft", instance="d", severity="0"}', values: '0+1x20'}
      - {series: 'up{job="pbft", instance="d", severity="1"}', values: '0x20'}
      - {series: 'pbft_ready{job="pbft", instance="d", severity="1"}', values: '0x20'}
      - {series: 'pbft_checkpoint_disagreements_total{job="pbft", instance="d", severity="1"}', values: '0+1x20'}
      - {series: 'up{job="pbft", instance="d", severity="2"}', values: '0x20'}
      - {series: 'pbft_ready{job="pbft", instance="d", severity="2"}', values: '0x20'}
      - {series: 'pbft_checkpoint_disagreements_total{job="pbft", instance="d", severity="2"}', values: '0+1x20'}
      - {series: 'pbft_ready{job="pbft", instance="d"}', values: '1x20'}
      - {series: 'pbft_connected_voters{job="pbft", instance="d"}', values: 'Inf Inf Inf Inf Inf Inf'}
      - {series: 'pbft_quorum{job="pbft", instance="d"}', values: '3x20'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing", instance!="d"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="PBFTClusterUnavailable"}', value: 1}
          - {labels: '{alertname="PBFTNoFaultTolerance"}', value: 1}
          - {labels: '{alertname="PBFTCheckpointDisagreement"}', value: 1}
          - {labels: '{alertname="PBFTDissent"}', value: 1}
          - {labels: '{alertname="PBFTEquivocation"}', value: 1}
          - {labels: '{alertname="PBFTSlowPrimaryReplaced"}', value: 1}
          - {labels: '{alertname="PBFTProposalOpen"}', value: 1}
          - {labels: '{alertname="PBFTStateFillingUp"}', value: 1}
          - {labels: '{alertname="PBFTClientTableFillingUp"}', value: 1}
          - {labels: '{alertname="PBFTClientIDsRunningOut"}', value: 1}
          - {labels: '{alertname="PBFTIdempotencyKeysFillingUp"}', value: 1}
          - {labels: '{alertname="PBFTQuotaNearlyFull"}', value: 1}
          - {labels: '{alertname="PBFTReplicaDown"}', value: 1}
          - {labels: '{alertname="PBFTReplicaNotReady"}', value: 1}

  - name: PBFTProxyDown
    interval: 1m
    input_series:
      - {series: 'up{job="proxy-pbft", instance="a"}', values: '0x20'}
      - {series: 'up{job="proxy-pbft", instance="b"}', values: '1 0 1x18'}
      - {series: 'up{job="etcd", instance="c"}', values: '1 0x19'}
      - {series: 'pbft_proxy_ready{job="etcd", instance="c"}', values: '1 stale'}
      - {series: 'up{job="node", instance="d"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTProxyDown", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}
          - {labels: '{instance="c"}', value: 1}

  - name: PBFTProxyNotReady
    interval: 1m
    input_series:
      - {series: 'pbft_proxy_ready{job="proxy-pbft", instance="a"}', values: '0x5'}
      - {series: 'pbft_proxy_ready{job="proxy-pbft", instance="b"}', values: '1 1 0 1'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTProxyNotReady", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}

  - name: PBFTProxyConfigOutdated
    interval: 1m
    input_series:
      - {series: 'pbft_proxy_config_outdated{job="proxy-pbft", instance="a"}', values: '1x5'}
      - {series: 'pbft_proxy_config_outdated{job="proxy-pbft", instance="b"}', values: '0 0 1 0'}
      - {series: 'pbft_proxy_config_outdated{job="pbft", instance="a replica that poses as a proxy"}', values: '1x5'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTProxyConfigOutdated", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}

  - name: PBFTProxyRefusesConnections
    interval: 1m
    input_series:
      - {series: 'pbft_proxy_connections_refused_total{job="proxy-pbft", instance="a"}', values: '0+1x20'}
      - {series: 'pbft_proxy_connections_refused_total{job="proxy-pbft", instance="b"}', values: '0 9x19'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTProxyRefusesConnections", alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}

  - name: PBFTProxyUsersFileFaulty
    interval: 1m
    input_series:
      - {series: 'pbft_proxy_users_unusable_lines{job="proxy-pbft", instance="a"}', values: '2x5'}
      - {series: 'pbft_proxy_users_file_unreadable{job="proxy-pbft", instance="b"}', values: '1x5'}
      - {series: 'pbft_proxy_users_unusable_lines{job="proxy-pbft", instance="c"}', values: '0 0 1 0'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTProxyUsersFileFaulty", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}
          - {labels: '{instance="b"}', value: 1}

  - name: faults of a proxy's TLS files and access log
    interval: 1m
    input_series:
      - {series: 'pbft_proxy_tls_file_unusable{job="proxy-pbft", instance="a", flag="cert-file"}', values: '1x5'}
      - {series: 'pbft_proxy_tls_file_unusable{job="proxy-pbft", instance="b", flag="cert-file"}', values: '0 0 1 0'}
      - {series: 'pbft_proxy_tls_file_unusable{job="pbft", instance="replica", flag="cert-file"}', values: '1x5'}
      - {series: 'pbft_proxy_access_log_lost_lines_total{job="proxy-pbft", instance="a"}', values: '7x5'}
      - {series: 'pbft_proxy_access_log_lost_lines_total{job="proxy-pbft", instance="b"}', values: '0 0 1 1'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname=~"PBFTProxy(TLS|AccessLog).*", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="PBFTProxyTLSFileFaulty", instance="a"}', value: 1}
          - {labels: '{alertname="PBFTProxyAccessLogLosesLines", instance="b"}', value: 1}

  # a and b have 13 and 15 days left of a year, and c and d have 4 and 8 hours left of a day.
  - name: proxies' certificates near their expiry
    interval: 1m
    input_series:
      - {series: 'pbft_proxy_certificate_start_timestamp_seconds{job="proxy-pbft", instance="a"}', values: '-30412800x5'}
      - {series: 'pbft_proxy_certificate_expiry_timestamp_seconds{job="proxy-pbft", instance="a"}', values: '1123200x5'}
      - {series: 'pbft_proxy_certificate_start_timestamp_seconds{job="proxy-pbft", instance="b"}', values: '-30240000x5'}
      - {series: 'pbft_proxy_certificate_expiry_timestamp_seconds{job="proxy-pbft", instance="b"}', values: '1296000x5'}
      - {series: 'pbft_proxy_certificate_start_timestamp_seconds{job="proxy-pbft", instance="c"}', values: '-72000x5'}
      - {series: 'pbft_proxy_certificate_expiry_timestamp_seconds{job="proxy-pbft", instance="c"}', values: '14400x5'}
      - {series: 'pbft_proxy_certificate_start_timestamp_seconds{job="proxy-pbft", instance="d"}', values: '-57600x5'}
      - {series: 'pbft_proxy_certificate_expiry_timestamp_seconds{job="proxy-pbft", instance="d"}', values: '28800x5'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PBFTProxyCertificateExpiring", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}
          - {labels: '{instance="c"}', value: 1}

  - name: proxies in a job that is named after the shipped Service
    interval: 1m
    input_series:
      - {series: 'up{job="pbft-etcd", instance="a"}', values: '1x20'}
      - {series: 'up{job="pbft-etcd", instance="b"}', values: '1x10 0x10'}
      - {series: 'pbft_proxy_ready{job="pbft-etcd", instance="a"}', values: '1x10 0x10'}
      - {series: 'pbft_proxy_ready{job="pbft-etcd", instance="b"}', values: '1x10 stale'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS)
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS)
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="PBFTProxyNotReady", instance="a"}', value: 1}
          - {labels: '{alertname="PBFTProxyDown", instance="b"}', value: 1}

  - name: PBFTJobMisnamed, but not because one replica poses as a proxy
    interval: 1m
    input_series:
      - {series: 'up{job="pbft-gateway", instance="a"}', values: '1x5'}
      - {series: 'pbft_proxy_ready{job="pbft-gateway", instance="a"}', values: '1x5'}
      - {series: 'up{job="pbft-etcd", instance="a"}', values: '1x5'}
      - {series: 'pbft_ready{job="pbft-etcd", instance="a"}', values: '1x5'}
      - {series: 'up{job="pbft", instance="a"}', values: '1x5'}
      - {series: 'up{job="pbft", instance="b"}', values: '1x5'}
      - {series: 'up{job="pbft", instance="c"}', values: '1x5'}
      - {series: 'up{job="pbft", instance="d"}', values: '1x5'}
      - {series: 'pbft_proxy_ready{job="pbft", instance="b", copy="1"}', values: '1x5'}
      - {series: 'pbft_proxy_ready{job="pbft", instance="b", copy="2"}', values: '1x5'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="PBFTJobMisnamed", alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{job="pbft-gateway"}', value: 1}
          - {labels: '{job="pbft-etcd"}', value: 1}
