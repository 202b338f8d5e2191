# Alerts for Prometheus (rule_files). "warning": look at it today; "critical": now. Times leave room for what mends itself.
groups:
  - name: bucketdb
    rules:
      - alert: BucketDBDataLost
        expr: max(bucketdb_lost_chunks) > 0
        labels: {severity: critical}
        annotations:
          summary: No node has a good copy of some data
          description: "{{ $value }} chunks. First bring back any missing nodes and disks. 'bucketdb cluster check' lists the chunks."
      # A node that is cut off sees the others as failed, so these three take the best view that any node has.
      - alert: BucketDBUnavailable
        expr: min(bucketdb_health{state="unavailable"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Some data cannot be read, or cannot be written
          description: "The line 'health' of 'bucketdb cluster status' says what is missing, and what to do."
      - alert: BucketDBNoFailureToSpare
        expr: min(max by (access) (bucketdb_survivable_failures)) == 0 and max(bucketdb_health{state="good"}) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The cluster is not healthy, and survives no further failure
          description: "Stop no node. The line 'survives' of 'bucketdb cluster status' names the limit."
      - alert: BucketDBDegraded
        expr: max(bucketdb_health{state="good"}) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The cluster's health has not been good for an hour
          description: "The line 'health' of 'bucketdb cluster status' lists the problems."
      - alert: BucketDBMetadataStuck
        expr: bucketdb_metadata_stuck > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} cannot heal its damaged metadata by itself
          description: "The line 'problem' of 'bucketdb cluster status' says what to do. After repeated damage, replace the metadata disk."
      - alert: BucketDBMetadataDamaged
        expr: bucketdb_metadata_damaged > 0 or bucketdb_metadata_rebuilds > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} found damage in its metadata store
          description: Its peers rebuild the store. Check the disk's health (smartctl) and the machine's memory.
      - alert: BucketDBNodeNotReady
        expr: bucketdb_ready == 0 or up{job="bucketdb"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} is not serving
          description: "'bucketdb health' and the node's log show what it is waiting for. Losing another node may stop writes."
      - alert: BucketDBFault
        expr: max by (node, peer) (max_over_time(bucketdb_fault[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.peer }}The link between {{ $labels.node }} and {{ $labels.peer }}{{ else }}Node {{ $labels.node }}{{ end }} is faulty"
          description: "Other nodes have taken the leaderships over. 'bucketdb cluster status' says what to check."
      - alert: BucketDBDiskFailed
        expr: bucketdb_disks{state=~"failed|missing"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A data disk of {{ $labels.instance }} is {{ $labels.state }}
          description: "The node serves from its other disks. 'bucketdb disk list' shows which disk it is, and why."
      - alert: BucketDBNodeGone
        expr: max(bucketdb_nodes{state="gone"}) > 0
        labels: {severity: warning}
        annotations:
          summary: A node is marked as gone, and its data is being rebuilt
          description: "'bucketdb cluster nodes' names it. Bring it back, or add a replacement and remove it."
      - alert: BucketDBUnderReplicated
        expr: max(bucketdb_under_replicated_partitions) > 0 or max(bucketdb_short_chunk_groups) > 0 or sum(bucketdb_under_replicated_chunks) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Data has been under-replicated for half an hour
          description: "'bucketdb cluster status' shows what is missing, and 'bucketdb cluster rebalance' the progress of repair."
      - alert: BucketDBRecountStalled
        expr: max(bucketdb_recounting) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: The recount after a recovery has not ended, so no space is freed
          description: "'bucketdb cluster status' says whether it waits for an upgrade. The control leader's log has any other reason."
      - alert: BucketDBDamagedCopies
        expr: increase(bucketdb_corrupt_chunks_total[1d]) > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} found damaged copies on its disks
          description: They are repaired from other nodes. Check the disk's health (smartctl), and replace it if this continues.
      - alert: BucketDBDiskNearlyFull
        expr: |
          bucketdb_capacity_bytes{state="free"} / ignoring(state) bucketdb_capacity_bytes{state="total"} < 0.1
          or bucketdb_capacity_inodes{state="free"} / ignoring(state) (bucketdb_capacity_inodes{state="total"} > 0) < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} has {{ $value | humanizePercentage }} of its disks left
          description: Delete data, add a node, or give this node more disks.
      - alert: BucketDBJobFailing
        expr: max by (name) (bucketdb_job_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The background job {{ $labels.name }} keeps failing, or hangs
          description: "'bucketdb cluster jobs {{ $labels.name }}' names the nodes and the errors."
      - alert: BucketDBJobPaused
        expr: max by (name) (bucketdb_job_paused) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: The background job {{ $labels.name }} has been paused for a day
          description: "Its work piles up until 'bucketdb cluster jobs resume {{ $labels.name }}'."
      - alert: BucketDBClockSkew
        expr: abs(bucketdb_clock_skew_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}
          description: Synchronize it with NTP.
      - alert: BucketDBClockDistrusted
        expr: bucketdb_clock_distrusted > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} doubts the date, and deletes nothing by age"
          description: "'bucketdb cluster status' at that node says why, and what to do."
      - alert: BucketDBSnapshotScheduleFailing
        expr: max(bucketdb_snapshot_schedules_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} buckets are not getting their scheduled snapshots"
          description: "'bucketdb cluster status' names the buckets and the errors."
      - alert: BucketDBWebhookFailing
        expr: max by (bucket) (bucketdb_webhook_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The webhook of bucket {{ $labels.bucket }} does not take its events
          description: Repair the receiver, or remove the webhook. The nodes log the error.
      - alert: BucketDBMirrorBehind
        expr: max(bucketdb_mirrors_behind) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mirrors lag by more than two intervals"
          description: "'bucketdb mirror status' at the source has the lag and the last error."
      - alert: BucketDBMirrorFailing
        expr: max(bucketdb_mirrors_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} mirrors keep failing"
          description: "'bucketdb mirror status' names the buckets and the errors."
      - alert: BucketDBSiteMirrorFailing
        expr: max(bucketdb_site_mirror_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A bucket or the configuration does not reach the second site"
          description: "'bucketdb cluster status' lists the buckets without a mirror, and the error."
      - alert: BucketDBStandbyFull
        expr: bucketdb_site_budget_bytes > 0 and bucketdb_site_budget_used_bytes > 0.9 * bucketdb_site_budget_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The other site's buckets have nearly used up their budget here"
          description: "Delete those that 'bucketdb mirror status' shows as deleted, or raise the terms."
      - alert: BucketDBCertificateExpires
        expr: (bucketdb_tls_expiry_timestamp_seconds > 0) - time() < 28 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The TLS {{ $labels.of }} of node {{ $labels.instance }} has {{ $value | humanizeDuration }} left
          description: Clients cannot use the node once that has expired. Renew it; the node needs no restart.
      - alert: BucketDBQuotaNearlyFull
        expr: |
          max by (bucket) (
            bucketdb_bucket_bytes / (bucketdb_bucket_quota_bytes > 0) > 0.9
              or bucketdb_bucket_files / (bucketdb_bucket_quota_files > 0) > 0.9
              or bucketdb_bucket_snapshot_bytes / (bucketdb_bucket_quota_snapshot_bytes > 0) > 0.9
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Bucket {{ $labels.bucket }} has used {{ $value | humanizePercentage }} of its quota
          description: "'bucketdb bucket quota' shows what is nearly full, and raises the quota."
      - alert: BucketDBErrors
        expr: |
          sum by (instance) (rate(bucketdb_http_requests_total{status="5xx"}[5m]))
            / sum by (instance) (rate(bucketdb_http_requests_total[5m])) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} fails {{ $value | humanizePercentage }} of its requests
          description: Its log has a line for each, with the request's id; 'bucketdb diagnose' gathers the logs of all nodes.
