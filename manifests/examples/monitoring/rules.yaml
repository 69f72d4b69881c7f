# Alert rules for a fleet. The hub's built-in alerts (docs/fleet/alerts.md) cover the group atoll-sites faster, and group
# sites by cause: leave that group out if you use them.
groups:
  - name: atoll-sites
    rules:
      - alert: AtollSiteAway
        expr: atoll_site_connected == 0 and on (site) atoll_site_info{phase="Away"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }} has no connection to the hub"
      - alert: AtollNodeNotReady
        expr: atoll_site_node_ready == 0 and on (site) atoll_site_connected == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.site }}: node {{ $labels.node }} is not ready"
      - alert: AtollAppFailed
        expr: atoll_site_apps{state="failed"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.site }}: an app has failed; run atoll fleet why {{ $labels.site }}"
      - alert: AtollVolumeUnhealthy
        expr: atoll_site_volume_healthy == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }}: volume {{ $labels.claim }} lacks a copy"

  # Samples arrive up to three minutes late, so no range here is shorter than ten minutes.
  - name: atoll-nodes
    rules:
      - alert: AtollNodeDiskWillFill
        expr: >-
          predict_linear(atoll_node_disk_available_bytes[6h], 24 * 3600) < 0
          and atoll_node_disk_available_bytes / atoll_node_disk_size_bytes < 0.3
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }}: the disk of {{ $labels.node }} will be full within a day"
      - alert: AtollNodeMemoryLow
        expr: atoll_node_memory_available_bytes / atoll_node_memory_size_bytes < 0.05
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }}: {{ $labels.node }} has less than 5% of its memory available"
      - alert: AtollNodeOutOfMemory
        expr: increase(atoll_node_oom_kills_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }}: {{ $labels.node }} has killed a process for lack of memory"
      - alert: AtollRestartsOften
        expr: changes(atoll_process_start_time_seconds[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }}: atoll on {{ $labels.node }} has started more than three times in an hour"

  - name: atoll-ingress
    rules:
      - alert: AtollRequestsFail
        expr: >-
          (sum by (site, namespace, route, path) (increase(atoll_ingress_requests_total{status=~"5xx|timeout|abandoned"}[10m])) > 10)
          / sum by (site, namespace, route, path) (increase(atoll_ingress_requests_total[10m])) > 0.05
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }}: {{ $value | humanizePercentage }} of the requests for {{ $labels.namespace }}/{{ $labels.route }} {{ $labels.path }} fail"

  - name: atoll-telemetry
    rules:
      - alert: AtollTelemetryDropped
        expr: increase(atoll_telemetry_dropped_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }}: {{ $labels.node }} has dropped {{ $labels.signal }} ({{ $labels.reason }}); atoll status there has the remedy"
      - alert: AtollTelemetryNotForwarded
        expr: sum by (signal, result) (rate(atoll_hub_telemetry_total{result!="forwarded"}[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The hub's receiver does not take {{ $labels.signal }} ({{ $labels.result }}); the hub's log has the cause"
      - alert: AtollHubDown
        expr: up{job=~"atoll-(hub|sites)"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape the hub at {{ $labels.instance }}"
