# Three nodes. Their APIs are at 127.0.0.1:9080, :9081 and :9082 of this host, S3 at :9000, :9001 and :9002:
#
#   make build && docker compose up -d --wait
#
# A node first turns healthy when the new cluster can lose one; --wait returns then.
#
# The ports are opened on the host's loopback only. For that reason the containers are told to allow anonymous use of REST, mount
# and dashboard. Set BUCKETDB_ALLOW_ANONYMOUS=false before you open them to others, and where the host has users or neighbours that
# you do not trust (Docker before 28 lets its local network reach containers).
#
# S3 always asks for credentials. Root's are made at the first start:
#
#   docker compose cp n1:/data/metadata/root.credentials .
#
# or chosen: set BUCKETDB_ROOT_USER and BUCKETDB_ROOT_PASSWORD. That alone does not end the anonymous use.
# A node that has lost its volume comes back with -join, n1 too: with -bootstrap it refuses to start.
# Nodes talk to each other under a secret that the first one makes at its first start, in a volume that they share.
# Who comes before it is there is started again. None waits for n1 to be healthy: from the second start on, n1 needs one of them for that.

x-node: &node
  image: bucketdb
  pull_policy: never # n1 builds it
  restart: unless-stopped
  healthcheck:
    test: [CMD, /bucketdb, health, --local, --nodes=3, --formed-file=/data/formed, --credentials-file=/data/metadata/root.credentials]
    interval: 3s
    timeout: 10s
    retries: 10
    start_period: 2m

x-environment: &environment
  BUCKETDB_ALLOW_ANONYMOUS: ${BUCKETDB_ALLOW_ANONYMOUS:-true}
  BUCKETDB_ROOT_USER: ${BUCKETDB_ROOT_USER:-}
  BUCKETDB_ROOT_PASSWORD: ${BUCKETDB_ROOT_PASSWORD:-}
  BUCKETDB_CLUSTER_SECRET_FILE: /secret/cluster.secret
  BUCKETDB_S3: ":9000"

services:
  n1:
    <<: *node
    build: .
    command: ["-id", "n1", "-bootstrap=true", "-advertise", "n1"]
    environment: *environment
    ports: ["127.0.0.1:9080:9080", "127.0.0.1:9000:9000"]
    volumes: ["n1:/data", "secret:/secret"]
  n2:
    <<: *node
    command: ["-id", "n2", "-join", "n1:8080,n3:8080", "-advertise", "n2"]
    environment: *environment
    ports: ["127.0.0.1:9081:9080", "127.0.0.1:9001:9000"]
    volumes: ["n2:/data", "secret:/secret"]
    depends_on: [n1]
  n3:
    <<: *node
    command: ["-id", "n3", "-join", "n1:8080,n2:8080", "-advertise", "n3"]
    environment: *environment
    ports: ["127.0.0.1:9082:9080", "127.0.0.1:9002:9000"]
    volumes: ["n3:/data", "secret:/secret"]
    depends_on: [n1]

volumes:
  n1:
  n2:
  n3:
  secret:
