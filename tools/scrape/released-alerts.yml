# A copy of the rules of release 0.3.0, which operators may still use. Do not change it.
#
# The alerting rules for a Quorate cluster. docs/alerts.md says what each alert means and
# what to do about it.
# The unit tests are in alerts_test.yml, and tools/check-alerts runs them.
#
# Every node counts the same events of the replicated log. The rules therefore take the
# maximum over the nodes, because a sum would count each event once for each node.
#
# `increase` misses what a node has counted before its first scrape, so a rule for an event also
# asks for the age of the alert or of the process. `last_over_time` keeps the alert from ending and
# firing again when a scrape fails. Nodes before 0.3.0 export no age of an alert.
groups:
  - name: Trustees and ballots
    rules:
      - alert: QuorateHighByzantineRate
        expr: 'max by (job) (sum by (job, instance) (increase(quorate_votes_rejected_byzantine_total[1m]))) > 10'
        labels:
          severity: critical
        annotations:
          summary: "More than 10 votes or peer messages a minute prove misbehaviour or lead to an accusation."
          runbook: docs/alerts.md#quoratehighbyzantinerate
      - alert: QuorateMisbehaviour
        expr: |
          max by (job) (increase(quorate_alerts_total{alert="misbehaviour"}[5m])) > 0
          or min by (job) (last_over_time(quorate_alert_age_seconds{alert="misbehaviour"}[5m])) < 300
        labels:
          severity: critical
        annotations:
          summary: "A trustee was caught misbehaving. Run quorate violations to see the evidence."
          runbook: docs/alerts.md#quoratemisbehaviour
      - alert: QuorateTransactionAborted
        expr: |
          max by (job) (increase(quorate_transactions_aborted_byzantine_total[5m])) > 0
          or min by (job) (last_over_time(quorate_alert_age_seconds{alert="transaction_aborted"}[5m])) < 300
        labels:
          severity: critical
        annotations:
          summary: "A ballot ended as ABORTED_BYZANTINE because a trustee misbehaved."
          runbook: docs/alerts.md#quoratetransactionaborted
      - alert: QuorateLowReputation
        expr: 'max by (job) (count by (job, instance) (quorate_peer_reputation < 0.5)) > 5'
        labels:
          severity: warning
        annotations:
          summary: "More than 5 trustees have a reputation below 0.5."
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
          summary: "Nodes receive fewer than half as many votes as an hour ago."
          runbook: docs/alerts.md#quoratevoteratedrop
      - alert: QuorateVoteWanted
        expr: 'max by (job, instance) (quorate_votes_wanted) > 0'
        labels:
          severity: info
        annotations:
          summary: "Other trustees have opened ballots on which this trustee has not voted."
          runbook: docs/alerts.md#quoratevotewanted
  - name: Policy
    rules:
      - alert: QuoratePaused
        expr: 'max by (job, instance) (quorate_policy_trouble{trouble="paused"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A trustee is paused, so its node approves, votes for and decides nothing."
          runbook: docs/alerts.md#quoratepaused
      - alert: QuoratePolicyInvalid
        expr: 'max by (job, instance) (quorate_policy_trouble{trouble="policy_invalid"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "A node's policy file is missing or has a mistake."
          runbook: docs/alerts.md#quoratepolicyinvalid
      - alert: QuorateAutomationStopped
        expr: 'max by (job, instance) (quorate_policy_trouble{trouble="automation_stopped"}) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A watcher or a callback cannot work, so its node does not approve automatically."
          runbook: docs/alerts.md#quorateautomationstopped
      - alert: QuoratePolicyRefused
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="policy_refused"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="policy_refused"}[10m])) < 600
        labels:
          severity: warning
        annotations:
          summary: "A trustee's policy has refused a request, an approval or a vote."
          runbook: docs/alerts.md#quoratepolicyrefused
      - alert: QuorateEventUnpaid
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="event_unpaid"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="event_unpaid"}[10m])) < 600
        labels:
          severity: warning
        annotations:
          summary: "A watcher has found a final event that it cannot pay."
          runbook: docs/alerts.md#quorateeventunpaid
      - alert: QuoratePaymentAnomaly
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="payment_anomaly"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="payment_anomaly"}[10m])) < 600
        labels:
          severity: warning
        annotations:
          summary: "A request has a look-alike payee or an unusually large amount."
          runbook: docs/alerts.md#quoratepaymentanomaly
      - alert: QuorateTrusteeAnomaly
        expr: 'max by (job, node_id, signal) (quorate_trustee_signal) > 0'
        labels:
          severity: info
        annotations:
          summary: "A trustee votes differently than it used to."
          runbook: docs/alerts.md#quoratetrusteeanomaly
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
          summary: "The 99th percentile of the time from reservation to confirmation exceeds 5 s plus twice the chain's finality time."
          runbook: docs/alerts.md#quoratesubmissionlatency
      - alert: QuorateWaitsForMoney
        expr: 'max by (job) (quorate_requests_unfunded) > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "An approved request waits, because the account has too little money or its balance cannot be read."
          runbook: docs/alerts.md#quoratewaitsformoney
      - alert: QuorateSubmissionFailed
        expr: |
          max by (job) (increase(quorate_alerts_total{alert="submission_failed"}[10m])) > 0
          or min by (job) (last_over_time(quorate_alert_age_seconds{alert="submission_failed"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "A submission failed, was undone or cannot be sent. It may still be paid, so check its state before you vote again."
          runbook: docs/alerts.md#quoratesubmissionfailed
      - alert: QuorateSubmissionStuck
        # On a chain with attempts, only the nodes know which waits are normal.
        expr: 'max by (job) (min_over_time(quorate_chain_trouble{trouble=~"payment_stuck|fee_too_high|nonce_blocked"}[30s])) > 0 or (max by (job) (quorate_submission_age_seconds) > 300 + 2 * max by (job) (quorate_chain_finality_seconds) unless max by (job) (quorate_chain_trouble{trouble="payment_stuck"}))'
        labels:
          severity: critical
        annotations:
          summary: "A decided ballot is taking too long to be confirmed. It will still be paid, so do not vote for it under another tx_id. If the chain has undone final blocks, run `quorate chain repair --config FILE` with that node's configuration."
          runbook: docs/alerts.md#quoratesubmissionstuck
      - alert: QuorateOrphanSubmission
        expr: |
          max by (job) (increase(quorate_alerts_total{alert="orphan_submission"}[10m])) > 0
          or min by (job) (last_over_time(quorate_alert_age_seconds{alert="orphan_submission"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "The paying account sent a transaction that the cluster did not decide."
          runbook: docs/alerts.md#quorateorphansubmission
      - alert: QuorateNonceTaken
        expr: |
          max by (job) (increase(quorate_alerts_total{alert="nonce_taken"}[10m])) > 0
          or min by (job) (last_over_time(quorate_alert_age_seconds{alert="nonce_taken"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "An unexpected transaction used a nonce that was reserved for a ballot."
          runbook: docs/alerts.md#quoratenoncetaken
  - name: The chain
    rules:
      - alert: QuorateFinalityBroken
        expr: 'max by (job) (quorate_chain_trouble{trouble="finality_broken"}) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "A block that was final has been replaced by a different block."
          runbook: docs/alerts.md#quoratefinalitybroken
      - alert: QuorateAccountWrong
        expr: 'max by (job) (quorate_chain_trouble{trouble="account_wrong"}) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "The paying account does not match the rules, so the node approves no payment."
          runbook: docs/alerts.md#quorateaccountwrong
      - alert: QuorateEndpointsDisagree
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="endpoints_disagree"}) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "Two chain endpoints of a node show different final blocks."
          runbook: docs/alerts.md#quorateendpointsdisagree
      - alert: QuorateChainUnavailable
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble=~"away|stale"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "None of a node's chain endpoints answers, or all of them show an old block."
          runbook: docs/alerts.md#quoratechainunavailable
      - alert: QuorateTooFewTrustees
        expr: 'max by (job) (quorate_not_ready{cause="too_few_trustees"}) > 0'
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "So many trustees are banned that fewer than t can vote."
          runbook: docs/alerts.md#quoratetoofewtrustees
      - alert: QuorateEndpointRefuses
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="refused"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "A chain endpoint refuses a request that a payment needs."
          runbook: docs/alerts.md#quorateendpointrefuses
      - alert: QuorateRateLimited
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="rate_limited"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "A rate limit or the request budget delays a node's requests to the chain."
          runbook: docs/alerts.md#quorateratelimited
      - alert: QuorateEndpointLeftOut
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="endpoint_left_out"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "A chain endpoint lags, runs ahead, is unreachable, or serves a different chain."
          runbook: docs/alerts.md#quorateendpointleftout
      - alert: QuorateFinalityLate
        expr: 'max by (job) (quorate_chain_trouble{trouble="finality_late"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "Blocks are not becoming final in the usual time. Payments are still sent, but they are confirmed later."
          runbook: docs/alerts.md#quoratefinalitylate
      - alert: QuorateMoneyLeftBehind
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="money_left_behind"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "The trustees have money that no payment will use, such as at the address of an earlier epoch."
          runbook: docs/alerts.md#quoratemoneyleftbehind
      - alert: QuorateNoFeeEstimate
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="no_fee_estimate"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "No endpoint estimates fees, so payments start at the lowest rate and can be slow."
          runbook: docs/alerts.md#quoratenofeeestimate
      - alert: QuorateWalletLow
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="wallet_low"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "A node's gas wallet can pay for fewer than 50 payments."
          runbook: docs/alerts.md#quoratewalletlow
      - alert: QuorateWalletShared
        expr: 'max by (job, instance) (quorate_chain_trouble{trouble="wallet_shared"}) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "Another program or node sends transactions from a node's gas wallet."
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
          summary: "The audit store does not answer."
          runbook: docs/alerts.md#quoratepostgresdown
      - alert: QuorateStoreTampering
        expr: |
          max by (job) (increase(quorate_alerts_total{alert="store_tampering"}[10m])) > 0
          or min by (job) (last_over_time(quorate_alert_age_seconds{alert="store_tampering"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "The replicated log or the audit store contains data that no node wrote, or two nodes hold different logs."
          runbook: docs/alerts.md#quoratestoretampering
      - alert: QuorateStoreRollback
        expr: |
          max by (job) (increase(quorate_alerts_total{alert="store_rollback"}[10m])) > 0
          or min by (job) (last_over_time(quorate_alert_age_seconds{alert="store_rollback"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "The store of the replicated log or the audit store has lost data that the nodes have already seen."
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
          summary: "PBFT has replaced its primary at least six times in ten minutes."
          runbook: docs/alerts.md#quorateviewchanges
      - alert: QuorateReplicaQuiet
        expr: 'max by (job, instance) (quorate_consensus_quiet) == 1'
        labels:
          severity: warning
        annotations:
          summary: "A node has lost the record of its PBFT votes, and does not count towards the quorum for now."
          runbook: docs/alerts.md#quoratereplicaquiet
      - alert: QuorateStoreQuota
        expr: 'max by (job, endpoint) (quorate_etcd_db_size_bytes / quorate_etcd_db_quota_bytes) > 0.8'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "An etcd member uses more than 80 % of its quota."
          runbook: docs/alerts.md#quoratestorequota
      - alert: QuorateCollectionFailed
        expr: |
          max by (job, instance) (increase(quorate_collection_failures_total[2h])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="collection_failed"}[2h])) < 7200
        labels:
          severity: warning
        annotations:
          summary: "A node could not archive old rows of the audit record."
          runbook: docs/alerts.md#quoratecollectionfailed
      - alert: QuorateAuditLag
        expr: 'max by (job) (quorate_board_revision) - max by (job) (quorate_audit_revision) > 1000'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The audit record is more than 1000 revisions behind the replicated log."
          runbook: docs/alerts.md#quorateauditlag
  - name: Nodes
    rules:
      - alert: QuorateNodeDown
        expr: 'up{job="quorate"} == 0'
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape a node."
          runbook: docs/alerts.md#quoratenodedown
      - alert: QuorateDiskLow
        expr: 'max by (job, instance) (quorate_disk_low) > 0'
        for: 10s
        labels:
          severity: warning
        annotations:
          summary: "A disk of a node is full or nearly full."
          runbook: docs/alerts.md#quoratedisklow
      - alert: QuorateNotReady
        expr: 'min by (job, instance) (quorate_ready) == 0'
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A node has not been ready for two minutes. Its /ready lists the causes."
          runbook: docs/alerts.md#quoratenotready
      - alert: QuorateSigningStopped
        expr: 'max by (job, instance) (quorate_signing_stopped) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A node has stopped signing votes and decisions. Its /ready says why."
          runbook: docs/alerts.md#quoratesigningstopped
      - alert: QuorateNewerSelf
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="newer_self"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="newer_self"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "Two processes run with the keys of the same trustee."
          runbook: docs/alerts.md#quoratenewerself
      - alert: QuorateQuarantine
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="quarantine"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="quarantine"}[10m])) < 600
        labels:
          severity: warning
        annotations:
          summary: "A node's journal was lost or is old, so the node signs nothing until its quarantine ends."
          runbook: docs/alerts.md#quoratequarantine
      - alert: QuorateClockSkew
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="clock"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="clock"}[10m])) < 600
        labels:
          severity: warning
        annotations:
          summary: "The clocks of two nodes differ by more than the rules allow."
          runbook: docs/alerts.md#quorateclockskew
      - alert: QuorateCertificateExpiry
        expr: 'min by (job, instance, certificate) (quorate_certificate_expiry_seconds) < 7 * 86400'
        labels:
          severity: warning
        annotations:
          summary: "A TLS certificate expires within a week."
          runbook: docs/alerts.md#quoratecertificateexpiry
      - alert: QuorateCrlExpiry
        expr: 'min by (job, instance) (quorate_crl_expiry_seconds) < 2 * 86400'
        labels:
          severity: warning
        annotations:
          summary: "A revocation list expires within two days. After that, nodes refuse all certificates of its CA."
          runbook: docs/alerts.md#quoratecrlexpiry
      - alert: QuorateKeyFileChanged
        expr: 'max by (job, instance) (quorate_key_files_changed) > 0'
        labels:
          severity: critical
        annotations:
          summary: "A key file no longer holds the key with which the node signs."
          runbook: docs/alerts.md#quoratekeyfilechanged
      - alert: QuorateCertificatesNotTaken
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="certificates_not_taken"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="certificates_not_taken"}[10m])) < 600
        labels:
          severity: warning
        annotations:
          summary: "The TLS files on a node's disk are invalid, or the node's own certificate is revoked."
          runbook: docs/alerts.md#quoratecertificatesnottaken
      - alert: QuorateNoCommonVersion
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="no_common_version"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="no_common_version"}[10m])) < 600
        labels:
          severity: warning
        annotations:
          summary: "Two nodes have no protocol version in common, so they cannot connect."
          runbook: docs/alerts.md#quoratenocommonversion
      - alert: QuorateAlertsDropped
        expr: |
          max by (job, instance) (increase(quorate_alerts_dropped_total[10m])) > 0
          or max by (job, instance) (last_over_time(quorate_alerts_dropped_total[10m])) > 0
            and on (job, instance) time() - last_over_time(quorate_start_time_seconds[10m]) < 600
        labels:
          severity: warning
        annotations:
          summary: "A node dropped alerts that it could not deliver to the webhook."
          runbook: docs/alerts.md#quoratealertsdropped
      - alert: QuorateLogLost
        expr: |
          max by (job, instance) (increase(quorate_log_lines_lost_total[10m])) > 0
          or max by (job, instance) (last_over_time(quorate_log_lines_lost_total[10m])) > 0
            and on (job, instance) time() - last_over_time(quorate_start_time_seconds[10m]) < 600
        labels:
          severity: warning
        annotations:
          summary: "A node is dropping lines of its log output because they are not read fast enough."
          runbook: docs/alerts.md#quorateloglost
