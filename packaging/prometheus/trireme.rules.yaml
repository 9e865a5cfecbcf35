# Alerts for the quorum, the backups and the certificates of a cluster: docs/guides/alerts.md.
# The store's members must be scraped by one job with "etcd" in its name.
groups:
  - name: trireme-quorum
    rules:
      - alert: TriremeQuorumLost
        # A follower may hear a leader without a majority, so only the leader itself or a majority proves a quorum.
        expr: >-
          count by (cluster, job) (up{job=~".*etcd.*"})
          unless count by (cluster, job) (etcd_server_has_leader == 1 and etcd_server_is_leader == 1)
          unless count by (cluster, job) (etcd_server_has_leader == 1)
          > (max by (cluster, job) (count by (cluster, job, instance) (etcd_network_known_peers)) + 1) / 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No master leads a majority, so nothing in the cluster can change.
          description: Start the missing masters. If they are gone for good, run `trireme recover` on a survivor.
      - alert: TriremeQuorumAtRisk
        # The size comes from the members: a dead master may have left the list of targets.
        expr: >-
          count by (cluster, job) (etcd_server_has_leader == 1)
          < max by (cluster, job) (count by (cluster, job, instance) (etcd_network_known_peers)) + 1
          <= floor((max by (cluster, job) (count by (cluster, job, instance) (etcd_network_known_peers)) + 1) / 2) + 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Only {{ $value }} masters work, and the loss of another ends the quorum.
          description: See `trireme status`, and repair or replace the missing master.
      - alert: TriremeMasterDown
        expr: up{job=~".*etcd.*"} == 0 or etcd_server_has_leader == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The store at {{ $labels.instance }} is unreachable or cut off from its leader.
          description: See `trireme service status` on that master.
  - name: trireme-backups
    rules:
      - alert: TriremeBackupOverdue
        expr: >-
          time() - trireme_backup_last_success_timestamp_seconds{job=~".*etcd.*"}
          > ignoring (destination) group_left () 2 * (trireme_backup_interval_seconds > 0)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: The master at {{ $labels.instance }} has missed two backups ({{ $labels.destination }}).
          description: The master's log has the cause.
      - alert: TriremeBackupFailed
        expr: >-
          increase(trireme_backup_failures_total{job=~".*etcd.*"}[1h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A backup ({{ $labels.destination }}) of the master at {{ $labels.instance }} has failed within the last hour.
          description: The master's log has the cause.
  - name: trireme-certificates
    rules:
      - alert: TriremeCertificateExpiring
        expr: trireme_certificate_expiration_timestamp_seconds{authority="false"} - time() < 14 * 86400
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.file }} at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: Its renewal fails, or another authority has issued it. See `trireme certs check` on that master.
      - alert: TriremeAuthorityExpiring
        expr: trireme_certificate_expiration_timestamp_seconds{authority="true"} - time() < 180 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The authority {{ $labels.file }} at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: Authorities don't renew themselves. See `trireme certs authority --help`.
      - alert: TriremeNodeCertificateExpiring
        expr: >-
          kubelet_certificate_manager_client_ttl_seconds < 14 * 86400
          or kubelet_certificate_manager_server_ttl_seconds < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A certificate of the node at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: See the node's log, and `kubectl get csr` for requests that wait for approval.
