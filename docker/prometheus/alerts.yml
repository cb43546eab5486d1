# The alerting rules for a Quorate cluster. docs/alerts.md says what each alert means and
# what to do about it.
# The unit tests are in alerts_test.yml, and tools/check-alerts runs them.
#
# A node judges its own conditions, including how long each must last. The rules that read
# quorate_alert_firing only repeat that judgement, so they have no threshold and no `for`. They are
# silent for a node that does not export this metric, so upgrade your nodes before this file.
#
# One scrape job can hold several accounts, and each instance serves one of them. Every rule keeps
# the label `instance` or `cluster_id`, so that a healthy account cannot hide another one's problem.
#
# `increase` misses what a node has counted before its first scrape, so a rule for an event also
# asks for the age of the alert or of the process. `last_over_time` keeps the alert from ending and
# firing again when a scrape fails. Nodes before 0.3.0 export no age of an alert.
groups:
  - name: The account
    rules:
      - alert: QuorateCannotPay
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="cannot_pay"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "The account has been unable to pay for three minutes, as far as this node can see. The first line of quorate doctor says whom to call."
          runbook: docs/alerts.md#quoratecannotpay
      - alert: QuoratePeerPaused
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="peer_pause"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "Another trustee has paused. Ask that trustee why before you approve anything."
          runbook: docs/alerts.md#quoratepeerpaused
      - alert: QuoratePeerCannotSign
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="peer_cannot_sign"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "Another trustee's node has been unreachable or unable to sign for three minutes."
          runbook: docs/alerts.md#quoratepeercannotsign
      - alert: QuorateNeedsAttention
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="needs_attention"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A node reports the condition {{ $labels.condition }}. Run quorate doctor to see what to do."
          runbook: docs/alerts.md#quorateneedsattention
  - name: Trustees and ballots
    rules:
      - alert: QuorateHighByzantineRate
        expr: 'sum by (job, instance) (increase(quorate_votes_rejected_byzantine_total[1m])) > 10'
        labels:
          severity: critical
        annotations:
          summary: "More than 10 votes or peer messages a minute prove misbehaviour or lead to an accusation."
          runbook: docs/alerts.md#quoratehighbyzantinerate
      - alert: QuorateMisbehaviour
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="misbehaviour"}[5m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="misbehaviour"}[5m])) < 300
        labels:
          severity: critical
        annotations:
          summary: "A trustee was caught misbehaving. Run quorate violations to see the evidence."
          runbook: docs/alerts.md#quoratemisbehaviour
      - alert: QuorateTransactionAborted
        expr: |
          max by (job, instance) (increase(quorate_transactions_aborted_byzantine_total[5m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="transaction_aborted"}[5m])) < 300
        labels:
          severity: critical
        annotations:
          summary: "A ballot ended as ABORTED_BYZANTINE because a trustee misbehaved."
          runbook: docs/alerts.md#quoratetransactionaborted
      - alert: QuorateLowReputation
        expr: 'count by (job, instance) (quorate_peer_reputation < 0.5) > 5'
        labels:
          severity: warning
        annotations:
          summary: "More than 5 trustees have a reputation below 0.5."
          runbook: docs/alerts.md#quoratelowreputation
      - alert: QuorateVoteRateDrop
        expr: |
          sum by (job, instance) (rate(quorate_votes_received_total[10m]))
            < 0.5 * sum by (job, instance) (rate(quorate_votes_received_total[10m] offset 1h))
          and
          sum by (job, instance) (rate(quorate_votes_received_total[10m] offset 1h)) > 0.1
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
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="paused"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A trustee is paused, so its node approves, votes for and decides nothing."
          runbook: docs/alerts.md#quoratepaused
      - alert: QuoratePolicyInvalid
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="policy_invalid"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "A node's policy file is missing or has a mistake."
          runbook: docs/alerts.md#quoratepolicyinvalid
      - alert: QuorateAutomationStopped
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="automation_stopped"}) > 0'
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
        expr: 'max by (job, instance, node_id, signal) (quorate_trustee_signal) > 0'
        labels:
          severity: info
        annotations:
          summary: "A trustee votes differently than it used to."
          runbook: docs/alerts.md#quoratetrusteeanomaly
  - name: Submissions
    rules:
      - alert: QuorateSubmissionLatency
        # A payment may wait for a node that restarts. After its own restart, a node reports a
        # finality time of 0 until it has measured one.
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(quorate_submission_latency_seconds_bucket[5m])))
            > 5 + 2 * max by (job, instance) (quorate_chain_finality_seconds)
          unless on (job, instance) (
            last_over_time(quorate_trustee_state{state="unreachable"}[10m])
            unless on (job, instance) quorate_alert_firing{alert="peer_cannot_sign"} > 0
          )
          unless on (job, instance) (quorate_chain_finality_seconds == 0 and on (job, instance) quorate_chain_height)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile of the time from reservation to confirmation exceeds 5 s plus twice the chain's finality time."
          runbook: docs/alerts.md#quoratesubmissionlatency
      - alert: QuorateWaitsForMoney
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="waits_for_money"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "An approved request waits, because the account has too little money or its balance cannot be read."
          runbook: docs/alerts.md#quoratewaitsformoney
      - alert: QuorateSubmissionFailed
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="submission_failed"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="submission_failed"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "A submission failed, was undone or cannot be sent. It may still be paid, so check its state before you vote again."
          runbook: docs/alerts.md#quoratesubmissionfailed
      - alert: QuorateSubmissionStuck
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="submission_stuck"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "A decided ballot is taking too long to be confirmed. It will still be paid, so do not vote for it under another tx_id. If the chain has undone final blocks, run `quorate chain repair --config FILE` with that node's configuration."
          runbook: docs/alerts.md#quoratesubmissionstuck
      - alert: QuorateOrphanSubmission
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="orphan_submission"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="orphan_submission"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "The paying account sent a transaction that the cluster did not decide."
          runbook: docs/alerts.md#quorateorphansubmission
      - alert: QuorateNonceTaken
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="nonce_taken"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="nonce_taken"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "An unexpected transaction used a nonce that was reserved for a ballot."
          runbook: docs/alerts.md#quoratenoncetaken
  - name: The chain
    rules:
      - alert: QuorateFinalityBroken
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="finality_broken"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "A block that was final has been replaced by a different block."
          runbook: docs/alerts.md#quoratefinalitybroken
      - alert: QuorateAccountWrong
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="account_wrong"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "The paying account does not match the rules, so the node approves no payment."
          runbook: docs/alerts.md#quorateaccountwrong
      - alert: QuorateEndpointsDisagree
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="endpoints_disagree"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "Two chain endpoints of a node show different final blocks."
          runbook: docs/alerts.md#quorateendpointsdisagree
      - alert: QuorateChainUnavailable
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="chain_unavailable"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "None of a node's chain endpoints answers, or all of them show an old block."
          runbook: docs/alerts.md#quoratechainunavailable
      - alert: QuorateTooFewTrustees
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="too_few_trustees"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "So many trustees are banned that fewer than t can vote."
          runbook: docs/alerts.md#quoratetoofewtrustees
      - alert: QuorateEndpointRefuses
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="endpoint_refuses"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A chain endpoint refuses a request that a payment needs."
          runbook: docs/alerts.md#quorateendpointrefuses
      - alert: QuorateRateLimited
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="rate_limited"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A rate limit or the request budget delays a node's requests to the chain."
          runbook: docs/alerts.md#quorateratelimited
      - alert: QuorateEndpointLeftOut
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="endpoint_left_out"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A chain endpoint lags, runs ahead, is unreachable, or serves a different chain."
          runbook: docs/alerts.md#quorateendpointleftout
      - alert: QuorateFinalityLate
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="finality_late"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "Blocks are not becoming final in the usual time. Payments are still sent, but they are confirmed later."
          runbook: docs/alerts.md#quoratefinalitylate
      - alert: QuorateMoneyLeftBehind
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="money_left_behind"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "The trustees have money that no payment will use, such as at the address of an earlier epoch."
          runbook: docs/alerts.md#quoratemoneyleftbehind
      - alert: QuorateNoFeeEstimate
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="no_fee_estimate"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "No endpoint estimates fees, so payments start at the lowest rate and can be slow."
          runbook: docs/alerts.md#quoratenofeeestimate
      - alert: QuorateWalletLow
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="wallet_low"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A node's gas wallet can pay for fewer than 50 payments."
          runbook: docs/alerts.md#quoratewalletlow
      - alert: QuorateWalletShared
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="wallet_shared"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "Another program or node sends transactions from a node's gas wallet."
          runbook: docs/alerts.md#quoratewalletshared
  - name: Stores
    rules:
      - alert: QuorateEtcdUnhealthy
        # A node that has just started may not have reached etcd yet.
        expr: |
          (
            min by (job, instance, endpoint) (quorate_etcd_member_up) == 0
            or
            (min by (job, instance) (quorate_store_up{store="board"}) == 0 and on (job, instance) quorate_etcd_member_up)
          )
          unless on (job, instance) time() - quorate_start_time_seconds < 60
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "An etcd member does not answer or has raised an alarm."
          runbook: docs/alerts.md#quorateetcdunhealthy
      - alert: QuoratePostgresDown
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="audit_unavailable"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "The audit store does not answer."
          runbook: docs/alerts.md#quoratepostgresdown
      - alert: QuorateStoreTampering
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="store_tampering"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="store_tampering"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "The replicated log or the audit store contains data that no node wrote, or two nodes hold different logs."
          runbook: docs/alerts.md#quoratestoretampering
      - alert: QuorateStoreRollback
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="store_rollback"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="store_rollback"}[10m])) < 600
        labels:
          severity: critical
        annotations:
          summary: "The store of the replicated log or the audit store has lost data that the nodes have already seen."
          runbook: docs/alerts.md#quoratestorerollback
      - alert: QuorateLogUnavailable
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="board_unavailable"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "A node cannot reach the replicated log, because its store does not answer or PBFT has no quorum."
          runbook: docs/alerts.md#quoratelogunavailable
      - alert: QuorateViewChanges
        # PBFT rightly replaces a primary that is down, as each node is during a rolling upgrade.
        expr: |
          sum by (job, instance) (increase(quorate_consensus_view_changes_total{cause=~"slow|lie"}[10m])) >= 6
          unless on (job, instance) (
            last_over_time(quorate_trustee_state{state="unreachable"}[10m])
            unless on (job, instance) quorate_alert_firing{alert="peer_cannot_sign"} > 0
          )
          or sum by (job, instance) (increase(quorate_consensus_view_changes_total{cause="lie"}[10m])) >= 6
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
        expr: 'max by (job, instance, endpoint) (quorate_etcd_db_size_bytes / quorate_etcd_db_quota_bytes) > 0.8'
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
        # The node that writes the record may itself be behind, so the rule compares the nodes of
        # one account. They have the same cluster id.
        expr: |
          max by (job, cluster_id) (quorate_board_revision * on (job, instance) group_right quorate_rules_info)
            - max by (job, cluster_id) (quorate_audit_revision * on (job, instance) group_right quorate_rules_info) > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The audit record is more than 1000 revisions behind the replicated log."
          runbook: docs/alerts.md#quorateauditlag
  - name: Nodes
    rules:
      - alert: QuorateNodeDown
        # A restart or an upgrade may take two minutes.
        expr: 'up{job="quorate"} == 0'
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus has been unable to scrape a node for three minutes."
          runbook: docs/alerts.md#quoratenodedown
      - alert: QuorateDiskLow
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="disk_low"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A disk of a node is full or nearly full."
          runbook: docs/alerts.md#quoratedisklow
      - alert: QuorateBackupOverdue
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="backup_overdue"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A node's scheduled backup is overdue."
          runbook: docs/alerts.md#quoratebackupoverdue
      - alert: QuorateNotReady
        expr: 'min by (job, instance) (quorate_ready) == 0'
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "A node has not been ready for three minutes. Its /ready lists the causes."
          runbook: docs/alerts.md#quoratenotready
      - alert: QuorateSigningStopped
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="signing_stopped"}) > 0'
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
          or max by (job, instance, account, condition) (quorate_alert_firing{alert="clock"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "The clocks of two nodes differ by more than the rules allow."
          runbook: docs/alerts.md#quorateclockskew
      - alert: QuorateCertificateExpiry
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="certificate_expiry"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A TLS certificate expires within a week."
          runbook: docs/alerts.md#quoratecertificateexpiry
      - alert: QuorateCrlExpiry
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="crl_expiry"}) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A revocation list expires within two days. After that, nodes refuse all certificates of its CA."
          runbook: docs/alerts.md#quoratecrlexpiry
      - alert: QuorateKeyFileChanged
        expr: 'max by (job, instance, account, condition) (quorate_alert_firing{alert="key_file_changed"}) > 0'
        labels:
          severity: critical
        annotations:
          summary: "A key file no longer holds the key with which the node signs."
          runbook: docs/alerts.md#quoratekeyfilechanged
      - alert: QuorateTaskFailed
        expr: 'max by (job, instance, task) (quorate_task_failed) > 0'
        labels:
          severity: warning
        annotations:
          summary: "A background task of a node has panicked or ended early."
          runbook: docs/alerts.md#quoratetaskfailed
      - alert: QuorateCertificatesNotTaken
        expr: |
          max by (job, instance) (increase(quorate_alerts_total{alert="certificates_not_taken"}[10m])) > 0
          or min by (job, instance) (last_over_time(quorate_alert_age_seconds{alert="certificates_not_taken"}[10m])) < 600
          or max by (job, instance, account, condition) (quorate_alert_firing{alert="certificates_not_taken"}) > 0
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
