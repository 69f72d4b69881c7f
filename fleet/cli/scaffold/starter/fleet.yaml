# yaml-language-server: $schema=.atoll/fleet.schema.json
fleet: 1
kubernetes: "1.37" # the oldest version that any site runs; Helm charts are rendered for it

# Without a strategy, a release goes to all sites at once. To try each release on one site first:
# strategy:
#   waves:
#     - {name: canary, count: 1, bake: 10m}
