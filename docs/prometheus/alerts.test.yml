# Run with `promtool test rules alerts.test.yml`. The series have one sample a minute.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a lost quorum fires, and an election does not
    interval: 1m
    input_series:
      - { series: 'mosaik_groups_can_lose{instance="a",group="lost"}', values: 1 -1 -1 -1 1 }
      - { series: 'mosaik_groups_can_lose{instance="a",group="election"}', values: 1 1 -1 1 1 }
      - { series: 'mosaik_groups_can_lose{instance="a",group="single"}', values: 0x4 }
      - { series: 'mosaik_groups_can_lose{instance="a",group="left"}', values: 1 NaN NaN NaN NaN }
    alert_rule_test:
      - { alertname: MosaikQuorumLost, eval_time: 1m }
      - alertname: MosaikQuorumLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, group: lost }
            exp_annotations: { summary: "Group lost has no leader on a. Run `mosaik group status` there." }
      - { alertname: MosaikQuorumLost, eval_time: 4m }

  - name: only a group that should have redundancy can lack it
    interval: 1m
    input_series:
      - { series: 'mosaik_groups_can_lose{group="three"}', values: 0x10 }
      - { series: 'mosaik_groups_raft_committee_voters{group="three"}', values: 3x10 }
      - { series: 'mosaik_groups_can_lose{group="one"}', values: 0x10 }
      - { series: 'mosaik_groups_raft_committee_voters{group="one"}', values: 1x10 }
    alert_rule_test:
      - alertname: MosaikNoRedundancy
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, group: three }
            exp_annotations: { summary: Group three loses its majority if one more voter fails. }

  - name: lasting lag fires, and a burst does not
    interval: 1m
    input_series:
      - { series: 'mosaik_groups_lag{instance="a",group="slow"}', values: 2000x5 }
      - { series: 'mosaik_groups_lag{instance="a",group="burst"}', values: 0x3 2000 2000 }
      - { series: 'mosaik_streams_lag{stream="slow"}', values: 900x5 }
      - { series: 'mosaik_streams_lag{stream="burst"}', values: 0x3 900 900 }
    alert_rule_test:
      - alertname: MosaikGroupLag
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, group: slow }
            exp_annotations: { summary: a is 2000 commands behind in group slow. }
      - alertname: MosaikStreamLag
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, stream: slow }
            exp_annotations: { summary: A consumer of stream slow is 900 items behind. }

  - name: dropped items resolve, and a divergence does not
    interval: 1m
    input_series:
      - { series: 'mosaik_streams_producer_items_dropped{instance="a",stream="s"}', values: 0 0 7x20 }
      - { series: 'mosaik_groups_divergences{group="g"}', values: 0 0 1x20 }
    alert_rule_test:
      - alertname: MosaikItemsDropped
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, stream: s }
            exp_annotations: { summary: Consumers of stream s missed items from a. }
      - { alertname: MosaikItemsDropped, eval_time: 20m }
      - { alertname: MosaikStateDiverged, eval_time: 1m }
      - alertname: MosaikStateDiverged
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, group: g }
            exp_annotations: { summary: The members of group g have different states. }

  - name: a ticket that is not renewed warns, then expires
    interval: 1m
    input_series:
      - { series: 'mosaik_tickets_expiry{instance="a",ticket="old"}', values: 7200x130 }
      - { series: 'mosaik_tickets_expiry{instance="a",ticket="renewed"}', values: 7200x50 86400x80 }
    alert_rule_test:
      - { alertname: MosaikTicketExpiring, eval_time: 60m }
      - alertname: MosaikTicketExpiring
        eval_time: 90m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, ticket: old }
            exp_annotations: { summary: Ticket old of a expires in 30m 0s. }
      - { alertname: MosaikTicketExpired, eval_time: 90m }
      - { alertname: MosaikTicketExpiring, eval_time: 121m }
      - alertname: MosaikTicketExpired
        eval_time: 121m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, ticket: old }
            exp_annotations: { summary: Ticket old of a has expired. }

  - name: a lasting error fires, and a warning does not
    interval: 1m
    input_series:
      - { series: 'mosaik_problems{instance="a",kind="hung_handler",severity="error"}', values: 1x5 }
      - { series: 'mosaik_problems{instance="a",kind="hung_handler",severity="warning"}', values: 1x5 }
      - { series: 'mosaik_problems{instance="a",kind="type_mismatch",severity="error"}', values: 1 0x4 }
    alert_rule_test:
      - alertname: MosaikProblem
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, kind: hung_handler }
            exp_annotations: { summary: "a reports hung_handler. Run `mosaik inspect`." }

  - name: failing backups fire once for all servers, even while the leader changes
    interval: 1m
    input_series:
      - { series: 'mosaik_problems{instance="a",network="n",kind="overdue_backup",severity="warning"}', values: 1x7 0x10 }
      - { series: 'mosaik_problems{instance="b",network="n",kind="overdue_backup",severity="warning"}', values: 0x7 1x7 0x2 }
    alert_rule_test:
      - { alertname: MosaikBackupsFail, eval_time: 14m }
      - alertname: MosaikBackupsFail
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: critical, network: "n" }
            exp_annotations: { summary: "Backups of network n fail or are late. Run `mosaik inspect`." }
      - { alertname: MosaikBackupsFail, eval_time: 17m }

  - name: an error of a group fires until it is withdrawn
    interval: 1m
    input_series:
      - { series: 'mosaik_groups_errors{instance="a",group="forked"}', values: 0 1 1 0 }
      - { series: 'mosaik_groups_errors{instance="a",group="brief"}', values: 0 0 1 0 }
    alert_rule_test:
      - alertname: MosaikGroupError
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, group: forked }
            exp_annotations: { summary: "Group forked has an error on a. Run `mosaik group status` there." }
      - { alertname: MosaikGroupError, eval_time: 3m }

  - name: a consumer group fires once for all servers, and a burst does not
    interval: 1m
    input_series:
      - { series: 'mosaik_topics_lag{instance="a",pod="a",topic="t",consumer_group="slow"}', values: 20000x10 }
      - { series: 'mosaik_topics_lag{instance="b",pod="b",topic="t",consumer_group="slow"}', values: 20000x10 }
      - { series: 'mosaik_topics_lag{instance="a",pod="a",topic="t",consumer_group="burst"}', values: 0x7 20000x2 }
      - { series: 'mosaik_problems{instance="a",pod="a",kind="stalled_consumer_group"}', values: 1x5 0x4 }
      - { series: 'mosaik_problems{instance="b",pod="b",kind="stalled_consumer_group"}', values: 0x5 1x4 }
    alert_rule_test:
      - alertname: MosaikConsumerGroupLag
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, topic: t, consumer_group: slow }
            exp_annotations: { summary: "Consumer group slow of topic t is 20000 items behind." }
      - alertname: MosaikConsumerGroupStalled
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, kind: stalled_consumer_group }
            exp_annotations: { summary: "A consumer group finishes no items. Run `mosaik topic list`." }

  - name: an unfinished repair fires once for all servers, and a short or paused one does not
    interval: 1m
    input_series:
      - { series: 'mosaik_servers_plan{instance="a",network="stuck",state="waiting"}', values: 1x7 0x7 }
      - { series: 'mosaik_servers_plan{instance="b",network="stuck",state="moving"}', values: 0x7 1x7 }
      - { series: 'mosaik_servers_plan{instance="c",network="short",state="moving"}', values: 0x12 1x2 }
      - { series: 'mosaik_servers_plan{instance="d",network="paused",state="paused"}', values: 1x15 }
    alert_rule_test:
      - alertname: MosaikRepairStuck
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, network: stuck }
            exp_annotations: { summary: "The servers have not finished a repair. `mosaik keeper list` says why." }
