# Alert rules for Prometheus. deploy/docs/reference/alerts.md explains each alert and says what to do.
#
# The rules expect all replicas of one election to have the same labels namespace and job (either may be
# missing). The label election_namespace comes from gavel: its --namespace, missing for "default". The times fit
# a ttl of 10 s and a scrape interval of 15 s. `for` must be at least three times the ttl in GavelNoLeader, and
# three scrape intervals in GavelTwoLeaders.
#
# If one Prometheus view covers several clusters that each have their own store, add the label cluster to each
# grouping. See "Several clusters" in alerts.md.
groups:
  - name: gavel
    rules:
      - alert: GavelNoLeader
        expr: max by (namespace, election_namespace, job, election) (gavel_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No leader for {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }}
          description: No replica of {{ $labels.job }} has led {{ $labels.election }} for a minute.
          runbook: >-
            Check gavel_store_up, and the reason for the last state change (in the log or in gavelctl status) on any
            replica. See GavelNoLeader in alerts.md.

      - alert: GavelPausedNoLeader
        expr: |
          count by (namespace, election_namespace, job, election) (gavel_sitting_out{reason="paused"} == 1)
            unless count by (namespace, election_namespace, job, election) (
              gavel_leader == 1 or gavel_competing == 1)
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: A pause leaves {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }} without a leader
          description: No replica of {{ $labels.job }} competes for {{ $labels.election }}, and at least one is paused.
          runbook: >-
            gavelctl members lists the pauses, and gavelctl resume IDENTITY ends one. See GavelPausedNoLeader in
            alerts.md.

      - alert: GavelTwoLeaders
        # A sidecar that two PodMonitors find has two series, which differ in the label endpoint.
        expr: sum by (namespace, election_namespace, job, election) (max without (endpoint) (gavel_leader)) > 1
        for: 45s
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} replicas lead {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }}"
          description: >-
            {{ $value }} replicas of {{ $labels.job }} have reported for more than two scrapes that they lead
            {{ $labels.election }}.
          runbook: >-
            Compare the replicas' lock_space. If it differs, they do not compete for the same lease. If not, the store
            has two masters: stop the older leader (the lower gavel_fencing_token). See GavelTwoLeaders in alerts.md.

      - alert: GavelFlapping
        expr: |
          changes((max by (namespace, election_namespace, job, election) (gavel_fencing_token) > 0)[15m:15s]) > 4
            unless max by (namespace, election_namespace, job, election) (
              max_over_time(gavel_last_unplanned_change_time_seconds[15m])) < time() - 15 * 60
        labels:
          severity: warning
        annotations:
          summary: Leadership of {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }} changes often
          description: "{{ $labels.election }} of {{ $labels.job }} had {{ $value }} new grants within 15 minutes."
          runbook: >-
            The reasons in gavel_transitions_total show why leadership ended. See GavelFlapping in alerts.md.

      - alert: GavelLeaderUnready
        expr: |
          max by (namespace, election_namespace, job, election) (
            gavel_condition{condition=~"unready|leaving"} == 1 and ignoring (condition) gavel_leader == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The leader of {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }} is not ready
          description: >-
            For 5 minutes, {{ $labels.election }} of {{ $labels.job }} has been led by a replica that is not ready or is
            leaving. Its work may not be done.
          runbook: >-
            gavelctl members shows why no better replica takes over. See GavelLeaderUnready in alerts.md.

      - alert: GavelLeaderNotAsked
        expr: max by (namespace, election_namespace, job, election) (gavel_holder_not_asked) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Nobody asks the leader of {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }}
          description: >-
            For over 15 minutes, the application beside the leader of {{ $labels.election }} of {{ $labels.job }} has not
            asked whether it leads, while that of a standby has. It is down, hangs, or is busy with longer work.
          runbook: >-
            Look at the leader's application. If it is not working, run gavelctl resign there. See GavelLeaderNotAsked in
            alerts.md.

      - alert: GavelNoStandby
        expr: |
          count by (namespace, election_namespace, job, election) (
            gavel_state{state=~"follower|pending|leader"} == 1
              unless ignoring (state) gavel_competing == 0
              unless ignoring (state, condition) (
                gavel_condition{condition="ready"} == 0 and ignoring (condition) gavel_leader == 0)) < 2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: No standby for {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }}
          description: No second replica of {{ $labels.job }} is ready to take over {{ $labels.election }}.
          runbook: >-
            Start the missing replicas, or find out why they are unknown, are not ready or do not compete. See
            GavelNoStandby in alerts.md.

      - alert: GavelNotCompeting
        expr: gavel_sitting_out{reason!="paused"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not compete for {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }}"
          description: "{{ $labels.instance }} of {{ $labels.job }} has not competed for 15 minutes: {{ $labels.reason }}."
          runbook: >-
            Look at the application on that replica. See GavelNotCompeting in alerts.md.

      - alert: GavelPausedLong
        expr: gavel_sitting_out{reason="paused"} == 1
        for: 4h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is still paused in {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }}"
          description: "{{ $labels.instance }} of {{ $labels.job }} has been paused for 4 hours."
          runbook: >-
            If the maintenance is over, run gavelctl resume on that replica. See GavelPausedLong in alerts.md.

      - alert: GavelPendingLong
        expr: max by (namespace, election_namespace, job, election) (gavel_state{state="pending"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }} has been pending for 5 minutes"
          description: A replica of {{ $labels.job }} holds the lease of {{ $labels.election }} but still waits for an older one.
          runbook: >-
            The wait is as long as the largest ttl that any replica has used. See GavelPendingLong in alerts.md.

      - alert: GavelRenewalsFailing
        expr: |
          sum by (namespace, election_namespace, job, instance) (rate(gavel_store_requests_total{op="renew",result!="yes"}[5m]))
            / sum by (namespace, election_namespace, job, instance) (rate(gavel_store_requests_total{op="renew"}[5m])) > 0.2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: More than 20% of the renewals fail on {{ $labels.instance }}
          description: "{{ $value | humanizePercentage }} of the renewals of {{ $labels.instance }} were not confirmed."
          runbook: >-
            The log shows the errors of the store or the network. See GavelRenewalsFailing in alerts.md.

      - alert: GavelLeaseMarginLow
        expr: |
          quantile_over_time(0.1, gavel_lease_remaining_seconds[10m])
            < 0.4 * max_over_time(gavel_lease_remaining_seconds[10m])
            and min_over_time(gavel_leader[10m]) == 1
        labels:
          severity: warning
        annotations:
          summary: The lease of {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }} often nearly expires
          description: >-
            For a tenth of the last 10 minutes, less than 40% of the lease on {{ $labels.election }} was left on
            {{ $labels.instance }}.
          runbook: >-
            Renewals are slow or fail. Check gavel_store_request_duration_seconds and gavel_loop_lag_seconds. See
            GavelLeaseMarginLow in alerts.md.

      - alert: GavelStoreDown
        expr: gavel_store_up == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot reach its store"
          description: "{{ $labels.instance }} of {{ $labels.job }} has had no reply from its store for 5 minutes."
          runbook: >-
            /readyz?verbose on the health port shows the last problem. See GavelStoreDown in alerts.md.

      - alert: GavelStoreDownForAll
        expr: max by (namespace, election_namespace, job) (gavel_store_up) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: No replica of {{ $labels.job }}{{ with $labels.election_namespace }} ({{ . }}){{ end }} can reach the store
          description: Leadership ends with the current lease. It recovers by itself when the store is back.
          runbook: >-
            Run gavelctl status on any replica. If the store refuses the login or a request, fix that.
            Otherwise restore the store. See GavelStoreDownForAll in alerts.md.

      - alert: GavelStoreNodesDown
        expr: max by (namespace, election_namespace, job) (gavel_store_nodes_down) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Redlock nodes of {{ $labels.job }}{{ with $labels.election_namespace }} ({{ . }}){{ end }} are down
          description: >-
            For 5 minutes, a replica of {{ $labels.job }} has been unable to use some of the store's nodes (now:
            {{ $value }}). Leadership ends when no majority is left.
          runbook: >-
            gavelctl status names the nodes. See GavelStoreNodesDown in alerts.md.

      - alert: GavelLoopLag
        expr: min_over_time(gavel_loop_lag_seconds[5m]) > 0.1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} gets too little CPU time"
          description: >-
            The event loop of {{ $labels.instance }} has been late by more than 100 ms for 5 minutes (minimum:
            {{ $value }} s).
          runbook: >-
            Remove the CPU limit, or raise the CPU request. See GavelLoopLag in alerts.md.

      - alert: GavelLoopStalls
        expr: increase(gavel_loop_stalls_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} stalled for longer than its margin"
          description: >-
            The process on {{ $labels.instance }} did not run for longer than --margin. All answers were correct, but
            it may have lost leadership.
          runbook: >-
            Possible causes are CPU throttling, a suspended machine or a stopped process. See GavelLoopStalls in alerts.md.

      - alert: GavelClockSteps
        expr: increase(gavel_clock_steps_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: The {{ $labels.clock }} clock stepped on {{ $labels.instance }}
          description: >-
            A clock was set (real: the host's; store: the server's), as seen by {{ $labels.instance }}. Each step can
            end leadership or delay a takeover.
          runbook: >-
            Configure the time service to slew clocks instead of stepping them. See GavelClockSteps in alerts.md.

      - alert: GavelApplicationFails
        expr: |
          sum by (namespace, election_namespace, job, election, reason) (
            increase(gavel_transitions_total{reason=~"app-.*|unready"}[15m]) > 0
            # A series begins at 1, which is no increase. So count all that a young process reports,
            or (gavel_transitions_total{reason=~"app-.*|unready"}
              and ignoring (election, to, reason) process_start_time_seconds > time() - 15 * 60)
            # and any new series, unless it was only missing because its process was not scraped.
            or (gavel_transitions_total{reason=~"app-.*|unready"}
              unless gavel_transitions_total{reason=~"app-.*|unready"} offset 15m
              unless count_over_time(gavel_transitions_total{reason=~"app-.*|unready"}[15m])
                == ignoring (election, to, reason) group_left count_over_time(process_start_time_seconds[15m])))
        labels:
          severity: warning
        annotations:
          summary: The application lost {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }} ({{ $labels.reason }})
          description: >-
            Within the last 15 minutes, a replica gave up leadership of {{ $labels.election }} because the application
            exited, missed a beat or failed its health check. With the reason unready, it stopped asking, closed its port
            or failed its readiness probe.
          runbook: >-
            This is not a problem of gavel. Check the application's log. See GavelApplicationFails in alerts.md.

      - alert: GavelJobOverdue
        expr: |
          time() - (max by (namespace, election_namespace, job, election, job_name) (gavel_job_last_success_timestamp_seconds)
                    or max by (namespace, election_namespace, job, election, job_name) (gavel_job_first_start_timestamp_seconds))
            > (max by (namespace, election_namespace, job, election, job_name) (gavel_job_overdue_after_seconds)
               or 2 * max by (namespace, election_namespace, job, election, job_name) (gavel_job_period_seconds))
          or
          max by (namespace, election_namespace, job, election, job_name) (gavel_job_last_duration_seconds)
            unless max by (namespace, election_namespace, job, election, job_name) (gavel_job_last_success_timestamp_seconds)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The job {{ $labels.job_name }} of {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }} is overdue
          description: >-
            The job {{ $labels.job_name }} has not succeeded for more than two of its periods, or its --overdue-after.
            It fails, hangs, or no replica calls it.
          runbook: >-
            See gavelctl jobs on any replica, and GavelJobOverdue in alerts.md.

      - alert: GavelJobFailed
        expr: |
          max by (namespace, election_namespace, job, election, job_name) (gavel_job_last_failure_timestamp_seconds)
          unless
          max by (namespace, election_namespace, job, election, job_name) (gavel_job_last_success_timestamp_seconds)
            > max by (namespace, election_namespace, job, election, job_name) (gavel_job_last_failure_timestamp_seconds)
        labels:
          severity: warning
        annotations:
          summary: The job {{ $labels.job_name }} of {{ with $labels.election_namespace }}{{ . }}/{{ end }}{{ $labels.election }} has failed
          description: A run of {{ $labels.job_name }} has failed, timed out or been interrupted, and none has succeeded since.
          runbook: >-
            See gavelctl jobs --runs JOB on any replica, and GavelJobFailed in alerts.md.

      - alert: GavelLocksLost
        expr: |
          increase(gavel_locks_lost_total[10m]) > 0
            # The series appears with the first call, so it may begin above 0. See GavelApplicationFails.
            or (gavel_locks_lost_total > 0 and process_start_time_seconds > time() - 10 * 60)
            or (gavel_locks_lost_total > 0
              and count_over_time(gavel_locks_lost_total[10m]) < count_over_time(process_start_time_seconds[10m]))
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has lost named locks"
          description: Locks on {{ $labels.instance }} of {{ $labels.job }} have ended before their holders let go.
          runbook: >-
            Check the work that they protected. See GavelLocksLost in alerts.md.

      - alert: GavelLockHeldLong
        expr: gavel_lock_oldest_age_seconds > 3600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has held a named lock for over an hour"
          description: A holder on {{ $labels.instance }} of {{ $labels.job }} may be stuck, and keep others waiting.
          runbook: >-
            Run gavelctl locks on that replica. See GavelLockHeldLong in alerts.md.

      - alert: GavelWarning
        expr: max by (namespace, election_namespace, job, code) (gavel_warning) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.election_namespace }} ({{ . }}){{ end }} warns: {{ $labels.code }}"
          description: The warning {{ $labels.code }} has been active for 15 minutes on at least one replica.
          runbook: >-
            See GavelWarning in alerts.md, and the table of warnings in states.md.

      - alert: GavelSidecarsDown
        expr: |
          count by (namespace, job) (
            # A target is a sidecar if its container is named gavel, or if it has had gavel's metrics in the last day.
            max by (namespace, job, instance) (up{container="gavel"} == 0)
            or (max by (namespace, job, instance) (up == 0)
              and max by (namespace, job, instance) (last_over_time(gavel_build_info[1d]))))
          unless count by (namespace, job) (gavel_build_info)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: All sidecars of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} are down
          description: >-
            For 2 minutes, Prometheus has reached no sidecar of {{ $labels.job }}. Probably nobody leads, and no other
            alert can fire for it.
          runbook: >-
            Read the log of one of the sidecars. If they run, check the network policy. See GavelSidecarsDown in
            alerts.md.

      - alert: GavelAbsent
        expr: absent(gavel_build_info)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Prometheus does not scrape gavel
          description: Prometheus has no data from gavel, so none of the other alerts can fire.
          runbook: >-
            Check the targets in Prometheus. See GavelAbsent in alerts.md.
