resources: [inbox.yaml, secret.yaml]
configMapGenerator:
  - name: inbox
    files: [inbox.sql, start.sh]
    options: {disableNameSuffixHash: true} # atoll restarts the pod after a change
