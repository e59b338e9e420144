# Alerts for Prometheus; docs/guides/alerts.md has a section for each. The chart installs them if
# monitoring.rules.enabled is true. The labels `namespace` and `sequencer_cluster` come from the PodMonitors.
groups:
  - name: sequencer-clusters
    rules:
      - alert: SequencerNoLeader
        expr: |
          max by (namespace, sequencer_cluster) (sequencer_admits) == 0
          or
          max by (namespace, sequencer_cluster) (label_replace(
            sequencer_operator_problem{kind="SequencerCluster", type="Available", reason!="Replaced"},
            "sequencer_cluster", "$1", "name", "(.+)"
          )) == 1 unless on (namespace, sequencer_cluster) sequencer_admits == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            Cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} accepts no messages: it has no
            leader, or is fenced.
          runbook_url: docs/guides/alerts.md#sequencernoleader

      - alert: SequencerMemberDown
        expr: |
          avg_over_time(
            (max by (namespace, sequencer_cluster, member) (sequencer_member_is_connected))[10m:30s]
          ) < 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            Member {{ $labels.member }} of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} is
            down.
          runbook_url: docs/guides/alerts.md#sequencermemberdown

      - alert: SequencerMemberUnhealthy
        expr: |
          (
            min by (namespace, sequencer_cluster) (sequencer_is_caught_up unless sequencer_is_voter == 0) == 0
            or
            max by (namespace, sequencer_cluster) (label_replace(
              sequencer_operator_problem{kind="SequencerCluster", type="Ready", reason!~"Updating|ChangeBlocked"},
              "sequencer_cluster", "$1", "name", "(.+)"
            )) == 1
          )
          and on (namespace, sequencer_cluster) sequencer_admits == 1
          unless on (namespace, sequencer_cluster) (
            sequencer_member_is_connected{role!="learner"} == 0 unless ignoring (member, role) sequencer_is_voter == 0
          )
          unless on (namespace, sequencer_cluster) label_replace(
            sequencer_operator_condition{kind="SequencerCluster", type="Progressing"} == 1,
            "sequencer_cluster", "$1", "name", "(.+)"
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            A member of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} runs, but does not catch
            up or is not healthy.
          runbook_url: docs/guides/alerts.md#sequencermemberunhealthy

      - alert: SequencerConnectionsRunOut
        expr: max by (namespace, sequencer_cluster) (sequencer_connections / sequencer_connections_max) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A member of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} has 80 % of the
            connections that it accepts.
          runbook_url: docs/guides/alerts.md#sequencerconnectionsrunout

      - alert: SequencerLogHeld
        expr: |
          max by (namespace, sequencer_cluster, kind, holder) (sequencer_log_held_bytes)
          > on (namespace, sequencer_cluster) group_left ()
          0.5 * max by (namespace, sequencer_cluster) (
            sequencer_commit_position_bytes - sequencer_log_start_position_bytes
          )
          and on (namespace, sequencer_cluster) (
            sequencer_disk_is_filling == 1 or sequencer_verdict{kind="disk_filling"} == 1
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The log of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} fills the disks, because
            the {{ $labels.kind }} {{ $labels.holder }} needs {{ $value | humanize1024 }}B of it.
          runbook_url: docs/guides/alerts.md#sequencerlogheld

      - alert: SequencerDiskFilling
        expr: |
          max by (namespace, sequencer_cluster, pod, instance) (
            sequencer_disk_is_filling == 1 or sequencer_verdict{kind="disk_filling"} == 1
          )
          unless on (namespace, sequencer_cluster) (
            max by (namespace, sequencer_cluster) (sequencer_log_held_bytes)
            > 0.5 * max by (namespace, sequencer_cluster) (
              sequencer_commit_position_bytes - sequencer_log_start_position_bytes
            )
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The log of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} will fill the disk of
            member {{ or $labels.pod $labels.instance }}.
          runbook_url: docs/guides/alerts.md#sequencerdiskfilling

      - alert: SequencerDiskFull
        expr: max by (namespace, sequencer_cluster, pod, instance) (sequencer_disk_is_low + sequencer_disk_is_full) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk of member {{ or $labels.pod $labels.instance }} of cluster
            {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} is full up to its reserve.
          runbook_url: docs/guides/alerts.md#sequencerdiskfull

      # This is the verdict `clock_off`, from metrics that all releases have.
      - alert: SequencerClockOff
        expr: max by (namespace, sequencer_cluster) (sequencer_clock_held_back_seconds + sequencer_clock_ahead_seconds) > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            The timestamps in the log of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} differ from the
            leader's clock by more than 5 s.
          runbook_url: docs/guides/alerts.md#sequencerclockoff

  - name: sequencer-services
    rules:
      - alert: SequencerServiceStopped
        expr: max by (namespace, service) (sequencer_service_is_stopped * sequencer_service_is_in_charge) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            Service {{ $labels.namespace }}/{{ $labels.service }} has stopped at a message that its code cannot
            process.
          runbook_url: docs/guides/alerts.md#sequencerservicestopped

      - alert: SequencerServiceSkipsInputs
        expr: |
          max by (namespace, service) (
            sum without (reason) (increase(sequencer_service_bad_inputs_total[15m])) * sequencer_service_is_in_charge
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: Service {{ $labels.namespace }}/{{ $labels.service }} has skipped inputs without handling them.
          runbook_url: docs/guides/alerts.md#sequencerserviceskipsinputs

      - alert: SequencerInvariantViolated
        expr: max by (namespace, service) (sequencer_service_violated_invariants) > 0
        labels: {severity: critical}
        annotations:
          summary: The state of service {{ $labels.namespace }}/{{ $labels.service }} violates an invariant.
          runbook_url: docs/guides/alerts.md#sequencerinvariantviolated

      # The series of a method begins with its first exception, which `increase` does not see.
      - alert: SequencerHandlerFails
        expr: |
          max by (namespace, service) (
            (
              increase(sequencer_service_failed_messages_total[15m]) > 0
              or (sequencer_service_failed_messages_total unless sequencer_service_failed_messages_total offset 15m)
            )
            and ignoring (method) sequencer_service_is_in_charge == 1
          )
        labels: {severity: warning}
        annotations:
          summary: Service {{ $labels.namespace }}/{{ $labels.service }} has refused messages because of exceptions.
          runbook_url: docs/guides/alerts.md#sequencerhandlerfails

      - alert: SequencerRequestUnanswered
        expr: |
          max by (namespace, sequencer_cluster, service) (
            sequencer_service_unanswered_request_seconds and sequencer_service_is_in_charge == 1
          ) > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A request to service {{ $labels.namespace }}/{{ $labels.service }} has had no answer for 15 minutes.
          runbook_url: docs/guides/alerts.md#sequencerrequestunanswered

      - alert: SequencerKeysRunOut
        expr: |
          max by (namespace, sequencer_cluster, service) (
            sequencer_service_keys_used_ratio and sequencer_service_is_in_charge == 1
          ) >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A caller of service {{ $labels.namespace }}/{{ $labels.service }} has used 80 % of its keys.
          runbook_url: docs/guides/alerts.md#sequencerkeysrunout

      - alert: SequencerServiceDiverged
        expr: |
          max by (namespace, service) (max_over_time(
            (sequencer_service_has_diverged * sequencer_service_is_in_charge)[10m:30s]
          )) == 1
          or
          max by (namespace, service) (label_replace(
            sequencer_operator_problem{kind="StateMachineService", type="Ready", reason="Diverged"},
            "service", "$1", "name", "(.+)"
          )) == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            Replicas of service {{ $labels.namespace }}/{{ $labels.service }} compute different outputs or
            states.
          runbook_url: docs/guides/alerts.md#sequencerservicediverged

      - alert: SequencerServiceDown
        expr: |
          (
            max by (namespace, service) (sequencer_service_is_ready * sequencer_service_is_in_charge) == 0
            or
            max by (namespace, service) (label_replace(
              sequencer_operator_problem{kind="StateMachineService", type="Available"},
              "service", "$1", "name", "(.+)"
            )) == 1
          )
          unless on (namespace, service) label_replace(sequencer_gateway_state, "service", "$1", "group", "(.+)")
          unless on (namespace, service) sequencer_service_is_stopped == 1
          unless on (namespace, service) label_replace(
            sequencer_operator_problem{kind="StateMachineService", type="Ready", reason="Diverged"} == 1,
            "service", "$1", "name", "(.+)"
          )
          unless on (namespace, service) (
            ALERTS{alertname="SequencerServiceLagging", alertstate="firing"}
            or ALERTS{alertname="SequencerServiceStuck", alertstate="firing", handler!=""}
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No replica of service {{ $labels.namespace }}/{{ $labels.service }} answers.
          runbook_url: docs/guides/alerts.md#sequencerservicedown

      # Of this alert and SequencerServiceDown, the one that knows more fires.
      - alert: SequencerServiceStuck
        expr: |
          max by (namespace, sequencer_cluster, service, handler) (
            sequencer_verdict{kind="stuck", handler!=""}
            or (
              sequencer_verdict{kind="stuck"} unless on (namespace, service) ALERTS{alertname="SequencerServiceDown"}
            )
          )
          unless on (namespace, service) ALERTS{alertname=~"SequencerServiceStopped|SequencerServiceDiverged"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            Service {{ $labels.namespace }}/{{ $labels.service }} is stuck{{ with $labels.handler }} in the handler
            {{ . }}{{ end }}, and its inputs wait.
          runbook_url: docs/guides/alerts.md#sequencerservicestuck

      # Kind and handler are no labels of the next two alerts. A change of a label would restart their minute, so a
      # service with two handlers that cost the same would never get an alert.
      - alert: SequencerServiceLagging
        expr: max by (namespace, sequencer_cluster, service) (sequencer_verdict{kind="lagging"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            Service {{ $labels.namespace }}/{{ $labels.service }} is seconds behind its
            inputs{{ range $index, $cause := printf
            `max by (handler) (sequencer_verdict{kind="lagging", namespace=%q, service=%q, handler!=""})`
            $labels.namespace $labels.service | query | sortByLabel "handler"
            }}{{ if $index }} and{{ else }}, because of{{ end }} the handler {{ $cause.Labels.handler }}{{ end }}.
          runbook_url: docs/guides/alerts.md#sequencerservicelagging

      - alert: SequencerServiceSlow
        expr: |
          max by (namespace, sequencer_cluster, service) (
            sequencer_verdict{kind=~"growing_backlog|slowing_handler|busy"}
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            Service {{ $labels.namespace }}/{{ $labels.service }} is slowing down or near its
            limit{{ range $index, $cause := printf
            `max by (handler) (sequencer_verdict{kind=~"growing_backlog|slowing_handler|busy", namespace=%q, service=%q, handler!=""})`
            $labels.namespace $labels.service | query | sortByLabel "handler"
            }}{{ if $index }} and{{ else }}, because of{{ end }} the handler {{ $cause.Labels.handler }}{{ end }}.
          runbook_url: docs/guides/alerts.md#sequencerserviceslow

      - alert: SequencerStateGrowing
        expr: max by (namespace, sequencer_cluster, service) (sequencer_verdict{kind="growing_state"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The memory of service {{ $labels.namespace }}/{{ $labels.service }} grows steadily.
          runbook_url: docs/guides/alerts.md#sequencerstategrowing

      - alert: SequencerGatewayInactive
        expr: max by (namespace, group) (sequencer_gateway_state{state="active"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The gateways {{ $labels.namespace }}/{{ $labels.group }} run, but none is active, so clients are
            not served.
          runbook_url: docs/guides/alerts.md#sequencergatewayinactive

      - alert: SequencerReplicaSlow
        expr: max by (namespace, sequencer_cluster, service, replica) (sequencer_verdict{kind="slow_replica"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Replica {{ $labels.replica }} of {{ $labels.namespace }}/{{ $labels.service }} is behind the others, or
            much slower.
          runbook_url: docs/guides/alerts.md#sequencerreplicaslow

      # Only for gateways, and for replicas of which the leader has no samples, such as those of earlier releases.
      - alert: SequencerReplicaLags
        expr: |
          max by (namespace, service, replica) (
            sequencer_service_lag_bytes > 1048576 and sequencer_service_is_in_charge == 1
          )
          unless on (namespace, service, replica) sequencer_replica_behind_seconds
          or
          max by (namespace, service, replica) (label_replace(label_replace(
            sequencer_gateway_lag_bytes, "service", "$1", "group", "(.+)"), "replica", "$1", "name", "(.+)"
          )) > 1048576
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Replica {{ $labels.replica }} of {{ $labels.namespace }}/{{ $labels.service }} is
            {{ $value | humanize1024 }}B behind the log.
          runbook_url: docs/guides/alerts.md#sequencerreplicalags

      - alert: SequencerSaveFails
        expr: |
          max by (namespace, service, replica) (
            sequencer_service_save_is_failing
            or label_replace(label_replace(
              sequencer_gateway_save_is_failing == 1 or sequencer_fix_save_is_failing,
              "service", "$1", "group", "(.+)"), "replica", "$1", "name", "(.+)"
            )
          ) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Replica {{ $labels.replica }} of {{ $labels.namespace }}/{{ $labels.service }} cannot save its state.
          runbook_url: docs/guides/alerts.md#sequencersavefails

      - alert: SequencerReplicaDown
        expr: |
          max by (namespace, service) (label_replace(
            sequencer_operator_problem{
              kind="StateMachineService", type="Ready", reason!~"Diverged|Updating|ChangeBlocked|SecondaryNotReady"
            },
            "service", "$1", "name", "(.+)"
          )) == 1
          unless on (namespace, service) label_replace(
            sequencer_operator_problem{kind="StateMachineService", type=~"Available|ClusterFound"} == 1
            or sequencer_operator_condition{kind="StateMachineService", type="Progressing"} == 1,
            "service", "$1", "name", "(.+)"
          )
          unless on (namespace, service) (
            sequencer_service_lag_bytes > 1048576 unless on (namespace, service, replica) sequencer_replica_behind_seconds
          )
          unless on (namespace, service) sequencer_verdict{kind=~"stuck|lagging|slow_replica"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A replica of {{ $labels.namespace }}/{{ $labels.service }} is down, and the others answer.
          runbook_url: docs/guides/alerts.md#sequencerreplicadown

      - alert: SequencerCanaryFailed
        expr: |
          max by (namespace, name) (
            sequencer_operator_problem{type="Canary", reason=~"Failed|PromotionFailed"}
          ) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The new version of service {{ $labels.namespace }}/{{ $labels.name }} has failed, and will not be
            promoted.
          runbook_url: docs/guides/alerts.md#sequencercanaryfailed

  - name: sequencer-readers
    rules:
      - alert: SequencerReaderStopped
        expr: max by (namespace, sequencer_cluster, reader) (sequencer_reader_verdict{kind="reader_stopped"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Reader {{ $labels.namespace }}/{{ $labels.reader }} has stopped, and waits for a person.
          runbook_url: docs/guides/alerts.md#sequencerreaderstopped

      - alert: SequencerReaderAbsent
        expr: |
          max by (namespace, sequencer_cluster, reader) (
            sequencer_reader_verdict{kind="reader_absent"} or sequencer_reader_verdict_is_unknown == 1
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Reader {{ $labels.namespace }}/{{ $labels.reader }} has no active instance that reports.
          runbook_url: docs/guides/alerts.md#sequencerreaderabsent

      - alert: SequencerReaderBehind
        expr: |
          max by (namespace, sequencer_cluster, reader) (sequencer_reader_verdict{kind=~"reader_retrying|reader_lagging"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Reader {{ $labels.namespace }}/{{ $labels.reader }} is behind the log, or cannot reach its target.
          runbook_url: docs/guides/alerts.md#sequencerreaderbehind

      - alert: SequencerResultsUnknown
        expr: |
          sum by (namespace, sequencer_cluster, reader) (increase(sequencer_reader_instance_unknown_results_total[10m])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Calls of reader {{ $labels.namespace }}/{{ $labels.reader }} have had no result in time.
          runbook_url: docs/guides/alerts.md#sequencerresultsunknown

  - name: sequencer-http
    rules:
      - alert: SequencerHttpFails
        expr: |
          sum by (namespace, gateway) (rate(sequencer_http_requests_total{status=~"5.."}[5m]))
          > 0.05 * sum by (namespace, gateway) (rate(sequencer_http_requests_total[5m]))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: More than 5 % of the requests to gateway {{ $labels.namespace }}/{{ $labels.gateway }} fail.
          runbook_url: docs/guides/alerts.md#sequencerhttpfails

      - alert: SequencerHttpKeysStale
        expr: |
          max by (namespace, gateway) (sequencer_http_keys_are_stale) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Gateway {{ $labels.namespace }}/{{ $labels.gateway }} cannot fetch the keys for tokens.
          runbook_url: docs/guides/alerts.md#sequencerhttpkeysstale

  - name: sequencer-fix
    rules:
      - alert: SequencerFixSessionInDoubt
        expr: max by (namespace, group, session) (sequencer_fix_is_in_doubt)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            A gateway of {{ $labels.namespace }}/{{ $labels.group }} cannot compute the messages of the FIX session
            {{ $labels.session }}, and does not serve it.
          runbook_url: docs/guides/alerts.md#sequencerfixsessionindoubt

      - alert: SequencerFixSessionHeld
        expr: |
          max by (namespace, group, session) (sequencer_fix_is_held * sequencer_fix_is_expected) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            The FIX session {{ $labels.session }} of {{ $labels.namespace }}/{{ $labels.group }} cannot log on until
            it is released.
          runbook_url: docs/guides/alerts.md#sequencerfixsessionheld

      - alert: SequencerFixSessionAbsent
        expr: |
          max by (namespace, group, session) (sequencer_fix_is_expected) == 1
          unless max by (namespace, group, session) (sequencer_fix_is_logged_on + sequencer_fix_is_held) > 0
          unless max by (namespace, group, session) (sequencer_fix_is_in_doubt)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The FIX session {{ $labels.session }} of {{ $labels.namespace }}/{{ $labels.group }} is not logged on
            during its hours.
          runbook_url: docs/guides/alerts.md#sequencerfixsessionabsent

      - alert: SequencerFixSessionBehind
        expr: max by (namespace, group, session) (sequencer_fix_unsent_messages) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value }} messages wait for the FIX session {{ $labels.session }} of
            {{ $labels.namespace }}/{{ $labels.group }}.
          runbook_url: docs/guides/alerts.md#sequencerfixsessionbehind

      - alert: SequencerFixReportsUnconfirmed
        expr: max by (namespace, group, session) (sequencer_fix_unconfirmed_bytes) > 32 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value | humanize1024 }}B of reports wait in memory for the FIX session {{ $labels.session }} of
            {{ $labels.namespace }}/{{ $labels.group }}.
          runbook_url: docs/guides/alerts.md#sequencerfixreportsunconfirmed

      # The counter has no series before its first event, which `increase` would miss.
      - alert: SequencerFixMappingFails
        expr: |
          max by (namespace, group, session) (
            increase(sequencer_fix_mapping_errors_total[30m]) > 0
            or
            sequencer_fix_mapping_errors_total unless last_over_time(sequencer_fix_mapping_errors_total[1h] offset 30m)
          )
        labels: {severity: warning}
        annotations:
          summary: >-
            The mapping of {{ $labels.namespace }}/{{ $labels.group }} has failed for the FIX session
            {{ $labels.session }}.
          runbook_url: docs/guides/alerts.md#sequencerfixmappingfails

      - alert: SequencerFixCannotResend
        expr: max by (namespace, group, name) (sequencer_fix_lacks_messages)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            Gateway {{ $labels.name }} of {{ $labels.namespace }}/{{ $labels.group }} lacks FIX messages of the day,
            and cannot resend them.
          runbook_url: docs/guides/alerts.md#sequencerfixcannotresend

      - alert: SequencerFixReportsDiscarded
        expr: max by (namespace, group, session) (sequencer_fix_discarded_messages)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            A reset has discarded unsent reports of the FIX session {{ $labels.session }} of
            {{ $labels.namespace }}/{{ $labels.group }}.
          runbook_url: docs/guides/alerts.md#sequencerfixreportsdiscarded

      - alert: SequencerFixConfigIgnored
        expr: max by (namespace, group) (sequencer_fix_config_is_ignored) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A FIX gateway of {{ $labels.namespace }}/{{ $labels.group }} does not use all of its configuration.
          runbook_url: docs/guides/alerts.md#sequencerfixconfigignored

      - alert: SequencerFixCertificateExpiring
        expr: min by (namespace, group) (sequencer_fix_certificate_end_seconds) - time() < 7 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate of the FIX port of {{ $labels.namespace }}/{{ $labels.group }} expires within a week.
          runbook_url: docs/guides/alerts.md#sequencerfixcertificateexpiring

  - name: sequencer-backups
    rules:
      - alert: SequencerBackupLate
        expr: |
          max by (namespace, sequencer_cluster) (sequencer_backup_waiting_seconds) > 300
          or
          max by (namespace, sequencer_cluster) (label_replace(
            sequencer_operator_problem{type="Archiving"}, "sequencer_cluster", "$1", "name", "(.+)"
          )) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The log of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} is not copied to its
            object stores.
          runbook_url: docs/guides/alerts.md#sequencerbackuplate

      - alert: SequencerBackupIncomplete
        expr: |
          max by (namespace, name) (
            sequencer_operator_problem{type="BackupReady", reason=~"Incomplete|SnapshotOverdue"}
          ) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            The backup of cluster {{ $labels.namespace }}/{{ $labels.name }} lacks a recent snapshot, so a
            restore would fail or take long.
          runbook_url: docs/guides/alerts.md#sequencerbackupincomplete

      - alert: SequencerBackupHasGap
        expr: |
          max by (namespace, sequencer_cluster) (
            sequencer_backup_window_gaps{service=""} > min_over_time(sequencer_backup_window_gaps{service=""}[1d])
          )
        labels: {severity: warning}
        annotations:
          summary: >-
            The backup of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} has a new gap: it
            cannot be restored to some points in time.
          runbook_url: docs/guides/alerts.md#sequencerbackuphasgap

      - alert: SequencerBackupDamaged
        expr: max by (namespace, sequencer_cluster) (sequencer_backup_damaged_objects) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The backup of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} has damaged objects.
          runbook_url: docs/guides/alerts.md#sequencerbackupdamaged

      # The other tasks only delete, which a bucket may forbid on purpose.
      - alert: SequencerBackupUpkeepFailing
        expr: |
          max by (namespace, sequencer_cluster, task) (sequencer_backup_upkeep_is_failing{task=~"merging|retention|scrubbing"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            The archiver of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} fails at
            {{ $labels.task }}, so a store keeps growing, or is not checked.
          runbook_url: docs/guides/alerts.md#sequencerbackupupkeepfailing

      - alert: SequencerStoreCannotCatchUp
        expr: |
          max by (namespace, sequencer_cluster) (sequencer_backup_upkeep_is_failing{task="catching up"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A store of cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} cannot get what it has missed of a
            restore.
          runbook_url: docs/guides/alerts.md#sequencerstorecannotcatchup

      - alert: SequencerDrillFailed
        expr: max by (namespace, name) (sequencer_operator_problem{type="BackupVerified"}) == 1
        labels: {severity: warning}
        annotations:
          summary: The last test of the backup of service {{ $labels.namespace }}/{{ $labels.name }} has failed.
          runbook_url: docs/guides/alerts.md#sequencerdrillfailed

      - alert: SequencerStoreFillsDisks
        expr: |
          min by (namespace, sequencer_cluster, store) (
            (
              sequencer_disk_free_bytes
              / ignoring (store) group_right () (deriv(sequencer_store_held_bytes[15m]) > 0)
            )
            and resets(sequencer_store_held_bytes[15m]) == 0
          ) < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Cluster {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} keeps its log for {{ $labels.store }}, which
            fills its disks within {{ $value | humanizeDuration }}.
          runbook_url: docs/guides/alerts.md#sequencerstorefillsdisks

      - alert: SequencerSecondaryBehind
        expr: |
          max by (namespace, sequencer_cluster, store) (
            sequencer_secondary_loss_seconds > 180 and sequencer_secondary_is_restorable == 0
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            A failover to {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} from {{ $labels.store }} could lose
            the last {{ $value | humanizeDuration }}.
          runbook_url: docs/guides/alerts.md#sequencersecondarybehind

      - alert: SequencerSecondaryNotReady
        expr: |
          (
            min by (namespace, sequencer_cluster) (sequencer_secondary_is_restorable) == 0
            or
            max by (namespace, sequencer_cluster) (
              sequencer_secondary_service_version
              unless on (namespace, service) sequencer_secondary_replica_is_proved == 1
            )
            or
            max by (namespace, sequencer_cluster) (label_replace(
              sequencer_operator_problem{kind="SequencerCluster", reason=~"SecondaryNotReady|SwitchoverWaits"},
              "sequencer_cluster", "$1", "name", "(.+)"
            )) == 1
          )
          unless on (namespace, sequencer_cluster) ALERTS{alertname="SequencerSecondaryBehind", alertstate="firing"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The secondary site {{ $labels.namespace }}/{{ $labels.sequencer_cluster }} could not take over.
          runbook_url: docs/guides/alerts.md#sequencersecondarynotready

  - name: sequencer-operator
    rules:
      - alert: SequencerOperatorDown
        expr: absent(sequencer_operator_is_holder == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No operator is active, so nobody replaces failed pods or applies changes.
          runbook_url: docs/guides/alerts.md#sequenceroperatordown

      - alert: SequencerNotReconciled
        expr: |
          min by (kind, namespace, name) (sequencer_operator_unreconciled_seconds) > 600
          unless on (kind, namespace, name) sequencer_operator_problem{type="ChangesApplied"} == 1
        labels: {severity: warning}
        annotations:
          summary: >-
            The operator has failed to reconcile {{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }}
            for {{ $value | humanizeDuration }}.
          runbook_url: docs/guides/alerts.md#sequencernotreconciled

      - alert: SequencerChangesRefused
        expr: max by (kind, namespace, name) (sequencer_operator_problem{type="ChangesApplied"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The API server refuses the operator's changes for {{ $labels.kind }}
            {{ $labels.namespace }}/{{ $labels.name }}.
          runbook_url: docs/guides/alerts.md#sequencerchangesrefused

      - alert: SequencerCertificatesExpiring
        expr: max by (kind, namespace, name) (sequencer_operator_problem{type="CertificatesValid"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Certificates of cluster {{ $labels.namespace }}/{{ $labels.name }} are not being renewed.
          runbook_url: docs/guides/alerts.md#sequencercertificatesexpiring

      - alert: SequencerRestartStuck
        expr: |
          min by (kind, namespace, name) (sequencer_operator_unchanged_seconds) > 900
          and on (kind, namespace, name) sequencer_operator_condition{type="Progressing"} == 1
          unless on (kind, namespace, name) sequencer_operator_condition{type="Paused"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The rolling restart of {{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }} has not
            advanced for {{ $value | humanizeDuration }}.
          runbook_url: docs/guides/alerts.md#sequencerrestartstuck

      - alert: SequencerConditionReported
        expr: |
          max by (kind, namespace, name, type) (sequencer_operator_problem{
            type!~"Archiving|Available|BackupReady|BackupVerified|Canary|CertificatesValid|ChangesApplied|QuorumLost|Ready",
            type!~"DisksAndClockOk|KeepingUp"
          }) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The condition {{ $labels.type }} of {{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }}
            reports a problem.
          runbook_url: docs/guides/alerts.md#sequencerconditionreported

      - alert: SequencerMembersNotScraped
        expr: |
          max by (namespace, name) (sequencer_operator_condition{kind="SequencerCluster", type="Available"}) == 1
          unless on (namespace, name) label_replace(sequencer_up, "name", "$1", "sequencer_cluster", "(.+)")
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Prometheus reads no metrics of the members of cluster {{ $labels.namespace }}/{{ $labels.name }}, so
            most alerts cannot fire for them.
          runbook_url: docs/guides/alerts.md#sequencermembersnotscraped
