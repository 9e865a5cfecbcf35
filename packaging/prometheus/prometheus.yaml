# Scrapes three masters from outside the cluster; put in their addresses. Setup: docs/guides/alerts.md.
global: {scrape_interval: 30s, evaluation_interval: 30s}
rule_files: [trireme.rules.yaml]
scrape_configs:
  - job_name: etcd
    static_configs: [{targets: ["192.0.2.1:2381", "192.0.2.2:2381", "192.0.2.3:2381"]}]
  - job_name: apiserver
    scheme: https
    tls_config: {ca_file: ca.crt}
    authorization: {credentials_file: token}
    static_configs: [{targets: ["192.0.2.1:6443", "192.0.2.2:6443", "192.0.2.3:6443"]}]
  - job_name: kube-controller-manager
    scheme: https
    tls_config: {ca_file: ca.crt}
    authorization: {credentials_file: token}
    static_configs: [{targets: ["192.0.2.1:10257", "192.0.2.2:10257", "192.0.2.3:10257"]}]
  - job_name: kube-scheduler
    scheme: https
    tls_config: {ca_file: ca.crt}
    authorization: {credentials_file: token}
    static_configs: [{targets: ["192.0.2.1:10259", "192.0.2.2:10259", "192.0.2.3:10259"]}]
  - job_name: kubelet
    scheme: https
    tls_config: {ca_file: ca.crt}
    authorization: {credentials_file: token}
    static_configs:
      - targets: &nodes ["192.0.2.1:10250", "192.0.2.2:10250", "192.0.2.3:10250"]
      - {targets: *nodes, labels: {__metrics_path__: /metrics/cadvisor}}
    relabel_configs: [{source_labels: [__metrics_path__], target_label: metrics_path}]
