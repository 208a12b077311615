groups:
- name: meros
  rules:
  - alert: MerosNoLeader
    expr: absent(meros_master_elected == 1)
    for: 1m
    labels: {severity: critical}
    annotations: {summary: 'No master leads, or the target is down. Tasks keep running, but none starts.'}
  - alert: MerosHostDown
    expr: meros_host_up == 0
    for: 5m
    labels: {severity: warning}
    annotations: {summary: 'A role on {{ $labels.host }} is down. See `meros host list`.'}
  - alert: MerosAppDown
    expr: meros_app_instances_up == 0 and meros_app_instances_wanted > 0
    for: 2m
    labels: {severity: critical}
    annotations: {summary: 'No instance of {{ $labels.app }} is up. See `meros why {{ $labels.app }}`.'}
  - alert: MerosJobFailed
    expr: meros_job_last_run_failed == 1
    labels: {severity: warning}
    annotations: {summary: 'The last run of {{ $labels.job_id }} has failed.'}
  - alert: MerosAppsUnknown
    expr: meros_frameworks_answered == 0
    for: 5m
    labels: {severity: warning}
    annotations: {summary: 'Marathon or the batch framework does not answer, so apps or jobs have no alerts.'}
  - alert: MerosAgentsUnreachable
    expr: meros_master_slaves_unreachable > 0
    for: 5m
    labels: {severity: warning}
    annotations: {summary: 'Repair the unreachable agents, or mark them as gone.'}
  - alert: MerosFrameworkDisconnected
    expr: meros_master_frameworks_disconnected > 0
    for: 5m
    labels: {severity: warning}
    annotations: {summary: A framework is away. Its tasks end after its failover timeout.}
  - alert: MerosAgentDiskFull
    expr: meros_host_disk_full == 1
    for: 1m
    labels: {severity: critical}
    annotations: {summary: '{{ $labels.host }} starts no tasks until its disk has room.'}
  - alert: MerosClusterFull
    expr: meros_master_cpus_percent > 0.9 or meros_master_mem_percent > 0.9
    for: 30m
    labels: {severity: warning}
    annotations: {summary: More than 90 % of the CPUs or the memory is allocated.}
  - alert: MerosTasksFailing
    expr: increase(meros_master_tasks_failed[15m]) > 10
    for: 15m
    labels: {severity: warning}
    annotations: {summary: Tasks keep failing. See the master's overview page.}
  - alert: MerosMasterOverloaded
    expr: rate(meros_master_http_requests_turned_away[5m]) > 0
    for: 10m
    labels: {severity: warning}
    annotations: {summary: The master answers 503.}
  - alert: MerosBackupFailed
    expr: meros_backups_needs_attention == 1
    for: 5m
    labels: {severity: warning}
    annotations: {summary: 'The backup {{ $labels.backup }} has failed, is overdue or may lack data. See `meros status`.'}
  - alert: MerosBackupOld
    expr: meros_backups_age_secs > 2 * 86400  # for daily backups
    for: 5m
    labels: {severity: critical}
    annotations: {summary: 'The backup {{ $labels.backup }} has not succeeded for {{ $value | humanizeDuration }}.'}
  - alert: MerosGatewayMissing
    expr: max(meros_gateways_connected) < max(meros_gateways_connected offset 1h)
    for: 5m
    labels: {severity: warning}
    annotations: {summary: A gateway has lost the leader. See `meros gateway ls`.}
  - alert: MerosGatewayFailing
    expr: meros_gateways_with_problems > 0
    for: 5m
    labels: {severity: warning}
    annotations: {summary: A gateway can't use a port or a certificate. See `meros gateway ls`.}
  - alert: MerosCertificateFailing
    expr: meros_gateways_certificates_failing > 0
    for: 1h
    labels: {severity: warning}
    annotations: {summary: A certificate can't be ordered or read. See `meros certificate ls`.}
  - alert: MerosCertificateExpiring
    expr: meros_gateways_certificates_expiring > 0
    for: 5m
    labels: {severity: critical}
    annotations: {summary: A certificate is near or past its end. See `meros certificate ls`.}
  - alert: MerosDeploymentStuck
    expr: meros_app_deploying == 1
    for: 1h
    labels: {severity: warning}
    annotations: {summary: '{{ $labels.app }} has been deploying for an hour. See `meros deployment list`.'}
