# Copy this directory to apps/prices of a fleet repository. docs/fleet/data.md has the steps.
# There is no dependsOn: during a freeze, prices would wait for any change of that other app.
description: serves the price list to the tills
namespace: prices
namespaceLabels: {pod-security.kubernetes.io/enforce: restricted}
strategy:
  progressDeadline: 1m # counts from the activation, when the data is already on the nodes
