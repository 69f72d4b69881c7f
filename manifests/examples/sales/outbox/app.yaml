# Copy this directory to apps/outbox of a fleet repository, and add the Secret "outbox". docs/fleet/sales.md has the steps.
description: sends the shop's sales to head office
namespace: shop
targets: [{sites: role=shop}]
dependsOn: [db]
variables:
  sendEverySeconds: {type: int, default: 30, min: 1}
  keepSentDays: {type: int, default: 14, min: 1, description: must exceed the age of any backup that head office restores}
  warnAfterMinutes: {type: int, default: 60, min: 1, description: how long a sale may wait before the app gets a warning}
