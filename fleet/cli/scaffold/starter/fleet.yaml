# yaml-language-server: $schema=.atoll/fleet.schema.json
fleet: 1
kubernetes: "1.37" # the oldest version that any site runs; Helm charts are rendered for it

# A release halts if it fails, and a fleet of over 20 sites tries it on a few first. To let it bake at one site:
# strategy:
#   waves:
#     - {name: canary, count: 1, bake: 10m}
