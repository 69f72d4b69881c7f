# Values for the chart kube-prometheus-stack at a site. docs/site/operators.md has the steps.

# These components run inside atoll, so the chart's Services for them select no pod. Their "down" alerts would always fire.
kubeControllerManager: {enabled: false}
kubeScheduler: {enabled: false}
kubeProxy: {enabled: false}
kubeEtcd: {enabled: false}
coreDns: {enabled: false}

# A server's kubelet and API server are one process, and both serve all of its series. Keep the control plane's only once.
kubelet:
  serviceMonitor:
    metricRelabelings:
      - {action: drop, sourceLabels: [__name__], regex: (apiserver|apiextensions|etcd|scheduler)_.*}

# This alert reads a kernel flag that only the host's time service sets, and not atoll when it corrects the clock itself.
# Remove these lines if every node runs chrony or systemd-timesyncd and reaches its servers.
defaultRules:
  disabled: {NodeClockNotSynchronising: true}
