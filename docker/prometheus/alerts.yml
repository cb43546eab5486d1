# Every alert of a Quorate cluster. docs/alerts.md says what each means and what to do.
# Unit tests: alerts_test.yml (tools/check-alerts runs them).
#
# What the log says is counted by every node alike: hence max over nodes, not sum.
groups:
  - name: Trustees and ballots
    rules:
      - alert: QuorateHighByzantineRate
        expr: 'max by (job) (sum by (job, instance) (increase(quorate_votes_rejected_byzantine_total[1m]))) > 10'
        labels:
          severity: critical
        annotations:
          summary: "more than 10 votes and frames a minute prove or suggest misbehaviour"
          runbook: docs/alerts.md#quoratehighbyzantinerate
      - alert: QuorateMisbehaviour
        expr: 'max by (job) (increase(quorate_alerts_total{alert="misbehaviour"}[5m])) > 0'
        labels:
          severity: critical
        annotations:
          summary: "a trustee was caught"
          runbook: docs/alerts.md#quoratemisbehaviour
      - alert: QuorateTransactionAborted
        expr: 'max by (job) (increase(quorate_transactions_aborted_byzantine_total[5m])) > 0'
        labels:
          severity: critical
        annotations:
          summary: "a ballot ended as ABORTED_BYZANTINE"
          runbook: docs/alerts.md#quoratetransactionaborted
      - alert: QuorateLowReputation
        expr: 'max by (job) (count by (job, instance) (quorate_peer_reputation < 0.5)) > 5'
        labels:
          severity: warning
        annotations:
          summary: "more than 5 trustees are below a reputation of 0.5"
          runbook: docs/alerts.md#quoratelowreputation
      - alert: QuorateVoteRateDrop
        expr: |
          max by (job) (sum by (job, instance) (rate(quorate_votes_received_total[10m])))
            < 0.5 * max by (job) (sum by (job, instance) (rate(quorate_votes_received_total[10m] offset 1h)))
          and
          max by (job) (sum by (job, instance) (rate(quorate_votes_received_total[10m] offset 1h))) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "fewer than half as many votes as an hour ago"
          runbook: docs/alerts.md#quoratevoteratedrop
      - alert: QuorateVoteWanted
        expr: 'max by (job, instance) (quorate_votes_wanted) > 0'
        labels:
          severity: info
        annotations:
          summary: "ballots that others have opened wait for this trustee's vote"
          runbook: docs/alerts.md#quoratevotewanted
  - name: Submissions
    rules:
      - alert: QuorateSubmissionLatency
        expr: |
          histogram_quantile(0.99, sum by (job, le) (rate(quorate_submission_latency_seconds_bucket[5m])))
            > 5 + 2 * max by (job) (quorate_chain_finality_seconds)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "of 100 submissions one takes more than 5 s longer than the chain does, from reservation to confirmation"
          runbook: docs/alerts.md#quoratesubmissionlatency
      - alert: QuorateSubmissionFailed
        expr: 'max by (job) (increase(quorate_alerts_total{alert="submission_failed"}[10m])) > 0'
        labels:
          severity: critical
        annotations:
          summary: "a submission failed, was undone, or does not get through: it may still be paid"
          runbook: docs/alerts.md#quoratesubmissionfailed
      - alert: QuorateSubmissionStuck
        expr: 'max by (job) (quorate_submission_age_seconds) > 300 + 2 * max by (job) (quorate_chain_finality_seconds)'
        labels:
          severity: critical
        annotations:
          summary: "a decided ballot has not been confirmed for far longer than that takes: it will still be paid"
          runbook: docs/alerts.md#quoratesubmissionstuck
      - alert: QuorateOrphanSubmission
        expr: 'max by (job) (increase(quorate_alerts_total{alert="orphan_submission"}[10m])) > 0'
        labels:
          severity: critical
        annotations:
          summary: "a transaction of the account that no reservation explains"
          runbook: docs/alerts.md#quorateorphansubmission
      - alert: QuorateNonceTaken
        expr: 'max by (job) (increase(quorate_alerts_total{alert="nonce_taken"}[10m])) > 0'
        labels:
          severity: critical
        annotations:
          summary: "somebody else's transaction took a reserved nonce"
          runbook: docs/alerts.md#quoratenoncetaken
  - name: The chain
    rules:
      - alert: QuorateFinalityBroken
        expr: 'max by (job) (quorate_chain_trouble{trouble="finality_broken"}) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "a block of the chain that was final is another one now"
          runbook: docs/alerts.md#quoratefinalitybroken
      - alert: QuorateAccountWrong
        expr: 'max by (job) (quorate_chain_trouble{trouble="account_wrong"}) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "the paying account is not as the rules have it: no payment is approved"
          runbook: docs/alerts.md#quorateaccountwrong
      - alert: QuorateEndpointsDisagree
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="endpoints_disagree"}) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "a node's endpoints show different final blocks"
          runbook: docs/alerts.md#quorateendpointsdisagree
      - alert: QuorateChainUnavailable
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble=~"away|stale"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "none of a node's endpoints answers, or all show an old block"
          runbook: docs/alerts.md#quoratechainunavailable
      - alert: QuorateTooFewTrustees
        expr: 'max by (job) (quorate_not_ready{cause="too_few_trustees"}) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "so many trustees are banned that fewer than t can vote"
          runbook: docs/alerts.md#quoratetoofewtrustees
      - alert: QuorateEndpointRefuses
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="refused"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "an endpoint refuses something that a payment needs"
          runbook: docs/alerts.md#quorateendpointrefuses
      - alert: QuorateRateLimited
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="rate_limited"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "a rate limit or the request budget delays a node's requests to the chain"
          runbook: docs/alerts.md#quorateratelimited
      - alert: QuorateEndpointLeftOut
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="endpoint_left_out"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "an endpoint of the chain is behind, away, or of another chain"
          runbook: docs/alerts.md#quorateendpointleftout
      - alert: QuorateFinalityLate
        expr: 'max by (job) (quorate_chain_trouble{trouble="finality_late"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "the chain's blocks do not become final in time: payments go out, and are confirmed later"
          runbook: docs/alerts.md#quoratefinalitylate
      - alert: QuorateWalletLow
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="wallet_low"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "a node's wallet has gas for a few payments only"
          runbook: docs/alerts.md#quoratewalletlow
      - alert: QuorateWalletShared
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="wallet_shared"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "something else sends from a node's wallet"
          runbook: docs/alerts.md#quoratewalletshared
  - name: Stores
    rules:
      - alert: QuorateEtcdUnhealthy
        expr: |
          min by (job, endpoint) (quorate_etcd_member_up) == 0
          or
          (min by (job, instance) (quorate_store_up{store="board"}) == 0 and on (job, instance) quorate_etcd_member_up)
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "a member of etcd, or what keeps the log, does not answer or has an alarm"
          runbook: docs/alerts.md#quorateetcdunhealthy
      - alert: QuoratePostgresDown
        expr: 'min by (job, instance) (quorate_store_up{store="audit"}) == 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "the audit store does not answer"
          runbook: docs/alerts.md#quoratepostgresdown
      - alert: QuorateStoreTampering
        expr: 'max by (job) (increase(quorate_alerts_total{alert="store_tampering"}[10m])) > 0'
        labels:
          severity: critical
        annotations:
          summary: "somebody wrote to the log's store or to the audit store past all nodes"
          runbook: docs/alerts.md#quoratestoretampering
      - alert: QuorateStoreRollback
        expr: 'max by (job) (increase(quorate_alerts_total{alert="store_rollback"}[10m])) > 0'
        labels:
          severity: critical
        annotations:
          summary: "a store is older than what nodes have seen"
          runbook: docs/alerts.md#quoratestorerollback
      - alert: QuorateLogUnavailable
        expr: 'min by (job, instance) (quorate_store_up{store="board"}) == 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "a node cannot reach the log: no store, or no quorum of PBFT"
          runbook: docs/alerts.md#quoratelogunavailable
      - alert: QuorateViewChanges
        expr: 'sum by (job, instance) (increase(quorate_consensus_view_changes_total{cause=~"slow|lie"}[10m])) >= 6'
        labels:
          severity: warning
        annotations:
          summary: "PBFT replaces its primary again and again"
          runbook: docs/alerts.md#quorateviewchanges
      - alert: QuorateReplicaQuiet
        expr: 'max by (job, instance) (quorate_consensus_quiet) == 1'
        labels:
          severity: warning
        annotations:
          summary: "a node casts no vote in PBFT, for its disk is old"
          runbook: docs/alerts.md#quoratereplicaquiet
      - alert: QuorateStoreQuota
        expr: 'max by (job, endpoint) (quorate_etcd_db_size_bytes / quorate_etcd_db_quota_bytes) > 0.8'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "a member of etcd has used more than 80 % of its quota"
          runbook: docs/alerts.md#quoratestorequota
      - alert: QuorateCollectionFailed
        expr: 'max by (job, instance) (increase(quorate_collection_failures_total[2h])) > 0'
        labels:
          severity: warning
        annotations:
          summary: "old rows could not be archived"
          runbook: docs/alerts.md#quoratecollectionfailed
      - alert: QuorateAuditLag
        expr: 'max by (job) (quorate_board_revision) - max by (job) (quorate_audit_revision) > 1000'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the audit record is more than 1000 revisions behind the log"
          runbook: docs/alerts.md#quorateauditlag
  - name: Nodes
    rules:
      - alert: QuorateNodeDown
        expr: 'up{job="quorate"} == 0'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "a node does not answer"
          runbook: docs/alerts.md#quoratenodedown
      - alert: QuorateNotReady
        expr: 'min by (job, instance) (quorate_ready) == 0'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "a node is not ready; its /ready says why"
          runbook: docs/alerts.md#quoratenotready
      - alert: QuorateSigningStopped
        expr: 'max by (job, instance) (quorate_signing_stopped) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "a node signs nothing"
          runbook: docs/alerts.md#quoratesigningstopped
      - alert: QuorateNewerSelf
        expr: 'max by (job, instance) (increase(quorate_alerts_total{alert="newer_self"}[10m])) > 0'
        labels:
          severity: critical
        annotations:
          summary: "two processes run one trustee"
          runbook: docs/alerts.md#quoratenewerself
      - alert: QuorateQuarantine
        expr: 'max by (job, instance) (increase(quorate_alerts_total{alert="quarantine"}[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: "a node's journal was lost or is old: it signs nothing for a while"
          runbook: docs/alerts.md#quoratequarantine
      - alert: QuorateClockSkew
        expr: 'max by (job, instance) (increase(quorate_alerts_total{alert="clock"}[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: "two clocks are further apart than the rules allow"
          runbook: docs/alerts.md#quorateclockskew
      - alert: QuorateCertificateExpiry
        expr: 'min by (job, instance, certificate) (quorate_certificate_expiry_seconds) < 7 * 86400'
        labels:
          severity: warning
        annotations:
          summary: "a certificate runs out within a week"
          runbook: docs/alerts.md#quoratecertificateexpiry
      - alert: QuorateCrlExpiry
        expr: 'min by (job, instance) (quorate_crl_expiry_seconds) < 2 * 86400'
        labels:
          severity: warning
        annotations:
          summary: "a revocation list runs out within two days; then all of its CA's certificates are refused"
          runbook: docs/alerts.md#quoratecrlexpiry
      - alert: QuorateCertificatesNotTaken
        expr: 'max by (job, instance) (increase(quorate_alerts_total{alert="certificates_not_taken"}[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: "certificates on a node's disk are no good, or its own is revoked"
          runbook: docs/alerts.md#quoratecertificatesnottaken
      - alert: QuorateNoCommonVersion
        expr: 'max by (job, instance) (increase(quorate_alerts_total{alert="no_common_version"}[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: "two nodes speak no common version of the protocol"
          runbook: docs/alerts.md#quoratenocommonversion
      - alert: QuorateAlertsDropped
        expr: 'max by (job, instance) (increase(quorate_alerts_dropped_total[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: "alerts did not reach the webhook"
          runbook: docs/alerts.md#quoratealertsdropped
      - alert: QuorateLogLost
        expr: 'max by (job, instance) (increase(quorate_log_lines_lost_total[10m])) > 0'
        labels:
          severity: warning
        annotations:
          summary: "nobody reads the log, and lines of it are lost"
          runbook: docs/alerts.md#quorateloglost
