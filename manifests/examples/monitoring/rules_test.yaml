# promtool test rules rules_test.yaml. Each rule fires once, and not for the healthy series beside the one that it is for.
rule_files: [rules.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'atoll_site_connected{site="a"}', values: 1x120}
      - {series: 'atoll_site_connected{site="away"}', values: 0x120}
      - {series: 'atoll_site_connected{site="new"}', values: 0x120}
      - {series: 'atoll_site_info{site="away",phase="Away"}', values: 1x120}
      - {series: 'atoll_site_info{site="new",phase="Pending"}', values: 1x120}
      - {series: 'atoll_site_node_ready{site="a",node="n1"}', values: 0x120}
      - {series: 'atoll_site_node_ready{site="a",node="n2"}', values: 1x120}
      - {series: 'atoll_site_node_ready{site="away",node="n1"}', values: 0x120}
      - {series: 'atoll_site_apps{site="a",state="failed"}', values: 1x120}
      - {series: 'atoll_site_apps{site="away",state="failed"}', values: 0x120}
      - {series: 'atoll_site_volume_healthy{site="a",claim="shop/db"}', values: 0x120}
      - {series: 'atoll_site_volume_healthy{site="a",claim="shop/cache"}', values: 1x120}
      - {series: 'atoll_node_disk_available_bytes{site="a",node="n1"}', values: 250-1x120}
      - {series: 'atoll_node_disk_size_bytes{site="a",node="n1"}', values: 1000x120}
      - {series: 'atoll_node_disk_available_bytes{site="a",node="n2"}', values: 250x120}
      - {series: 'atoll_node_disk_size_bytes{site="a",node="n2"}', values: 1000x120}
      - {series: 'atoll_node_memory_available_bytes{site="a",node="n1"}', values: 4x120}
      - {series: 'atoll_node_memory_size_bytes{site="a",node="n1"}', values: 100x120}
      - {series: 'atoll_node_oom_kills_total{site="a",node="n1"}', values: 0x110 1x10}
      - {series: 'atoll_node_oom_kills_total{site="a",node="n2"}', values: 5x120}
      - {series: 'atoll_process_start_time_seconds{site="a",node="n1"}', values: 1x100 2 3 4 5x20}
      - {series: 'atoll_process_start_time_seconds{site="a",node="n2"}', values: 1x100 2x20}
      - {series: 'atoll_ingress_requests_total{site="a",route="orders",status="2xx"}', values: 0+50x120}
      - {series: 'atoll_ingress_requests_total{site="a",route="orders",status="timeout"}', values: 0+5x120}
      - {series: 'atoll_ingress_requests_total{site="quiet",route="orders",status="abandoned"}', values: 0x115 1x5}
      - {series: 'atoll_telemetry_dropped_total{site="a",node="n1",signal="logs",reason="full"}', values: 0x100 9x20}
      - {series: 'atoll_hub_telemetry_total{signal="logs",result="postponed"}', values: 0+5x120}
      - {series: 'atoll_hub_telemetry_total{signal="metrics",result="forwarded"}', values: 0+5x120}
      - {series: 'up{job="atoll-hub",instance="hub"}', values: 0x120}
      - {series: 'up{site="a",node="n1",pod="pos"}', values: 0x120}
    promql_expr_test:
      - expr: count by (alertname, site, node) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="AtollSiteAway",site="away"}', value: 1}
          - {labels: '{alertname="AtollNodeNotReady",site="a",node="n1"}', value: 1}
          - {labels: '{alertname="AtollAppFailed",site="a"}', value: 1}
          - {labels: '{alertname="AtollVolumeUnhealthy",site="a"}', value: 1}
          - {labels: '{alertname="AtollNodeDiskWillFill",site="a",node="n1"}', value: 1}
          - {labels: '{alertname="AtollNodeMemoryLow",site="a",node="n1"}', value: 1}
          - {labels: '{alertname="AtollNodeOutOfMemory",site="a",node="n1"}', value: 1}
          - {labels: '{alertname="AtollRestartsOften",site="a",node="n1"}', value: 1}
          - {labels: '{alertname="AtollRequestsFail",site="a"}', value: 1}
          - {labels: '{alertname="AtollTelemetryDropped",site="a",node="n1"}', value: 1}
          - {labels: '{alertname="AtollTelemetryNotForwarded"}', value: 1}
          - {labels: '{alertname="AtollHubDown"}', value: 1}
