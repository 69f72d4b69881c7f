resources: [outbox.yaml, secret.yaml]
configMapGenerator:
  - name: outbox
    files: [outbox.sql, send.sh]
    options: {disableNameSuffixHash: true} # atoll restarts the pod after a change
