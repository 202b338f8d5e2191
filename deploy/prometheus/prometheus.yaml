# A beginning for Prometheus: all nodes, and the alerts beside this file.
global: {scrape_interval: 15s, evaluation_interval: 15s}
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: bucketdb # alerts go by this name
    # Unless Prometheus runs as the user of a node on loopback, it needs the key of a user who may read everything: bucketdb user add prometheus; bucketdb grant prometheus '*' read
    # basic_auth: {username: ACCESS-KEY, password_file: /etc/prometheus/bucketdb.secret}
    static_configs: [{targets: ["127.0.0.1:9080"]}]
