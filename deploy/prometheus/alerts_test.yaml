# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'bucketdb_lost_chunks{instance="n1"}', values: "0x10 3x50"}
      - {series: 'bucketdb_ready{instance="n1"}', values: "1x60"}
      - {series: 'bucketdb_ready{instance="n2"}', values: "1x10 0x50"}
      - {series: 'bucketdb_fault{instance="n2", node="n1", peer="n3"}', values: "_x20 1x40"}
      - {series: 'bucketdb_disks{instance="n1", state="failed"}', values: "0x20 1x40"}
      - {series: 'bucketdb_nodes{instance="n1", state="gone"}', values: "0x60"}
      - {series: 'bucketdb_under_replicated_partitions{instance="n1"}', values: "2x20 0x40"} # mended in time
      - {series: 'bucketdb_corrupt_chunks_total{instance="n2"}', values: "0x20 1x40"}
      - {series: 'bucketdb_capacity_bytes{instance="n1", state="free"}', values: "50x20 5x40"}
      - {series: 'bucketdb_capacity_bytes{instance="n1", state="total"}', values: "100x60"}
      - {series: 'bucketdb_capacity_inodes{instance="n1", state="free"}', values: "0x60"} # btrfs counts none
      - {series: 'bucketdb_capacity_inodes{instance="n1", state="total"}', values: "0x60"}
      - {series: 'bucketdb_snapshot_schedules_failing{instance="n1"}', values: "0x20 1x40"}
      - {series: 'bucketdb_mirrors_behind{instance="n1"}', values: "0x20 1x40"}
      - {series: 'bucketdb_mirrors_failing{instance="n1"}', values: "0x20 1x40"}
      - {series: 'bucketdb_http_requests_total{instance="n1", method="GET", route="/", status="2xx"}', values: "0+100x60"}
      - {series: 'bucketdb_http_requests_total{instance="n1", method="GET", route="/", status="5xx"}', values: "0+0x20 0+25x40"}
    promql_expr_test:
      - expr: sort(count by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="BucketDBDataLost", severity="critical"}', value: 1}
          - {labels: '{alertname="BucketDBNodeNotReady", severity="critical"}', value: 1}
          - {labels: '{alertname="BucketDBFault", severity="warning"}', value: 1}
          - {labels: '{alertname="BucketDBDiskFailed", severity="warning"}', value: 1}
          - {labels: '{alertname="BucketDBDamagedCopies", severity="warning"}', value: 1}
          - {labels: '{alertname="BucketDBDiskNearlyFull", severity="warning"}', value: 1}
          - {labels: '{alertname="BucketDBSnapshotScheduleFailing", severity="warning"}', value: 1}
          - {labels: '{alertname="BucketDBMirrorBehind", severity="warning"}', value: 1}
          - {labels: '{alertname="BucketDBMirrorFailing", severity="warning"}', value: 1}
          - {labels: '{alertname="BucketDBErrors", severity="warning"}', value: 1}
  - name: one clock is behind, and another node doubts the date
    interval: 1m
    input_series:
      - {series: 'bucketdb_clock_skew_seconds{instance="n1"}', values: "-60x20"}
      - {series: 'bucketdb_clock_skew_seconds{instance="n2"}', values: "2x20"}
      - {series: 'bucketdb_clock_distrusted{instance="n1"}', values: "0x20"}
      - {series: 'bucketdb_clock_distrusted{instance="n2"}', values: "1x20"}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", alertname=~"BucketDBClock.*"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="BucketDBClockSkew", instance="n1"}', value: 1}
          - {labels: '{alertname="BucketDBClockDistrusted", instance="n2"}', value: 1}
  - name: one job fails, and another stays paused
    interval: 1m
    input_series:
      - {series: 'bucketdb_job_failing{instance="n1", name="garbage"}', values: "1x1500"}
      - {series: 'bucketdb_job_failing{instance="n1", name="scrub"}', values: "0x1500"}
      - {series: 'bucketdb_job_paused{instance="n1", name="scrub"}', values: "1x1500"}
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname=~"BucketDBJob.*"})
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="BucketDBJobFailing", name="garbage"}', value: 1}
      - expr: count by (alertname, name) (ALERTS{alertstate="firing", alertname="BucketDBJobPaused"})
        eval_time: 25h
        exp_samples:
          - {labels: '{alertname="BucketDBJobPaused", name="scrub"}', value: 1}
  - name: a certificate or its authority expires soon
    interval: 1m
    input_series:
      - {series: 'bucketdb_tls_expiry_timestamp_seconds{instance="n1", of="certificate"}', values: "2000000x20"}
      - {series: 'bucketdb_tls_expiry_timestamp_seconds{instance="n1", of="authority"}', values: "0x20"}
      - {series: 'bucketdb_tls_expiry_timestamp_seconds{instance="n2", of="certificate"}', values: "3000000x20"}
      - {series: 'bucketdb_tls_expiry_timestamp_seconds{instance="n2", of="authority"}', values: "60x20"}
    promql_expr_test:
      - expr: count by (instance, of) (ALERTS{alertname="BucketDBCertificateExpires", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{instance="n1", of="certificate"}', value: 1}
          - {labels: '{instance="n2", of="authority"}', value: 1}
  - name: the receiver of one bucket fails
    interval: 1m
    input_series:
      - {series: 'bucketdb_webhook_failing{instance="n1", bucket="dead"}', values: "1x20"}
      - {series: 'bucketdb_webhook_failing{instance="n2", bucket="dead"}', values: "0x20"}
      - {series: 'bucketdb_webhook_failing{instance="n1", bucket="well"}', values: "0x20"}
    promql_expr_test:
      - expr: count by (bucket) (ALERTS{alertstate="firing", alertname="BucketDBWebhookFailing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{bucket="dead"}', value: 1}
  - name: a quota is nearly full
    interval: 1m
    input_series:
      - {series: 'bucketdb_bucket_bytes{instance="n1", bucket="large"}', values: "95x20"}
      - {series: 'bucketdb_bucket_quota_bytes{instance="n1", bucket="large"}', values: "100x20"}
      - {series: 'bucketdb_bucket_bytes{instance="n1", bucket="many"}', values: "1x20"}
      - {series: 'bucketdb_bucket_quota_bytes{instance="n1", bucket="many"}', values: "100x20"}
      - {series: 'bucketdb_bucket_files{instance="n1", bucket="many"}', values: "95x20"}
      - {series: 'bucketdb_bucket_quota_files{instance="n1", bucket="many"}', values: "100x20"}
      - {series: 'bucketdb_bucket_snapshot_bytes{instance="n1", bucket="old"}', values: "95x20"}
      - {series: 'bucketdb_bucket_quota_snapshot_bytes{instance="n1", bucket="old"}', values: "100x20"}
      - {series: 'bucketdb_bucket_bytes{instance="n1", bucket="roomy"}', values: "85x20"}
      - {series: 'bucketdb_bucket_quota_bytes{instance="n1", bucket="roomy"}', values: "100x20"}
      - {series: 'bucketdb_bucket_bytes{instance="n1", bucket="unlimited"}', values: "95x20"}
      - {series: 'bucketdb_bucket_quota_bytes{instance="n1", bucket="unlimited"}', values: "0x20"}
    promql_expr_test:
      - expr: count by (bucket) (ALERTS{alertname="BucketDBQuotaNearlyFull", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{bucket="large"}', value: 1}
          - {labels: '{bucket="many"}', value: 1}
          - {labels: '{bucket="old"}', value: 1}
  - name: one node's metadata is damaged for good, and later the majority is lost
    interval: 1m
    input_series:
      - {series: 'bucketdb_metadata_damaged{instance="n3"}', values: "0x20 1x80"}
      - {series: 'bucketdb_metadata_stuck{instance="n3"}', values: "0x20 1x80"}
      - {series: 'bucketdb_health{instance="n1", state="good"}', values: "1x20 0x80"}
      - {series: 'bucketdb_health{instance="n1", state="unavailable"}', values: "0x60 1x40"}
      - {series: 'bucketdb_health{instance="n3", state="unavailable"}', values: "0x20 1x80"}
      - {series: 'bucketdb_survivable_failures{instance="n1", access="read"}', values: "1x20 0x80"}
      - {series: 'bucketdb_survivable_failures{instance="n1", access="write"}', values: "0x100"} # by its scheme
    promql_expr_test:
      - expr: ALERTS
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="BucketDBMetadataDamaged"}', value: 1}
          - {labels: '{alertname="BucketDBMetadataStuck"}', value: 1}
          - {labels: '{alertname="BucketDBNoFailureToSpare"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"BucketDB(Unavailable|Degraded)"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="BucketDBUnavailable"}', value: 1}
          - {labels: '{alertname="BucketDBDegraded"}', value: 1}
