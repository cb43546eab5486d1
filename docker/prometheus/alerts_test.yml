# Unit tests of alerts.yml. Each alert must fire when its condition holds, and must stay
# silent just below its threshold.
# Run by tools/check-alerts: promtool test rules alerts_test.yml
rule_files:
  - alerts.yml

evaluation_interval: 5s

tests:
  # Two nodes see the same twelve violations a minute, and each raises the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_votes_rejected_byzantine_total{job="quorate",instance="node1",type="DOUBLE_VOTING"}'
        values: '0+1x24'
      - series: 'quorate_votes_rejected_byzantine_total{job="quorate",instance="node1",type="MALFORMED"}'
        values: '0x24'
      - series: 'quorate_votes_rejected_byzantine_total{job="quorate",instance="node2",type="DOUBLE_VOTING"}'
        values: '0+1x24'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateHighByzantineRate
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "More than 10 votes or peer messages a minute prove misbehaviour or lead to an accusation."
              runbook: docs/alerts.md#quoratehighbyzantinerate
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node2"
            exp_annotations:
              summary: "More than 10 votes or peer messages a minute prove misbehaviour or lead to an accusation."
              runbook: docs/alerts.md#quoratehighbyzantinerate
  # Five nodes see the same three violations a minute. They must not add up to fifteen.
  - interval: 5s
    input_series:
      - series: 'quorate_votes_rejected_byzantine_total{job="quorate",instance="node1",type="DOUBLE_VOTING"}'
        values: '0x3 1x3 2x3 3x3 4x3 5x3 6x3 7x3 8x3 9x3 10x3 11x3 12x3 13x3 14x3 15x3'
      - series: 'quorate_votes_rejected_byzantine_total{job="quorate",instance="node2",type="DOUBLE_VOTING"}'
        values: '0x3 1x3 2x3 3x3 4x3 5x3 6x3 7x3 8x3 9x3 10x3 11x3 12x3 13x3 14x3 15x3'
      - series: 'quorate_votes_rejected_byzantine_total{job="quorate",instance="node3",type="DOUBLE_VOTING"}'
        values: '0x3 1x3 2x3 3x3 4x3 5x3 6x3 7x3 8x3 9x3 10x3 11x3 12x3 13x3 14x3 15x3'
      - series: 'quorate_votes_rejected_byzantine_total{job="quorate",instance="node4",type="DOUBLE_VOTING"}'
        values: '0x3 1x3 2x3 3x3 4x3 5x3 6x3 7x3 8x3 9x3 10x3 11x3 12x3 13x3 14x3 15x3'
      - series: 'quorate_votes_rejected_byzantine_total{job="quorate",instance="node5",type="DOUBLE_VOTING"}'
        values: '0x3 1x3 2x3 3x3 4x3 5x3 6x3 7x3 8x3 9x3 10x3 11x3 12x3 13x3 14x3 15x3'
    alert_rule_test:
      - eval_time: 5m
        alertname: QuorateHighByzantineRate
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="misbehaviour"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="misbehaviour"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateMisbehaviour
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A trustee was caught misbehaving. Run quorate violations to see the evidence."
              runbook: docs/alerts.md#quoratemisbehaviour
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="misbehaviour"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateMisbehaviour
        exp_alerts: []
  # Two nodes see the same ballot abort, and each raises the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_transactions_aborted_byzantine_total{job="quorate",instance="node1"}'
        values: '0x10 1x30'
      - series: 'quorate_transactions_aborted_byzantine_total{job="quorate",instance="node2"}'
        values: '0x10 1x30'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateTransactionAborted
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A ballot ended as ABORTED_BYZANTINE because a trustee misbehaved."
              runbook: docs/alerts.md#quoratetransactionaborted
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node2"
            exp_annotations:
              summary: "A ballot ended as ABORTED_BYZANTINE because a trustee misbehaved."
              runbook: docs/alerts.md#quoratetransactionaborted
  # The abort happened long ago.
  - interval: 5s
    input_series:
      - series: 'quorate_transactions_aborted_byzantine_total{job="quorate",instance="node1"}'
        values: '7x100'
    alert_rule_test:
      - eval_time: 8m
        alertname: QuorateTransactionAborted
        exp_alerts: []
  # Six trustees have a low reputation.
  - interval: 5s
    input_series:
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t0"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t1"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t2"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t3"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t4"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t5"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t6"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 30s
        alertname: QuorateLowReputation
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "More than 5 trustees have a reputation below 0.5."
              runbook: docs/alerts.md#quoratelowreputation
  # Only five trustees have a low reputation, although two nodes report them.
  - interval: 5s
    input_series:
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t0"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t1"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t2"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t3"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t4"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node1",node_id="t5"}'
        values: '0.5x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node2",node_id="t0"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node2",node_id="t1"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node2",node_id="t2"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node2",node_id="t3"}'
        values: '0.4x10'
      - series: 'quorate_peer_reputation{job="quorate",instance="node2",node_id="t4"}'
        values: '0.4x10'
    alert_rule_test:
      - eval_time: 30s
        alertname: QuorateLowReputation
        exp_alerts: []
  # The rate drops from two votes a second to less than one.
  - interval: 1m
    input_series:
      - series: 'quorate_votes_received_total{job="quorate",instance="node1",node_id="t1"}'
        values: '0+60x60 3600+20x60'
      - series: 'quorate_votes_received_total{job="quorate",instance="node1",node_id="t2"}'
        values: '0+60x60 3600+20x60'
    alert_rule_test:
      - eval_time: 85m
        alertname: QuorateVoteRateDrop
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "Nodes receive fewer than half as many votes as an hour ago."
              runbook: docs/alerts.md#quoratevoteratedrop
  # A drop by a third causes no alert.
  - interval: 1m
    input_series:
      - series: 'quorate_votes_received_total{job="quorate",instance="node1",node_id="t1"}'
        values: '0+60x60 3600+40x60'
      - series: 'quorate_votes_received_total{job="quorate",instance="node1",node_id="t2"}'
        values: '0+60x60 3600+40x60'
    alert_rule_test:
      - eval_time: 85m
        alertname: QuorateVoteRateDrop
        exp_alerts: []
  # A drop from a very low rate causes no alert.
  - interval: 1m
    input_series:
      - series: 'quorate_votes_received_total{job="quorate",instance="node1",node_id="t1"}'
        values: '0+2x60 120x60'
    alert_rule_test:
      - eval_time: 85m
        alertname: QuorateVoteRateDrop
        exp_alerts: []
  # A tenth of the submissions take longer than 5 s, on a chain with instant finality.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_finality_seconds{job="quorate",instance="node1"}'
        values: '0x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="2.0"}'
        values: '0+1x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="5.0"}'
        values: '0+90x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="10.0"}'
        values: '0+100x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="+Inf"}'
        values: '0+100x60'
    alert_rule_test:
      - eval_time: 4m
        alertname: QuorateSubmissionLatency
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "The 99th percentile of the time from reservation to confirmation exceeds 5 s plus twice the chain's finality time."
              runbook: docs/alerts.md#quoratesubmissionlatency
  # No submission takes longer than 5 s.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_finality_seconds{job="quorate",instance="node1"}'
        values: '0x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="2.0"}'
        values: '0+99x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="5.0"}'
        values: '0+100x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="10.0"}'
        values: '0+100x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="+Inf"}'
        values: '0+100x60'
    alert_rule_test:
      - eval_time: 4m
        alertname: QuorateSubmissionLatency
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="submission_failed"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="submission_failed"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateSubmissionFailed
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A submission failed, was undone or cannot be sent. It may still be paid, so check its state before you vote again."
              runbook: docs/alerts.md#quoratesubmissionfailed
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="submission_failed"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateSubmissionFailed
        exp_alerts: []
  # A quarter of an hour is normal for this chain.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_finality_seconds{job="quorate",instance="node1"}'
        values: '800x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="600.0"}'
        values: '0x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="900.0"}'
        values: '0+1x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="1200.0"}'
        values: '0+2x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="+Inf"}'
        values: '0+2x60'
    alert_rule_test:
      - eval_time: 4m
        alertname: QuorateSubmissionLatency
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="orphan_submission"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="orphan_submission"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateOrphanSubmission
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "The paying account sent a transaction that the cluster did not decide."
              runbook: docs/alerts.md#quorateorphansubmission
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="orphan_submission"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateOrphanSubmission
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="nonce_taken"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="nonce_taken"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateNonceTaken
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "An unexpected transaction used a nonce that was reserved for a ballot."
              runbook: docs/alerts.md#quoratenoncetaken
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="nonce_taken"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateNonceTaken
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="store_tampering"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="store_tampering"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateStoreTampering
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "The replicated log or the audit store contains data that no node wrote, or two nodes hold different logs."
              runbook: docs/alerts.md#quoratestoretampering
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="store_tampering"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateStoreTampering
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="store_rollback"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="store_rollback"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateStoreRollback
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "The store of the replicated log or the audit store has lost data that the nodes have already seen."
              runbook: docs/alerts.md#quoratestorerollback
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="store_rollback"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateStoreRollback
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="newer_self"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="newer_self"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateNewerSelf
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "Two processes run with the keys of the same trustee."
              runbook: docs/alerts.md#quoratenewerself
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="newer_self"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateNewerSelf
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="quarantine"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="quarantine"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateQuarantine
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A node's journal was lost or is old, so the node signs nothing until its quarantine ends."
              runbook: docs/alerts.md#quoratequarantine
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="quarantine"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateQuarantine
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="clock"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="clock"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateClockSkew
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "The clocks of two nodes differ by more than the rules allow."
              runbook: docs/alerts.md#quorateclockskew
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="clock"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateClockSkew
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="certificates_not_taken"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="certificates_not_taken"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateCertificatesNotTaken
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "The TLS files on a node's disk are invalid, or the node's own certificate is revoked."
              runbook: docs/alerts.md#quoratecertificatesnottaken
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="certificates_not_taken"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateCertificatesNotTaken
        exp_alerts: []
  # Node 1 raised the alert.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="no_common_version"}'
        values: '0x10 1x30'
      - series: 'quorate_alerts_total{job="quorate",instance="node2",alert="no_common_version"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateNoCommonVersion
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "Two nodes have no protocol version in common, so they cannot connect."
              runbook: docs/alerts.md#quoratenocommonversion
  # The alert was raised long ago. Only another alert is new.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="no_common_version"}'
        values: '3x400'
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="other_word"}'
        values: '0+1x400'
    alert_rule_test:
      - eval_time: 30m
        alertname: QuorateNoCommonVersion
        exp_alerts: []
  # One node does not reach one member.
  - interval: 5s
    input_series:
      - series: 'quorate_etcd_member_up{job="quorate",instance="node1",endpoint="a:2379"}'
        values: '1x5 0x20'
      - series: 'quorate_etcd_member_up{job="quorate",instance="node2",endpoint="a:2379"}'
        values: '1x25'
      - series: 'quorate_etcd_member_up{job="quorate",instance="node1",endpoint="b:2379"}'
        values: '1x25'
      - series: 'quorate_store_up{job="quorate",instance="node1",store="board"}'
        values: '1x25'
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateEtcdUnhealthy
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              endpoint: "a:2379"
            exp_annotations:
              summary: "An etcd member does not answer or has raised an alarm."
              runbook: docs/alerts.md#quorateetcdunhealthy
  # Node 1 cannot use the log in etcd. Node 2 cannot reach its log either, but it has no etcd.
  - interval: 5s
    input_series:
      - series: 'quorate_etcd_member_up{job="quorate",instance="node1",endpoint="a:2379"}'
        values: '1x25'
      - series: 'quorate_store_up{job="quorate",instance="node2",store="board"}'
        values: '1x5 0x20'
      - series: 'quorate_store_up{job="quorate",instance="node1",store="board"}'
        values: '1x5 0x20'
      - series: 'quorate_store_up{job="quorate",instance="node1",store="audit"}'
        values: '1x25'
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateEtcdUnhealthy
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "An etcd member does not answer or has raised an alarm."
              runbook: docs/alerts.md#quorateetcdunhealthy
  # A moment is no outage, and the audit store is another matter.
  - interval: 5s
    input_series:
      - series: 'quorate_etcd_member_up{job="quorate",instance="node1",endpoint="a:2379"}'
        values: '1x9 0 0 1x20'
      - series: 'quorate_store_up{job="quorate",instance="node1",store="board"}'
        values: '1x9 0 0 1x20'
      - series: 'quorate_store_up{job="quorate",instance="node1",store="audit"}'
        values: '0x32'
    alert_rule_test:
      - eval_time: 55s
        alertname: QuorateEtcdUnhealthy
        exp_alerts: []
  # etcd uses more than 80 % of its quota.
  - interval: 5s
    input_series:
      - series: 'quorate_etcd_db_size_bytes{job="quorate",instance="node1",endpoint="a:2379"}'
        values: '801x100'
      - series: 'quorate_etcd_db_quota_bytes{job="quorate",instance="node1",endpoint="a:2379"}'
        values: '1000x100'
    alert_rule_test:
      - eval_time: 7m
        alertname: QuorateStoreQuota
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              endpoint: "a:2379"
            exp_annotations:
              summary: "An etcd member uses more than 80 % of its quota."
              runbook: docs/alerts.md#quoratestorequota
  # etcd uses exactly 80 % of its quota.
  - interval: 5s
    input_series:
      - series: 'quorate_etcd_db_size_bytes{job="quorate",instance="node1",endpoint="a:2379"}'
        values: '800x100'
      - series: 'quorate_etcd_db_quota_bytes{job="quorate",instance="node1",endpoint="a:2379"}'
        values: '1000x100'
    alert_rule_test:
      - eval_time: 7m
        alertname: QuorateStoreQuota
        exp_alerts: []
  # Archiving failed once.
  - interval: 5s
    input_series:
      - series: 'quorate_collection_failures_total{job="quorate",instance="node1"}'
        values: '0x10 1x30'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateCollectionFailed
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A node could not archive old rows of the audit record."
              runbook: docs/alerts.md#quoratecollectionfailed
  # Archiving failed only before the rule's time window.
  - interval: 5s
    input_series:
      - series: 'quorate_collection_failures_total{job="quorate",instance="node1"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateCollectionFailed
        exp_alerts: []
  # One alert was dropped.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_dropped_total{job="quorate",instance="node1"}'
        values: '0x10 1x30'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateAlertsDropped
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A node dropped alerts that it could not deliver to the webhook."
              runbook: docs/alerts.md#quoratealertsdropped
  # All alerts were delivered.
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_dropped_total{job="quorate",instance="node1"}'
        values: '0x40'
      - series: 'quorate_alerts_delivered_total{job="quorate",instance="node1"}'
        values: '0+1x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateAlertsDropped
        exp_alerts: []
  # The reader of the log output stalled for a while.
  - interval: 5s
    input_series:
      - series: 'quorate_log_lines_lost_total{job="quorate",instance="node1"}'
        values: '0x10 100+100x30'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateLogLost
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A node is dropping lines of its log output because they are not read fast enough."
              runbook: docs/alerts.md#quorateloglost
  # No line of the log output is lost.
  - interval: 5s
    input_series:
      - series: 'quorate_log_lines_lost_total{job="quorate",instance="node1"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateLogLost
        exp_alerts: []
  # Node 1's trustee has not voted yet.
  - interval: 5s
    input_series:
      - series: 'quorate_votes_wanted{job="quorate",instance="node1"}'
        values: '0x10 2x30'
      - series: 'quorate_votes_wanted{job="quorate",instance="node2"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateVoteWanted
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateVoteWanted
        exp_alerts:
          - exp_labels:
              severity: info
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "Other trustees have opened ballots on which this trustee has not voted."
              runbook: docs/alerts.md#quoratevotewanted
  - interval: 5s
    input_series:
      - series: 'quorate_consensus_view_changes_total{cause="slow",job="quorate",instance="node1"}'
        values: '0x10 0+1x30'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateViewChanges
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateViewChanges
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "PBFT has replaced its primary at least six times in ten minutes."
              runbook: docs/alerts.md#quorateviewchanges
  - interval: 5s
    input_series:
      - series: 'quorate_consensus_quiet{job="quorate",instance="node1"}'
        values: '0x10 1x30'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateReplicaQuiet
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateReplicaQuiet
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A node has lost the record of its PBFT votes, and does not count towards the quorum for now."
              runbook: docs/alerts.md#quoratereplicaquiet
  - interval: 5s
    input_series:
      - series: 'quorate_task_failed{task="screening",job="quorate",instance="node1"}'
        values: '1x30 0x30'
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateTaskFailed
        exp_alerts:
          - exp_labels:
              severity: warning
              task: "screening"
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A background task of a node has panicked or ended early."
              runbook: docs/alerts.md#quoratetaskfailed
      - eval_time: 4m
        alertname: QuorateTaskFailed
        exp_alerts: []
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{alert="policy_refused",job="quorate",instance="node1"}'
        values: '0x10 1x30'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuoratePolicyRefused
        exp_alerts: []
      - eval_time: 3m
        alertname: QuoratePolicyRefused
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A trustee's policy has refused a request, an approval or a vote."
              runbook: docs/alerts.md#quoratepolicyrefused
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{alert="event_unpaid",job="quorate",instance="node1"}'
        values: '0x10 1x30'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateEventUnpaid
        exp_alerts: []
      - eval_time: 3m
        alertname: QuorateEventUnpaid
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A watcher has found a final event that it cannot pay."
              runbook: docs/alerts.md#quorateeventunpaid
  - interval: 5s
    input_series:
      - series: 'quorate_alerts_total{alert="payment_anomaly",job="quorate",instance="node1"}'
        values: '0x10 1x30'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuoratePaymentAnomaly
        exp_alerts: []
      - eval_time: 3m
        alertname: QuoratePaymentAnomaly
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A request has a look-alike payee or an unusually large amount."
              runbook: docs/alerts.md#quoratepaymentanomaly
  - interval: 5s
    input_series:
      - series: 'quorate_trustee_signal{node_id="node3",signal="VOTES_FIRST",job="quorate",instance="node1"}'
        values: '0x10 1x30'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateTrusteeAnomaly
        exp_alerts: []
      - eval_time: 3m
        alertname: QuorateTrusteeAnomaly
        exp_alerts:
          - exp_labels:
              severity: info
              job: "quorate"
              instance: "node1"
              node_id: "node3"
              signal: "VOTES_FIRST"
            exp_annotations:
              summary: "A trustee votes differently than it used to."
              runbook: docs/alerts.md#quoratetrusteeanomaly
  # The alert was raised before the first scrape. It outlasts a failed scrape, and then ends.
  - interval: 1m
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="quarantine"}'
        values: '1 1 stale 1x10'
      - series: 'quorate_alert_age_seconds{job="quorate",instance="node1",alert="quarantine"}'
        values: '3 63 stale 183+60x10'
    alert_rule_test:
      - eval_time: 0m
        alertname: QuorateQuarantine
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A node's journal was lost or is old, so the node signs nothing until its quarantine ends."
              runbook: docs/alerts.md#quoratequarantine
      - eval_time: 2m
        alertname: QuorateQuarantine
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A node's journal was lost or is old, so the node signs nothing until its quarantine ends."
              runbook: docs/alerts.md#quoratequarantine
      - eval_time: 10m
        alertname: QuorateQuarantine
        exp_alerts: []
  # A restarted node raises the alert again, so its counter has the same value as before.
  - interval: 1m
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="store_rollback"}'
        values: '1x8'
      - series: 'quorate_alert_age_seconds{job="quorate",instance="node1",alert="store_rollback"}'
        values: '9000+60x4 3+60x3'
    alert_rule_test:
      - eval_time: 4m
        alertname: QuorateStoreRollback
        exp_alerts: []
      - eval_time: 5m
        alertname: QuorateStoreRollback
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "The store of the replicated log or the audit store has lost data that the nodes have already seen."
              runbook: docs/alerts.md#quoratestorerollback
  # An old alert does not fire again after a gap in the scrapes.
  - interval: 1m
    input_series:
      - series: 'quorate_alerts_total{job="quorate",instance="node1",alert="store_rollback"}'
        values: '1 1 stale _x12 1x2'
      - series: 'quorate_alert_age_seconds{job="quorate",instance="node1",alert="store_rollback"}'
        values: '3 63 stale _x12 903+60x2'
    alert_rule_test:
      - eval_time: 15m
        alertname: QuorateStoreRollback
        exp_alerts: []
      - eval_time: 17m
        alertname: QuorateStoreRollback
        exp_alerts: []
  # A loss before the first scrape fires once, and not again after a gap in the scrapes.
  - interval: 1m
    input_series:
      - series: 'quorate_alerts_dropped_total{job="quorate",instance="node1"}'
        values: '4 4 stale _x12 4x2'
      - series: 'quorate_start_time_seconds{job="quorate",instance="node1"}'
        values: '0 0 stale _x12 0x2'
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateAlertsDropped
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A node dropped alerts that it could not deliver to the webhook."
              runbook: docs/alerts.md#quoratealertsdropped
      - eval_time: 15m
        alertname: QuorateAlertsDropped
        exp_alerts: []
  # A loss before the first scrape fires once, and not again after a gap in the scrapes.
  - interval: 1m
    input_series:
      - series: 'quorate_log_lines_lost_total{job="quorate",instance="node1"}'
        values: '4 4 stale _x12 4x2'
      - series: 'quorate_start_time_seconds{job="quorate",instance="node1"}'
        values: '0 0 stale _x12 0x2'
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateLogLost
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "A node is dropping lines of its log output because they are not read fast enough."
              runbook: docs/alerts.md#quorateloglost
      - eval_time: 15m
        alertname: QuorateLogLost
        exp_alerts: []
  # The node raises each of its alerts for one minute, one after the other. Each rule follows its
  # own alert at once.
  - interval: 1m
    input_series:
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="cannot_pay",condition="cannot_pay"}'
        values: '0x0 1 0x32'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="peer_pause",condition="peer_pause"}'
        values: '0x1 1 0x31'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="peer_cannot_sign",condition="peer_cannot_sign"}'
        values: '0x2 1 0x30'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="needs_attention",condition="ids_unchecked"}'
        values: '0x3 1 0x29'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="backup_overdue",condition="backup_overdue"}'
        values: '0x4 1 0x28'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="paused",condition="paused"}'
        values: '0x5 1 0x27'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="policy_invalid",condition="policy_invalid"}'
        values: '0x6 1 0x26'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="automation_stopped",condition="automation_stopped"}'
        values: '0x7 1 0x25'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="waits_for_money",condition="waits_for_money"}'
        values: '0x8 1 0x24'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="submission_stuck",condition="payment_stuck"}'
        values: '0x9 1 0x23'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="finality_broken",condition="finality_broken"}'
        values: '0x10 1 0x22'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="account_wrong",condition="account_wrong"}'
        values: '0x11 1 0x21'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="endpoints_disagree",condition="endpoints_disagree"}'
        values: '0x12 1 0x20'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="chain_unavailable",condition="chain_unavailable"}'
        values: '0x13 1 0x19'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="too_few_trustees",condition="too_few_trustees"}'
        values: '0x14 1 0x18'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="endpoint_refuses",condition="endpoint_refuses"}'
        values: '0x15 1 0x17'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="rate_limited",condition="rate_limited"}'
        values: '0x16 1 0x16'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="endpoint_left_out",condition="endpoint_left_out"}'
        values: '0x17 1 0x15'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="finality_late",condition="finality_late"}'
        values: '0x18 1 0x14'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="money_left_behind",condition="money_left_behind"}'
        values: '0x19 1 0x13'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="no_fee_estimate",condition="no_fee_estimate"}'
        values: '0x20 1 0x12'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="wallet_low",condition="wallet_low"}'
        values: '0x21 1 0x11'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="wallet_shared",condition="wallet_shared"}'
        values: '0x22 1 0x10'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="audit_unavailable",condition="audit_unavailable"}'
        values: '0x23 1 0x9'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="board_unavailable",condition="board_unavailable"}'
        values: '0x24 1 0x8'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="disk_low",condition="disk_low"}'
        values: '0x25 1 0x7'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="key_file_changed",condition="key_file_changed"}'
        values: '0x26 1 0x6'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="signing_stopped",condition="signing_stopped"}'
        values: '0x27 1 0x5'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="certificate_expiry",condition="certificate_expiring"}'
        values: '0x28 1 0x4'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="crl_expiry",condition="crl_expiring"}'
        values: '0x29 1 0x3'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="clock",condition="clock_off"}'
        values: '0x30 1 0x2'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="certificates_not_taken",condition="certificate_revoked"}'
        values: '0x31 1 0x1'
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateCannotPay
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "cannot_pay"
            exp_annotations:
              summary: "The account has been unable to pay for three minutes, as far as this node can see. The first line of quorate doctor says whom to call."
              runbook: docs/alerts.md#quoratecannotpay
      - eval_time: 2m
        alertname: QuorateCannotPay
        exp_alerts: []
      - eval_time: 2m
        alertname: QuoratePeerPaused
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "peer_pause"
            exp_annotations:
              summary: "Another trustee has paused. Ask that trustee why before you approve anything."
              runbook: docs/alerts.md#quoratepeerpaused
      - eval_time: 3m
        alertname: QuoratePeerPaused
        exp_alerts: []
      - eval_time: 3m
        alertname: QuoratePeerCannotSign
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "peer_cannot_sign"
            exp_annotations:
              summary: "Another trustee's node has been unreachable or unable to sign for three minutes."
              runbook: docs/alerts.md#quoratepeercannotsign
      - eval_time: 4m
        alertname: QuoratePeerCannotSign
        exp_alerts: []
      - eval_time: 4m
        alertname: QuorateNeedsAttention
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "ids_unchecked"
            exp_annotations:
              summary: "A node reports the condition ids_unchecked. Run quorate doctor to see what to do."
              runbook: docs/alerts.md#quorateneedsattention
      - eval_time: 5m
        alertname: QuorateNeedsAttention
        exp_alerts: []
      - eval_time: 5m
        alertname: QuorateBackupOverdue
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "backup_overdue"
            exp_annotations:
              summary: "A node's scheduled backup is overdue."
              runbook: docs/alerts.md#quoratebackupoverdue
      - eval_time: 6m
        alertname: QuorateBackupOverdue
        exp_alerts: []
      - eval_time: 6m
        alertname: QuoratePaused
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "paused"
            exp_annotations:
              summary: "A trustee is paused, so its node approves, votes for and decides nothing."
              runbook: docs/alerts.md#quoratepaused
      - eval_time: 7m
        alertname: QuoratePaused
        exp_alerts: []
      - eval_time: 7m
        alertname: QuoratePolicyInvalid
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "policy_invalid"
            exp_annotations:
              summary: "A node's policy file is missing or has a mistake."
              runbook: docs/alerts.md#quoratepolicyinvalid
      - eval_time: 8m
        alertname: QuoratePolicyInvalid
        exp_alerts: []
      - eval_time: 8m
        alertname: QuorateAutomationStopped
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "automation_stopped"
            exp_annotations:
              summary: "A watcher or a callback cannot work, so its node does not approve automatically."
              runbook: docs/alerts.md#quorateautomationstopped
      - eval_time: 9m
        alertname: QuorateAutomationStopped
        exp_alerts: []
      - eval_time: 9m
        alertname: QuorateWaitsForMoney
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "waits_for_money"
            exp_annotations:
              summary: "An approved request waits, because the account has too little money or its balance cannot be read."
              runbook: docs/alerts.md#quoratewaitsformoney
      - eval_time: 10m
        alertname: QuorateWaitsForMoney
        exp_alerts: []
      - eval_time: 10m
        alertname: QuorateSubmissionStuck
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "payment_stuck"
            exp_annotations:
              summary: "A decided ballot is taking too long to be confirmed. It will still be paid, so do not vote for it under another tx_id. If the chain has undone final blocks, run `quorate chain repair --config FILE` with that node's configuration."
              runbook: docs/alerts.md#quoratesubmissionstuck
      - eval_time: 11m
        alertname: QuorateSubmissionStuck
        exp_alerts: []
      - eval_time: 11m
        alertname: QuorateFinalityBroken
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "finality_broken"
            exp_annotations:
              summary: "A block that was final has been replaced by a different block."
              runbook: docs/alerts.md#quoratefinalitybroken
      - eval_time: 12m
        alertname: QuorateFinalityBroken
        exp_alerts: []
      - eval_time: 12m
        alertname: QuorateAccountWrong
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "account_wrong"
            exp_annotations:
              summary: "The paying account does not match the rules, so the node approves no payment."
              runbook: docs/alerts.md#quorateaccountwrong
      - eval_time: 13m
        alertname: QuorateAccountWrong
        exp_alerts: []
      - eval_time: 13m
        alertname: QuorateEndpointsDisagree
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "endpoints_disagree"
            exp_annotations:
              summary: "Two chain endpoints of a node show different final blocks."
              runbook: docs/alerts.md#quorateendpointsdisagree
      - eval_time: 14m
        alertname: QuorateEndpointsDisagree
        exp_alerts: []
      - eval_time: 14m
        alertname: QuorateChainUnavailable
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "chain_unavailable"
            exp_annotations:
              summary: "None of a node's chain endpoints answers, or all of them show an old block."
              runbook: docs/alerts.md#quoratechainunavailable
      - eval_time: 15m
        alertname: QuorateChainUnavailable
        exp_alerts: []
      - eval_time: 15m
        alertname: QuorateTooFewTrustees
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "too_few_trustees"
            exp_annotations:
              summary: "So many trustees are banned that fewer than t can vote."
              runbook: docs/alerts.md#quoratetoofewtrustees
      - eval_time: 16m
        alertname: QuorateTooFewTrustees
        exp_alerts: []
      - eval_time: 16m
        alertname: QuorateEndpointRefuses
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "endpoint_refuses"
            exp_annotations:
              summary: "A chain endpoint refuses a request that a payment needs."
              runbook: docs/alerts.md#quorateendpointrefuses
      - eval_time: 17m
        alertname: QuorateEndpointRefuses
        exp_alerts: []
      - eval_time: 17m
        alertname: QuorateRateLimited
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "rate_limited"
            exp_annotations:
              summary: "A rate limit or the request budget delays a node's requests to the chain."
              runbook: docs/alerts.md#quorateratelimited
      - eval_time: 18m
        alertname: QuorateRateLimited
        exp_alerts: []
      - eval_time: 18m
        alertname: QuorateEndpointLeftOut
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "endpoint_left_out"
            exp_annotations:
              summary: "A chain endpoint lags, runs ahead, is unreachable, or serves a different chain."
              runbook: docs/alerts.md#quorateendpointleftout
      - eval_time: 19m
        alertname: QuorateEndpointLeftOut
        exp_alerts: []
      - eval_time: 19m
        alertname: QuorateFinalityLate
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "finality_late"
            exp_annotations:
              summary: "Blocks are not becoming final in the usual time. Payments are still sent, but they are confirmed later."
              runbook: docs/alerts.md#quoratefinalitylate
      - eval_time: 20m
        alertname: QuorateFinalityLate
        exp_alerts: []
      - eval_time: 20m
        alertname: QuorateMoneyLeftBehind
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "money_left_behind"
            exp_annotations:
              summary: "The trustees have money that no payment will use, such as at the address of an earlier epoch."
              runbook: docs/alerts.md#quoratemoneyleftbehind
      - eval_time: 21m
        alertname: QuorateMoneyLeftBehind
        exp_alerts: []
      - eval_time: 21m
        alertname: QuorateNoFeeEstimate
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "no_fee_estimate"
            exp_annotations:
              summary: "No endpoint estimates fees, so payments start at the lowest rate and can be slow."
              runbook: docs/alerts.md#quoratenofeeestimate
      - eval_time: 22m
        alertname: QuorateNoFeeEstimate
        exp_alerts: []
      - eval_time: 22m
        alertname: QuorateWalletLow
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "wallet_low"
            exp_annotations:
              summary: "A node's gas wallet can pay for fewer than 50 payments."
              runbook: docs/alerts.md#quoratewalletlow
      - eval_time: 23m
        alertname: QuorateWalletLow
        exp_alerts: []
      - eval_time: 23m
        alertname: QuorateWalletShared
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "wallet_shared"
            exp_annotations:
              summary: "Another program or node sends transactions from a node's gas wallet."
              runbook: docs/alerts.md#quoratewalletshared
      - eval_time: 24m
        alertname: QuorateWalletShared
        exp_alerts: []
      - eval_time: 24m
        alertname: QuoratePostgresDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "audit_unavailable"
            exp_annotations:
              summary: "The audit store does not answer."
              runbook: docs/alerts.md#quoratepostgresdown
      - eval_time: 25m
        alertname: QuoratePostgresDown
        exp_alerts: []
      - eval_time: 25m
        alertname: QuorateLogUnavailable
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "board_unavailable"
            exp_annotations:
              summary: "A node cannot reach the replicated log, because its store does not answer or PBFT has no quorum."
              runbook: docs/alerts.md#quoratelogunavailable
      - eval_time: 26m
        alertname: QuorateLogUnavailable
        exp_alerts: []
      - eval_time: 26m
        alertname: QuorateDiskLow
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "disk_low"
            exp_annotations:
              summary: "A disk of a node is full or nearly full."
              runbook: docs/alerts.md#quoratedisklow
      - eval_time: 27m
        alertname: QuorateDiskLow
        exp_alerts: []
      - eval_time: 27m
        alertname: QuorateKeyFileChanged
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "key_file_changed"
            exp_annotations:
              summary: "A key file no longer holds the key with which the node signs."
              runbook: docs/alerts.md#quoratekeyfilechanged
      - eval_time: 28m
        alertname: QuorateKeyFileChanged
        exp_alerts: []
      - eval_time: 28m
        alertname: QuorateSigningStopped
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "signing_stopped"
            exp_annotations:
              summary: "A node has stopped signing votes and decisions. Its /ready says why."
              runbook: docs/alerts.md#quoratesigningstopped
      - eval_time: 29m
        alertname: QuorateSigningStopped
        exp_alerts: []
      - eval_time: 29m
        alertname: QuorateCertificateExpiry
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "certificate_expiring"
            exp_annotations:
              summary: "A TLS certificate expires within a week."
              runbook: docs/alerts.md#quoratecertificateexpiry
      - eval_time: 30m
        alertname: QuorateCertificateExpiry
        exp_alerts: []
      - eval_time: 30m
        alertname: QuorateCrlExpiry
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "crl_expiring"
            exp_annotations:
              summary: "A revocation list expires within two days. After that, nodes refuse all certificates of its CA."
              runbook: docs/alerts.md#quoratecrlexpiry
      - eval_time: 31m
        alertname: QuorateCrlExpiry
        exp_alerts: []
      - eval_time: 31m
        alertname: QuorateClockSkew
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "clock_off"
            exp_annotations:
              summary: "The clocks of two nodes differ by more than the rules allow."
              runbook: docs/alerts.md#quorateclockskew
      - eval_time: 32m
        alertname: QuorateClockSkew
        exp_alerts: []
      - eval_time: 32m
        alertname: QuorateCertificatesNotTaken
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "certificate_revoked"
            exp_annotations:
              summary: "The TLS files on a node's disk are invalid, or the node's own certificate is revoked."
              runbook: docs/alerts.md#quoratecertificatesnottaken
      - eval_time: 33m
        alertname: QuorateCertificatesNotTaken
        exp_alerts: []
  # Two accounts are in one job. The healthy account neither hides nor shares the alerts of the other.
  - interval: 5s
    input_series:
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="submission_stuck",condition="payment_stuck"}'
        values: '1x12'
      - series: 'quorate_alert_firing{job="quorate",instance="node1",account="base",alert="cannot_pay",condition="cannot_pay"}'
        values: '1x12'
      - series: 'quorate_alert_firing{job="quorate",instance="node2",account="cosmos",alert="submission_stuck",condition="payment_stuck"}'
        values: '0x12'
      - series: 'quorate_alert_firing{job="quorate",instance="node2",account="cosmos",alert="cannot_pay",condition="cannot_pay"}'
        values: '0x12'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="payment_stuck"}'
        values: '0x12'
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateSubmissionStuck
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "payment_stuck"
            exp_annotations:
              summary: "A decided ballot is taking too long to be confirmed. It will still be paid, so do not vote for it under another tx_id. If the chain has undone final blocks, run `quorate chain repair --config FILE` with that node's configuration."
              runbook: docs/alerts.md#quoratesubmissionstuck
      - eval_time: 1m
        alertname: QuorateCannotPay
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
              account: "base"
              condition: "cannot_pay"
            exp_annotations:
              summary: "The account has been unable to pay for three minutes, as far as this node can see. The first line of quorate doctor says whom to call."
              runbook: docs/alerts.md#quoratecannotpay
  # Two accounts confirm equally slowly. The slow finality of node 2's chain does not excuse node 1.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_finality_seconds{job="quorate",instance="node1"}'
        values: '1x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="5.0"}'
        values: '0x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="10.0"}'
        values: '0+1x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="+Inf"}'
        values: '0+1x60'
      - series: 'quorate_chain_finality_seconds{job="quorate",instance="node2"}'
        values: '900x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node2",le="5.0"}'
        values: '0x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node2",le="10.0"}'
        values: '0+1x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node2",le="+Inf"}'
        values: '0+1x60'
    alert_rule_test:
      - eval_time: 4m
        alertname: QuorateSubmissionLatency
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "The 99th percentile of the time from reservation to confirmation exceeds 5 s plus twice the chain's finality time."
              runbook: docs/alerts.md#quoratesubmissionlatency
  # The votes of one account stop. The busy account of node 2 does not hide that.
  - interval: 1m
    input_series:
      - series: 'quorate_votes_received_total{job="quorate",instance="node1",node_id="t1"}'
        values: '0+60x70 4200x30'
      - series: 'quorate_votes_received_total{job="quorate",instance="node2",node_id="t1"}'
        values: '0+600x100'
    alert_rule_test:
      - eval_time: 90m
        alertname: QuorateVoteRateDrop
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "Nodes receive fewer than half as many votes as an hour ago."
              runbook: docs/alerts.md#quoratevoteratedrop
  # The audit record of one account is far behind. Node 1 writes it and is cut off from the log, so
  # node 1 sees no lag itself. The longer record of node 3's account does not hide the lag.
  - interval: 1m
    input_series:
      - series: 'quorate_rules_info{job="quorate",instance="node1",cluster_id="aa"}'
        values: '1x10'
      - series: 'quorate_board_revision{job="quorate",instance="node1"}'
        values: '100x10'
      - series: 'quorate_audit_revision{job="quorate",instance="node1"}'
        values: '100x10'
      - series: 'quorate_rules_info{job="quorate",instance="node2",cluster_id="aa"}'
        values: '1x10'
      - series: 'quorate_board_revision{job="quorate",instance="node2"}'
        values: '1101x10'
      - series: 'quorate_audit_revision{job="quorate",instance="node2"}'
        values: '100x10'
      - series: 'quorate_rules_info{job="quorate",instance="node3",cluster_id="bb"}'
        values: '1x10'
      - series: 'quorate_board_revision{job="quorate",instance="node3"}'
        values: '9000x10'
      - series: 'quorate_audit_revision{job="quorate",instance="node3"}'
        values: '9000x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: QuorateAuditLag
        exp_alerts: []
      - eval_time: 6m
        alertname: QuorateAuditLag
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              cluster_id: "aa"
            exp_annotations:
              summary: "The audit record is more than 1000 revisions behind the replicated log."
              runbook: docs/alerts.md#quorateauditlag
  # Node 1 sees that the record is nearly up to date, and node 2's value is stale. The longer log of
  # node 3's account is not compared with that record.
  - interval: 1m
    input_series:
      - series: 'quorate_rules_info{job="quorate",instance="node1",cluster_id="aa"}'
        values: '1x10'
      - series: 'quorate_board_revision{job="quorate",instance="node1"}'
        values: '5000x10'
      - series: 'quorate_audit_revision{job="quorate",instance="node1"}'
        values: '4000x10'
      - series: 'quorate_rules_info{job="quorate",instance="node2",cluster_id="aa"}'
        values: '1x10'
      - series: 'quorate_board_revision{job="quorate",instance="node2"}'
        values: '5000x10'
      - series: 'quorate_audit_revision{job="quorate",instance="node2"}'
        values: '100x10'
      - series: 'quorate_rules_info{job="quorate",instance="node3",cluster_id="bb"}'
        values: '1x10'
      - series: 'quorate_board_revision{job="quorate",instance="node3"}'
        values: '9000x10'
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateAuditLag
        exp_alerts: []
  # Node 1 is down, and node 2 is not ready. A target of another job causes no alert.
  - interval: 5s
    input_series:
      - series: 'up{job="quorate",instance="node1"}'
        values: '0x48'
      - series: 'up{job="quorate",instance="node2"}'
        values: '1x48'
      - series: 'up{job="other",instance="x"}'
        values: '0x48'
      - series: 'quorate_ready{job="quorate",instance="node2"}'
        values: '0x48'
    alert_rule_test:
      - eval_time: 2m55s
        alertname: QuorateNodeDown
        exp_alerts: []
      - eval_time: 3m
        alertname: QuorateNodeDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "Prometheus has been unable to scrape a node for three minutes."
              runbook: docs/alerts.md#quoratenodedown
      - eval_time: 2m55s
        alertname: QuorateNotReady
        exp_alerts: []
      - eval_time: 3m
        alertname: QuorateNotReady
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node2"
            exp_annotations:
              summary: "A node has not been ready for three minutes. Its /ready lists the causes."
              runbook: docs/alerts.md#quoratenotready
  # During an upgrade, node 1 is down for two minutes and then needs half a minute to reach etcd.
  # Meanwhile node 2 is not ready, replaces the primary and confirms slowly. No alert fires.
  - interval: 5s
    input_series:
      - series: 'up{job="quorate",instance="node1"}'
        values: '1 0x23 1x35'
      - series: 'quorate_start_time_seconds{job="quorate",instance="node1"}'
        values: '_x25 120x35'
      - series: 'quorate_etcd_member_up{job="quorate",instance="node1",endpoint="a:2379"}'
        values: '_x25 0x5 1x29'
      - series: 'quorate_store_up{job="quorate",instance="node1",store="board"}'
        values: '_x25 0x5 1x29'
      - series: 'quorate_ready{job="quorate",instance="node2"}'
        values: '1 0x29 1x29'
      - series: 'quorate_trustee_state{job="quorate",instance="node2",account="base",node_id="t1",state="unreachable"}'
        values: '_ 1x23 stale'
      - series: 'quorate_consensus_view_changes_total{job="quorate",instance="node2",cause="slow"}'
        values: '0+1x24 24x35'
      - series: 'quorate_chain_finality_seconds{job="quorate",instance="node2"}'
        values: '1x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node2",le="5.0"}'
        values: '0x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node2",le="10.0"}'
        values: '0+1x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node2",le="+Inf"}'
        values: '0+1x60'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateNodeDown
        exp_alerts: []
      - eval_time: 2m30s
        alertname: QuorateEtcdUnhealthy
        exp_alerts: []
      - eval_time: 2m30s
        alertname: QuorateNotReady
        exp_alerts: []
      - eval_time: 4m
        alertname: QuorateViewChanges
        exp_alerts: []
      - eval_time: 4m
        alertname: QuorateSubmissionLatency
        exp_alerts: []
  # A restarted node confirms a payment before it has measured its chain's finality time.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_finality_seconds{job="quorate",instance="node1"}'
        values: '0x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="5.0"}'
        values: '0x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="10.0"}'
        values: '0+1x60'
      - series: 'quorate_submission_latency_seconds_bucket{job="quorate",instance="node1",le="+Inf"}'
        values: '0+1x60'
      - series: 'quorate_chain_height{job="quorate",instance="node1",block="latest"}'
        values: '100x60'
    alert_rule_test:
      - eval_time: 4m
        alertname: QuorateSubmissionLatency
        exp_alerts: []
  # An unreachable peer excuses neither lies (node 1), nor slow primaries once it stays away (node 2).
  - interval: 1m
    input_series:
      - series: 'quorate_trustee_state{job="quorate",instance="node1",state="unreachable"}'
        values: '1x5'
      - series: 'quorate_consensus_view_changes_total{job="quorate",instance="node1",cause="lie"}'
        values: '0+2x5'
      - series: 'quorate_trustee_state{job="quorate",instance="node2",state="unreachable"}'
        values: '1x5'
      - series: 'quorate_alert_firing{job="quorate",instance="node2",alert="peer_cannot_sign"}'
        values: '0x2 1x2'
      - series: 'quorate_consensus_view_changes_total{job="quorate",instance="node2",cause="slow"}'
        values: '0+2x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: QuorateViewChanges
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "PBFT has replaced its primary at least six times in ten minutes."
              runbook: docs/alerts.md#quorateviewchanges
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node2"
            exp_annotations:
              summary: "PBFT has replaced its primary at least six times in ten minutes."
              runbook: docs/alerts.md#quorateviewchanges
