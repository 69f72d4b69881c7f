# Copy this directory to apps/back-office of a fleet repository. docs/site/virtual-machines.md has the steps.
description: the old back-office server, as a virtual machine
namespace: back-office
namespaceLabels: {pod-security.kubernetes.io/enforce: restricted}
dependsOn: [settings] # the app with the device class kvm
strategy: {progressDeadline: 1h} # the first start copies the disk
variables:
  accelerator: {type: string, default: kvm, oneOf: [kvm, tcg], description: tcg emulates the processor}
  guestMemory: {type: string, default: 2G}
  podMemory: {type: string, default: 2304Mi, description: the guest's memory and 256 MiB for QEMU}
  claimSize: {type: string, default: 66Gi, description: a tenth more than the virtual size of the disk}
