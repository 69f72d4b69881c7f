resources: [vm.yaml]
configMapGenerator:
  - name: vm
    files: [run.sh]
    options: {disableNameSuffixHash: true} # atoll restarts the pod after a change
