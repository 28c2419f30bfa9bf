# Alerts for Prometheus: name this file under rule_files. docs/monitoring.md explains the metrics.
groups:
  - name: cordwood
    rules:
      # One of several clusters is missed for a day, since pods that cannot be scheduled are no targets, and for up to a
      # week while its targets are down. These are known by their address, by their pod, or because their job has no other.
      - alert: CordwoodNoMetrics
        expr: >-
          absent(cordwood_info) or (
            group by (job, namespace) (last_over_time(cordwood_info[1d]))
            or group by (job, namespace) (up == 0 and on (job, instance) last_over_time(cordwood_info[7d]))
            or group by (job, namespace) (up == 0 and on (job, namespace, pod) last_over_time(cordwood_info[7d]))
            or max by (job, namespace) (up) == 0 and on (job, namespace) last_over_time(cordwood_info[7d])
          ) and on () cordwood_info unless on (job, namespace) cordwood_info
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'Prometheus gets no metrics from any node{{ with $labels.job }} of {{ . }}{{ end }}'
          description: Check that the nodes run, and that Prometheus can reach them and has a valid token.
      - alert: CordwoodNoLeader
        expr: cordwood_leader_id == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} knows no leader'
          description: It takes no writes. Run "cordwood explain".
      - alert: CordwoodLeaderNotScraped
        expr: >-
          max by (job, namespace) (cordwood_role{role="leader"}) == 0 and on (job, namespace) cordwood_leader_id > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Prometheus gets no metrics from the leader of {{ $labels.job }}'
          description: Alerts about its disk, its commits and the backup cannot fire. Check that every node is a target, and is up.
      - alert: CordwoodPeerDown
        expr: cordwood_peer_connected == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has no connection to node {{ $labels.peer }}'
          description: Start that node, or repair the network.
      - alert: CordwoodQuarantined
        expr: cordwood_quarantined == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has lost data'
          description: It neither leads nor serves until it has fetched its data again. Check its disk.
      - alert: CordwoodClockDiffers
        expr: abs(cordwood_clock_offset_seconds) >= 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of {{ $labels.instance }} differs from that of most nodes'
          description: Set it, and let NTP keep it right.
      - alert: CordwoodDiskLow
        expr: cordwood_disk_low == 1
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} is nearly full
          description: Free up space, or the cluster will take no writes.
      - alert: CordwoodDiskTooSmall
        expr: cordwood_disk_catch_up_bytes > (cordwood_disk_free_bytes > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has no room to catch up after a long absence'
          description: Give it a larger disk, or remove data.
      - alert: CordwoodDiskNeedsRepairs
        expr: >-
          changes(cordwood_pages_repaired_total[1d]) > 2 or changes(cordwood_files_repaired_total[1d]) > 2
          or changes(cordwood_log_entries_repaired_total[1d]) > 2 or changes(cordwood_log_corrections_total[1d]) > 2
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} keeps needing repairs'
          description: Check the kernel log, and replace the disk.
      - alert: CordwoodDataLost
        expr: cordwood_pages_lost > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has damaged data that no other node can supply'
          description: cordwood explain names it. Overwrite or remove it.
      - alert: CordwoodAnswersDiffer
        expr: cordwood_answers_differ == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} and another node have answered the same commands differently'
          description: cordwood explain names the command. Make a backup at the leader before you restart a node.
      - alert: CordwoodMemoryLow
        expr: cordwood_memory_fill_ratio > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The memory of {{ $labels.instance }} is nearly full
          description: Remove data, or give all nodes more memory.
      - alert: CordwoodMemoryFull
        expr: cordwood_memory_full == 1
        labels: { severity: critical }
        annotations:
          summary: The memory of {{ $labels.instance }} is full
          description: Commands that add data are refused. Remove data, or give all nodes more memory.
      # A new pod may fail before its first scrape, and then shows no increase.
      - alert: CordwoodSnapshotsFail
        expr: >-
          increase(cordwood_snapshots_total{outcome="failed"}[30m]) > 0
          or cordwood_snapshots_total{outcome="failed"} > 0 and on (job, instance) time() - process_start_time_seconds < 1800
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot take snapshots'
          description: Its log keeps growing. Run "cordwood explain".
      # While a node restarts, no other may know the lag, which must not end the alert.
      - alert: CordwoodBackupBehind
        expr: max by (job, namespace) (max_over_time(cordwood_backup_lag_seconds[2m])) > 90
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'The backup lacks at least the last {{ $value | humanizeDuration }}'
          description: A restore would lose these writes. Run "cordwood explain".
      - alert: CordwoodBackupNotShipped
        expr: >-
          max by (job, namespace) (cordwood_backup_shipping) == 0
          and on (job, namespace) max by (job, namespace) (cordwood_role{role="leader"}) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The leader ships no backup
          description: Other nodes have --backup-to. Give the leader the same settings.
      - alert: CordwoodBackupFailing
        expr: max by (job, namespace) (cordwood_backup_failing) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A task of the backup keeps failing
          description: Bases or deletions fail, or a follower cannot read the store. Run "cordwood explain".
      - alert: CordwoodCertificateExpires
        expr: >-
          (cordwood_cert_expires_seconds - time() and cordwood_cert_overdue_seconds < time())
          or (cordwood_peer_cert_expires_seconds - time() and cordwood_peer_cert_overdue_seconds < time())
        labels: { severity: warning }
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: Renew it with "cordwood cert renew", and copy it to the node.
      # Covers every finding, including those without a rule of their own. Specific rules fire sooner.
      - alert: CordwoodNeedsAttention
        expr: max by (job, namespace, code) (cordwood_findings) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'A node has reported {{ $labels.code }} for 15 minutes'
          description: '"cordwood explain" describes the finding, and the log of the node has the next step.'
      - alert: CordwoodAuthFileUnusable
        expr: cordwood_auth_file_unusable == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot use its --auth file'
          description: Removed tokens still work, and the node may not start again. "cordwood explain" names the mistake.
      # Set the limit to the latency that your clients tolerate.
      - alert: CordwoodSlowCommits
        expr: histogram_quantile(0.99, rate(cordwood_commit_seconds_bucket[5m])) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: One write in a hundred takes longer than {{ $value | humanizeDuration }} on {{ $labels.instance }}
          description: Look for a slow disk or network. Run "cordwood explain".
  # All nodes describe all queues. These rules go by the leader, because a node that is cut off sees no work being done.
  # While Prometheus sees no leader, they go by the nodes that know one. Nodes are scraped at different moments, so a
  # change of leader would otherwise resolve these alerts.
  # On Kubernetes, Prometheus has a label "namespace" of its own, and renames Cordwood's to "exported_namespace".
  - name: cordwood-work
    rules:
      - alert: CordwoodQueueNoWorker
        expr: >-
          max by (job, namespace, exported_namespace, type, queue) (cordwood_queue_unserved
          and on (job, instance) (cordwood_role{role="leader"} == 1
            or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1)) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'No worker takes the jobs of the queue {{ $labels.queue }} in {{ or $labels.exported_namespace $labels.namespace }}'
          description: Start its workers, or check that they use this name and reach the cluster.
      # Set the limit to the delay that your jobs tolerate.
      - alert: CordwoodQueueBacklog
        expr: >-
          max by (job, namespace, exported_namespace, type, queue) (cordwood_queue_oldest_waiting_seconds
          and cordwood_queue_paused == 0 and cordwood_queue_unserved == 0
          and on (job, instance) (cordwood_role{role="leader"} == 1
            or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1)) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A job of the queue {{ $labels.queue }} in {{ or $labels.exported_namespace $labels.namespace }} has waited for {{ $value | humanizeDuration }}'
          description: Add workers, or raise their concurrency or the limits of the queue.
      # A replaced pod has a new address, and a node that starts counts old failures again. So the three parts are:
      # 1. The cluster's total has grown, whichever node reported it 15 minutes ago. If none did, it differs from the
      #    last one before that: a queue that was dropped counts from 0 again.
      # 2. For BullMQ, of which each node has a count of its own: it has grown on a node that has led, and has not
      #    restarted. Others may only be catching up, and so may a new pod until it leads.
      # 3. A queue is new, and has failures. If Prometheus itself is new, only failed jobs that are still there count.
      - alert: CordwoodJobsFailed
        expr: >-
          (
            max by (job, namespace, exported_namespace, type, queue) (cordwood_queue_failed_total{type!="bullmq"}
              and on (job, instance) (cordwood_role{role="leader"} == 1
                or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1))
            > max by (job, namespace, exported_namespace, type, queue) (cordwood_queue_failed_total offset 15m)
          ) or (
            max by (job, namespace, exported_namespace, type, queue) (cordwood_queue_failed_total{type!="bullmq"} > 0
              and on (job, instance) (cordwood_role{role="leader"} == 1
                or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1)
              unless on (job, namespace, exported_namespace, type, queue) cordwood_queue_failed_total offset 15m)
            != max by (job, namespace, exported_namespace, type, queue)
              (last_over_time(cordwood_queue_failed_total[1d] offset 15m))
          ) or max by (job, namespace, exported_namespace, type, queue) (
            (
              increase(cordwood_queue_failed_total{type="bullmq"}[15m]) > 0
              and on (job, instance) max_over_time(cordwood_role{role="leader"}[15m]) == 1
              and on (job, instance) cordwood_info offset 15m
              or delta((cordwood_queue_failed_total{type="bullmq"}
                and on (job, instance) cordwood_role{role="leader"} == 1)[15m:15s]) > 0
            )
            and resets(cordwood_queue_failed_total{type="bullmq"}[15m]) == 0
          ) or max by (job, namespace, exported_namespace, type, queue) (
            (cordwood_queue_failed_total > 0 and on (job, instance) (cordwood_role{role="leader"} == 1
              or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1)
              unless on (job, namespace, exported_namespace, type, queue)
                last_over_time(cordwood_queue_failed_total[1d] offset 15m))
            and (cordwood_queue_failed_total
              and on (job, instance) (cordwood_role and on (job, namespace) cordwood_role offset 15m)
              or cordwood_queue_failed_total and ignoring (state) cordwood_queue_jobs{state="failed"} > 0)
          )
        labels: { severity: warning }
        annotations:
          summary: 'Jobs of the queue {{ $labels.queue }} in {{ or $labels.exported_namespace $labels.namespace }} have failed permanently'
          description: Look at the reasons in the dashboard, then retry or discard the jobs.
      - alert: CordwoodAttemptsFail
        expr: >-
          max by (job, namespace, exported_namespace, type, queue) (rate(cordwood_queue_failed_attempts_total[5m])
          > rate(cordwood_queue_done_total[5m])
          and on (job, instance) (cordwood_role{role="leader"} == 1
            or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Most attempts in the queue {{ $labels.queue }} in {{ or $labels.exported_namespace $labels.namespace }} fail'
          description: Look at the errors of its handler. Pause the queue to keep its jobs from using up their attempts.
      # During a rollout, an old worker may hold a run for some seconds.
      - alert: CordwoodRunsHeld
        expr: >-
          max by (job, namespace, exported_namespace, workflow) (cordwood_workflow_held_runs
          and on (job, instance) (cordwood_role{role="leader"} == 1
            or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1)) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} runs of the workflow {{ $labels.workflow }} in {{ or $labels.exported_namespace $labels.namespace }} are held'
          description: Their code has a bug, or disagrees with their journals. Fix it or roll it back. "cordwood workflow held" has the reasons.
      - alert: CordwoodScheduleFailing
        expr: >-
          max by (job, namespace, exported_namespace, type, queue, schedule) (cordwood_schedule_failures
          and on (job, instance) (cordwood_role{role="leader"} == 1
            or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1)) >= 3
        labels: { severity: warning }
        annotations:
          summary: 'The schedule {{ $labels.schedule }} of {{ $labels.queue }} in {{ or $labels.exported_namespace $labels.namespace }} has failed {{ $value }} times in a row'
          description: Look at why its jobs fail in the dashboard.
      - alert: CordwoodBacklogsOmitted
        expr: >-
          max by (job, namespace, exported_namespace) (cordwood_work_omitted_backlogs
          and on (job, instance) (cordwood_role{role="leader"} == 1
            or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1)) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} queues with jobs in {{ or $labels.exported_namespace $labels.namespace }} have no metrics'
          description: An autoscaler takes them for empty. Use fewer queues, and groups within them.
  - name: cordwood-namespaces
    rules:
      # It goes on firing while the namespace is full, so that nobody is told that it has been resolved.
      - alert: CordwoodNamespaceAlmostFull
        expr: >-
          max by (job, namespace, exported_namespace) (cordwood_namespace_bytes / cordwood_namespace_quota_bytes
          and on (job, instance) (cordwood_role{role="leader"} == 1
            or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1)) >= 0.8
        labels: { severity: warning }
        annotations:
          summary: 'The namespace {{ or $labels.exported_namespace $labels.namespace }} has used {{ $value | humanizePercentage }} of its quota'
          description: Remove data from it, or raise its maxBytes in the --auth file.
      - alert: CordwoodNamespaceFull
        expr: >-
          max by (job, namespace, exported_namespace) (cordwood_namespace_bytes / cordwood_namespace_quota_bytes
          and on (job, instance) (cordwood_role{role="leader"} == 1
            or cordwood_leader_id > 0 unless on (job, namespace) cordwood_role{role="leader"} == 1)) >= 1
        labels: { severity: critical }
        annotations:
          summary: 'The namespace {{ or $labels.exported_namespace $labels.namespace }} is full'
          description: It refuses commands that add data. Remove data from it, or raise its maxBytes in the --auth file.
