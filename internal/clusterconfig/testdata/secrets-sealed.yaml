format: 1
settings:
  rf: 3
  voters: 3
  gone_after: 20m0s
  moves: 100
  moves_per_node: 3
  group_moves: 200
  groups_per_node: 50
  repair_rate: 16777216
  rewrite_rate: 8388608
users:
  "007": {}
  ana:
    keys:
      ANA1: (not shown)
    grants:
      '*': read
      photos: write
  ops:
    keys:
      OPS1: (not shown)
    grants:
      '*': owner
limits:
  '*':
    buckets: 2
    public: false
  ana:
    buckets: -1
    requests_per_second: 500
  corp:bo:
    quota_bytes: 1000
providers:
  corp:
    settings:
      issuer: http://127.0.0.1:1
      client_id: store
      client_secret: (not shown)
      max_session_seconds: 3600
    rules:
      - claims:
          groups: editors
        grants:
          "2030": read
          photos: write
        limits:
          buckets: 1
buckets:
  "2030":
    scheme: replicated:3
    versioning: enabled
    object_lock:
      mode: governance
      days: 30
    mount_retention: true
  photos:
    owner: ana
    scheme: replicated:1
    compression: zstd
    encryption: true
    quota:
      bytes: 1073741824
      files: 1000
    snapshots:
      hourly: 0
      daily: 7
      weekly: 4
    lifecycle:
      - id: old
        prefix: "2030-01-01"
        days: 30
    webhook:
      url: (not shown)
      prefix: in/
      authorization: (not shown)
      secret: (not shown)
    policy: |
      {"Statement": [
        {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::photos/*"}
      ]}
    public_access_block:
      block_public_acls: true
      ignore_public_acls: false
      block_public_policy: true
      restrict_public_buckets: false
    ownership: ObjectWriter
    acl:
      - to: ops
        permission: READ
    cors:
      - methods:
          - GET
        origins:
          - https://*.example
        max_age_seconds: 60
    tags:
      team: a & b
    location: eu-west-1
secrets: |
  -----BEGIN AGE ENCRYPTED FILE-----
  YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBHT0E5RCs4c2E1YmNLVXdS
  T0N4RjJiK0EvUGJISXE4Mk8yakNJMndtK1NBCk5haHpUQmFHU3MzVnY5UmFod2sr
  SC9oUW5CcndMQjF5RmdleVNCTFBxelEKLS0tIFJ1enJxZFBEZVJmMURuNFRRN2da
  aStuc21rbmlDZGJ2RXcwY3paYW9QUEkK1YKR4/wlhGKWoio/hU98r0NYk4VMou4/
  /TMX3PLlgBckNcGOBUGsA+jHly3kbUpgSLrhcl2OJRvgNm8Ism6hYUGlkChkJZe+
  iqsYQyIkKXCeqVfBw95zzMFWWUVuyFFxQe21kP1BeUQdK2xJPNsrNmpyOYSQsn2N
  dk7tioSPgilA+bAIVIFIZDHk5yR6NqZHqINqpveR7XTeWCO1uGbw43H2msFVrT8h
  PO0AbSEWCXW032+am69FGZehtMy9ZGdHRItexgYdBCQjK/JyDOzRNgNNEA==
  -----END AGE ENCRYPTED FILE-----
