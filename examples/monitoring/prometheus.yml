# Beside this file: the cluster's authority.pem, and a file `token` from
#   meros token create prometheus --policy cluster-viewer --expires never
global:
  scrape_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: meros-cluster
    metrics_path: /metrics/cluster
    # For `meros dev`, leave the next three lines out.
    scheme: https
    authorization: {credentials_file: token}
    tls_config: {ca_file: authority.pem, server_name: master.meros}
    # Any one server, or a name that has all of them.
    static_configs: [{targets: ["127.0.0.1:5050"]}]
