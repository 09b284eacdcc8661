# Alert rules for mosaik nodes. ../metrics.md describes them, and alerts.test.yml tests them.
groups:
  - name: mosaik
    rules:
      - alert: MosaikQuorumLost
        expr: mosaik_groups_can_lose < 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.group }} has no leader on {{ $labels.instance }}. Run `mosaik group status` there."

      # Groups of one or two voters have no redundancy to lose.
      - alert: MosaikNoRedundancy
        expr: mosaik_groups_can_lose == 0 and mosaik_groups_raft_committee_voters >= 3
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} loses its majority if one more voter fails."

      - alert: MosaikGroupLag
        expr: mosaik_groups_lag > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} commands behind in group {{ $labels.group }}."

      # These errors put acknowledged writes at risk, although the group may be committing.
      - alert: MosaikGroupError
        expr: mosaik_groups_errors > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.group }} has an error on {{ $labels.instance }}. Run `mosaik group status` there."

      # A divergence does not heal, so this fires until the node restarts.
      - alert: MosaikStateDiverged
        expr: mosaik_groups_divergences > 0
        labels:
          severity: critical
        annotations:
          summary: "The members of group {{ $labels.group }} have different states."

      # The default buffer of a producer holds 1,024 items.
      - alert: MosaikStreamLag
        expr: mosaik_streams_lag > 500
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A consumer of stream {{ $labels.stream }} is {{ $value }} items behind."

      - alert: MosaikItemsDropped
        expr: increase(mosaik_streams_producer_items_dropped[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Consumers of stream {{ $labels.stream }} missed items from {{ $labels.instance }}."

      - alert: MosaikConsumerGroupLag
        expr: max by (job, namespace, network, topic, consumer_group) (mosaik_topics_lag) > 10000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Consumer group {{ $labels.consumer_group }} of topic {{ $labels.topic }} is {{ $value }} items behind."

      - alert: MosaikConsumerGroupStalled
        expr: max by (job, namespace, network, kind) (mosaik_problems{kind="stalled_consumer_group"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A consumer group finishes no items. Run `mosaik topic list`."

      # A plan that alternates between the two states is stuck too.
      - alert: MosaikRepairStuck
        expr: max without (instance, pod, state) (mosaik_servers_plan{state=~"waiting|moving"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The servers have not finished a repair. `mosaik keeper list` says why."

      # `Renewal` replaces a ticket when a third of its lifetime is left. Keep the threshold below that.
      - alert: MosaikTicketExpiring
        expr: (mosaik_tickets_expiry - time() > 0) < 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Ticket {{ $labels.ticket }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."

      - alert: MosaikTicketExpired
        expr: mosaik_tickets_expiry <= time()
        labels:
          severity: critical
        annotations:
          summary: "Ticket {{ $labels.ticket }} of {{ $labels.instance }} has expired."

      # Warnings are left out, because a peer's mistake can cause them on a healthy node.
      - alert: MosaikProblem
        expr: mosaik_problems{severity="error"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}. Run `mosaik inspect`."

      # This problem is only a warning, because the servers keep working.
      - alert: MosaikBackupsFail
        expr: sum by (network) (mosaik_problems{kind="overdue_backup"}) > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "Backups of network {{ $labels.network }} fail or are late. Run `mosaik inspect`."
