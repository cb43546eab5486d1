# This configuration groups related alerts and shows them in Alertmanager's web interface.
# Nobody is notified until you add a notification method to the receiver `operators`
# (https://prometheus.io/docs/alerting/latest/configuration/).
#
# An alert that a node sends directly has the label `cluster`, and the same alert from
# Prometheus does not. Grouping by `alertname` alone makes the two a single incident. If you
# monitor several clusters, give each Prometheus the external label `cluster`, and group by that
# label too.
route:
  receiver: operators
  group_by: [alertname]
  group_wait: 5s
  group_interval: 1m
  repeat_interval: 4h
  routes:
    # Send critical alerts immediately.
    - matchers: [severity="critical"]
      receiver: operators
      group_wait: 0s

inhibit_rules:
  # Do not also report that a node is not ready when it is down.
  - source_matchers: [alertname="QuorateNodeDown"]
    target_matchers: [alertname="QuorateNotReady"]
    equal: [instance]

receivers:
  - name: operators
