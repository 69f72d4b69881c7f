# Copy this directory to apps/inbox of a fleet repository, and add the Secret "inbox". docs/fleet/sales.md has the steps.
description: the sales of all shops
namespace: shop # an export and its imports have the same namespace
targets: [{sites: role=head-office}]
variables:
  inboxSize: {type: string, default: 20Gi, description: the first size of the claim}
