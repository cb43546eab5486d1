# Unit tests of alerts.yml: each alert fires when it should, and is silent just short of it.
# Run by tools/check-alerts: promtool test rules alerts_test.yml
rule_files:
  - alerts.yml

evaluation_interval: 5s

tests:
  # Twelve a minute, seen by two nodes: one alert.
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
            exp_annotations:
              summary: "more than 10 votes and frames a minute prove or suggest misbehaviour"
              runbook: docs/alerts.md#quoratehighbyzantinerate
  # Three a minute, seen by five nodes, are not fifteen.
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
  # Node 1 raised it.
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
            exp_annotations:
              summary: "a trustee was caught"
              runbook: docs/alerts.md#quoratemisbehaviour
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # One ballot, aborted at two nodes: one alert.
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
            exp_annotations:
              summary: "a ballot ended as ABORTED_BYZANTINE"
              runbook: docs/alerts.md#quoratetransactionaborted
  # It was long ago.
  - interval: 5s
    input_series:
      - series: 'quorate_transactions_aborted_byzantine_total{job="quorate",instance="node1"}'
        values: '7x100'
    alert_rule_test:
      - eval_time: 8m
        alertname: QuorateTransactionAborted
        exp_alerts: []
  # Six are low.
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
            exp_annotations:
              summary: "more than 5 trustees are below a reputation of 0.5"
              runbook: docs/alerts.md#quoratelowreputation
  # Five are low, and two nodes see it.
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
  # Two votes a second became less than one.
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
            exp_annotations:
              summary: "fewer than half as many votes as an hour ago"
              runbook: docs/alerts.md#quoratevoteratedrop
  # A third fewer is no reason.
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
  # Where hardly anybody voted, nobody is missed.
  - interval: 1m
    input_series:
      - series: 'quorate_votes_received_total{job="quorate",instance="node1",node_id="t1"}'
        values: '0+2x60 120x60'
    alert_rule_test:
      - eval_time: 85m
        alertname: QuorateVoteRateDrop
        exp_alerts: []
  # Ten of a hundred take longer than 5 s, on a chain that takes no time.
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
            exp_annotations:
              summary: "of 100 submissions one takes more than 5 s longer than the chain does, from reservation to confirmation"
              runbook: docs/alerts.md#quoratesubmissionlatency
  # None does.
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
  # Node 1 raised it.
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
            exp_annotations:
              summary: "a submission failed, was undone, or does not get through: it may still be paid"
              runbook: docs/alerts.md#quoratesubmissionfailed
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # A quarter of an hour is what this chain takes.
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
  # Node 1 has just started and does not know yet; five minutes are not over, then they are.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_finality_seconds{job="quorate",instance="node1"}'
        values: '0x100'
      - series: 'quorate_submission_age_seconds{job="quorate",instance="node1"}'
        values: '0x100'
      - series: 'quorate_submission_age_seconds{job="quorate",instance="node2"}'
        values: '0+5x100'
    alert_rule_test:
      - eval_time: 5m
        alertname: QuorateSubmissionStuck
        exp_alerts: []
      - eval_time: 5m5s
        alertname: QuorateSubmissionStuck
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
            exp_annotations:
              summary: "a decided ballot has not been confirmed for far longer than that takes: it will still be paid"
              runbook: docs/alerts.md#quoratesubmissionstuck
  # Where a block is final after 100 s, that comes twice on top.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_finality_seconds{job="quorate",instance="node2"}'
        values: '100x110'
      - series: 'quorate_submission_age_seconds{job="quorate",instance="node2"}'
        values: '0+5x110'
    alert_rule_test:
      - eval_time: 8m20s
        alertname: QuorateSubmissionStuck
        exp_alerts: []
      - eval_time: 8m25s
        alertname: QuorateSubmissionStuck
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
            exp_annotations:
              summary: "a decided ballot has not been confirmed for far longer than that takes: it will still be paid"
              runbook: docs/alerts.md#quoratesubmissionstuck
  # Node 1 raised it.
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
            exp_annotations:
              summary: "a transaction of the account that no reservation explains"
              runbook: docs/alerts.md#quorateorphansubmission
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # Node 1 raised it.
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
            exp_annotations:
              summary: "somebody else's transaction took a reserved nonce"
              runbook: docs/alerts.md#quoratenoncetaken
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # Node 1 raised it.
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
            exp_annotations:
              summary: "somebody wrote to the log's store or to the audit store past all nodes"
              runbook: docs/alerts.md#quoratestoretampering
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # Node 1 raised it.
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
            exp_annotations:
              summary: "a store is older than what nodes have seen"
              runbook: docs/alerts.md#quoratestorerollback
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # Node 1 raised it.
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
              summary: "two processes run one trustee"
              runbook: docs/alerts.md#quoratenewerself
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # Node 1 raised it.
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
              summary: "a node's journal was lost or is old: it signs nothing for a while"
              runbook: docs/alerts.md#quoratequarantine
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # Node 1 raised it.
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
              summary: "two clocks are further apart than the rules allow"
              runbook: docs/alerts.md#quorateclockskew
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # Node 1 raised it.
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
              summary: "certificates on a node's disk are no good, or its own is revoked"
              runbook: docs/alerts.md#quoratecertificatesnottaken
  # It was raised long ago, or before the node was scraped first; another alert is.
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
  # Node 1 raised it.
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
              summary: "two nodes speak no common version of the protocol"
              runbook: docs/alerts.md#quoratenocommonversion
  # It was raised long ago, or before the node was scraped first; another alert is.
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
              endpoint: "a:2379"
            exp_annotations:
              summary: "a member of etcd, or what keeps the log, does not answer or has an alarm"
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
              summary: "a member of etcd, or what keeps the log, does not answer or has an alarm"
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
  # Node 1 does not reach it.
  - interval: 5s
    input_series:
      - series: 'quorate_store_up{job="quorate",instance="node1",store="audit"}'
        values: '1x5 0x20'
      - series: 'quorate_store_up{job="quorate",instance="node2",store="audit"}'
        values: '1x25'
    alert_rule_test:
      - eval_time: 1m
        alertname: QuoratePostgresDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "the audit store does not answer"
              runbook: docs/alerts.md#quoratepostgresdown
  # A moment is no outage, and the chain is another matter.
  - interval: 5s
    input_series:
      - series: 'quorate_store_up{job="quorate",instance="node1",store="audit"}'
        values: '1x9 0 0 1x20'
      - series: 'quorate_store_up{job="quorate",instance="node1",store="chain"}'
        values: '0x32'
    alert_rule_test:
      - eval_time: 55s
        alertname: QuoratePostgresDown
        exp_alerts: []
  # More than 80 %.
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
              endpoint: "a:2379"
            exp_annotations:
              summary: "a member of etcd has used more than 80 % of its quota"
              runbook: docs/alerts.md#quoratestorequota
  # Just 80 %.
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
  # It failed once.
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
              summary: "old rows could not be archived"
              runbook: docs/alerts.md#quoratecollectionfailed
  # It failed before that.
  - interval: 5s
    input_series:
      - series: 'quorate_collection_failures_total{job="quorate",instance="node1"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateCollectionFailed
        exp_alerts: []
  # It is far behind, and the node that projects is cut off from the log: to itself it
  # is not.
  - interval: 5s
    input_series:
      - series: 'quorate_board_revision{job="quorate",instance="node1"}'
        values: '4000x80'
      - series: 'quorate_audit_revision{job="quorate",instance="node1"}'
        values: '4000x80'
      - series: 'quorate_board_revision{job="quorate",instance="node2"}'
        values: '5001x80'
      - series: 'quorate_audit_revision{job="quorate",instance="node2"}'
        values: '3000x80'
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateAuditLag
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
            exp_annotations:
              summary: "the audit record is more than 1000 revisions behind the log"
              runbook: docs/alerts.md#quorateauditlag
  # One node sees it close enough: the other has not looked.
  - interval: 5s
    input_series:
      - series: 'quorate_board_revision{job="quorate",instance="node1"}'
        values: '5000x80'
      - series: 'quorate_audit_revision{job="quorate",instance="node1"}'
        values: '4000x80'
      - series: 'quorate_board_revision{job="quorate",instance="node2"}'
        values: '5000x80'
      - series: 'quorate_audit_revision{job="quorate",instance="node2"}'
        values: '0x80'
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateAuditLag
        exp_alerts: []
  # Node 1 is down.
  - interval: 5s
    input_series:
      - series: 'up{job="quorate",instance="node1"}'
        values: '1x5 0x20'
      - series: 'up{job="quorate",instance="node2"}'
        values: '1x25'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateNodeDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "a node does not answer"
              runbook: docs/alerts.md#quoratenodedown
  # A restart is no outage, and others are others.
  - interval: 5s
    input_series:
      - series: 'up{job="quorate",instance="node1"}'
        values: '1x4 0x5 1x20'
      - series: 'up{job="other",instance="x"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateNodeDown
        exp_alerts: []
  # Node 1 has not been ready for two minutes.
  - interval: 5s
    input_series:
      - series: 'quorate_ready{job="quorate",instance="node1"}'
        values: '1x5 0x40'
      - series: 'quorate_ready{job="quorate",instance="node2"}'
        values: '1x45'
    alert_rule_test:
      - eval_time: 3m
        alertname: QuorateNotReady
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "a node is not ready; its /ready says why"
              runbook: docs/alerts.md#quoratenotready
  # It has not been ready for a while, and may be again.
  - interval: 5s
    input_series:
      - series: 'quorate_ready{job="quorate",instance="node1"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 1m40s
        alertname: QuorateNotReady
        exp_alerts: []
  # For more than a minute.
  - interval: 5s
    input_series:
      - series: 'quorate_signing_stopped{job="quorate",instance="node1"}'
        values: '0x5 1x30'
    alert_rule_test:
      - eval_time: 2m30s
        alertname: QuorateSigningStopped
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "a node signs nothing"
              runbook: docs/alerts.md#quoratesigningstopped
  # It signs again.
  - interval: 5s
    input_series:
      - series: 'quorate_signing_stopped{job="quorate",instance="node1"}'
        values: '0x5 1x5 0x30'
    alert_rule_test:
      - eval_time: 2m30s
        alertname: QuorateSigningStopped
        exp_alerts: []
  # Less than a week.
  - interval: 5s
    input_series:
      - series: 'quorate_certificate_expiry_seconds{job="quorate",instance="node1",certificate="node"}'
        values: '604799x10'
      - series: 'quorate_certificate_expiry_seconds{job="quorate",instance="node2",certificate="node"}'
        values: '9999999x10'
    alert_rule_test:
      - eval_time: 30s
        alertname: QuorateCertificateExpiry
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
              certificate: "node"
            exp_annotations:
              summary: "a certificate runs out within a week"
              runbook: docs/alerts.md#quoratecertificateexpiry
  # A week.
  - interval: 5s
    input_series:
      - series: 'quorate_certificate_expiry_seconds{job="quorate",instance="node1",certificate="node"}'
        values: '604800x10'
    alert_rule_test:
      - eval_time: 30s
        alertname: QuorateCertificateExpiry
        exp_alerts: []
  # Less than two days.
  - interval: 5s
    input_series:
      - series: 'quorate_crl_expiry_seconds{job="quorate",instance="node1"}'
        values: '172799x10'
    alert_rule_test:
      - eval_time: 30s
        alertname: QuorateCrlExpiry
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "a revocation list runs out within two days; then all of its CA's certificates are refused"
              runbook: docs/alerts.md#quoratecrlexpiry
  # Two days.
  - interval: 5s
    input_series:
      - series: 'quorate_crl_expiry_seconds{job="quorate",instance="node1"}'
        values: '172800x10'
    alert_rule_test:
      - eval_time: 30s
        alertname: QuorateCrlExpiry
        exp_alerts: []
  # One was dropped.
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
              summary: "alerts did not reach the webhook"
              runbook: docs/alerts.md#quoratealertsdropped
  # All arrived.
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
  # Whoever reads the log stood still for a while.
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
              summary: "nobody reads the log, and lines of it are lost"
              runbook: docs/alerts.md#quorateloglost
  # It is read.
  - interval: 5s
    input_series:
      - series: 'quorate_log_lines_lost_total{job="quorate",instance="node1"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateLogLost
        exp_alerts: []
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="finality_broken"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="finality_broken"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateFinalityBroken
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateFinalityBroken
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
            exp_annotations:
              summary: "a block of the chain that was final is another one now"
              runbook: docs/alerts.md#quoratefinalitybroken
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="account_wrong"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="account_wrong"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateAccountWrong
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateAccountWrong
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
            exp_annotations:
              summary: "the paying account is not as the rules have it: no payment is approved"
              runbook: docs/alerts.md#quorateaccountwrong
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="endpoints_disagree"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="endpoints_disagree"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateEndpointsDisagree
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateEndpointsDisagree
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "a node's endpoints show different final blocks"
              runbook: docs/alerts.md#quorateendpointsdisagree
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="away"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="away"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateChainUnavailable
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateChainUnavailable
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "none of a node's endpoints answers, or all show an old block"
              runbook: docs/alerts.md#quoratechainunavailable
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="endpoint_left_out"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="endpoint_left_out"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateEndpointLeftOut
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateEndpointLeftOut
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "an endpoint of the chain is behind, away, or of another chain"
              runbook: docs/alerts.md#quorateendpointleftout
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="finality_late"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="finality_late"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateFinalityLate
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateFinalityLate
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
            exp_annotations:
              summary: "the chain's blocks do not become final in time: payments go out, and are confirmed later"
              runbook: docs/alerts.md#quoratefinalitylate
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="wallet_low"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="wallet_low"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateWalletLow
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateWalletLow
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "a node's wallet has gas for a few payments only"
              runbook: docs/alerts.md#quoratewalletlow
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="wallet_shared"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="wallet_shared"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateWalletShared
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateWalletShared
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "something else sends from a node's wallet"
              runbook: docs/alerts.md#quoratewalletshared
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="refused"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="refused"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateEndpointRefuses
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateEndpointRefuses
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "an endpoint refuses something that a payment needs"
              runbook: docs/alerts.md#quorateendpointrefuses
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="rate_limited"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="rate_limited"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateRateLimited
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateRateLimited
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "a rate limit or the request budget delays a node's requests to the chain"
              runbook: docs/alerts.md#quorateratelimited
  # It lasts at node 1, and was over soon at node 2.
  - interval: 5s
    input_series:
      - series: 'quorate_chain_trouble{job="quorate",instance="node1",trouble="stale"}'
        values: '0x10 1x30'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="stale"}'
        values: '0x2 1x0 0x37'
      - series: 'quorate_chain_trouble{job="quorate",instance="node2",trouble="other_word"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateChainUnavailable
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateChainUnavailable
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "none of a node's endpoints answers, or all show an old block"
              runbook: docs/alerts.md#quoratechainunavailable
  # A second ban leaves fewer than t trustees.
  - interval: 5s
    input_series:
      - series: 'quorate_not_ready{job="quorate",instance="node1",cause="too_few_trustees"}'
        values: '0x10 1x30'
      - series: 'quorate_not_ready{job="quorate",instance="node2",cause="stopping"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateTooFewTrustees
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateTooFewTrustees
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
            exp_annotations:
              summary: "so many trustees are banned that fewer than t can vote"
              runbook: docs/alerts.md#quoratetoofewtrustees
  # Node 1's trustee is late.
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
              summary: "ballots that others have opened wait for this trustee's vote"
              runbook: docs/alerts.md#quoratevotewanted
  - interval: 5s
    input_series:
      - series: 'quorate_store_up{store="board",job="quorate",instance="node1"}'
        values: '1x10 0x30'
    alert_rule_test:
      - eval_time: 45s
        alertname: QuorateLogUnavailable
        exp_alerts: []
      - eval_time: 2m
        alertname: QuorateLogUnavailable
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "quorate"
              instance: "node1"
            exp_annotations:
              summary: "a node cannot reach the log: no store, or no quorum of PBFT"
              runbook: docs/alerts.md#quoratelogunavailable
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
              summary: "PBFT replaces its primary again and again"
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
              summary: "a node casts no vote in PBFT, for its disk is old"
              runbook: docs/alerts.md#quoratereplicaquiet
