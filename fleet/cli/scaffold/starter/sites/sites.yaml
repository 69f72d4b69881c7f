# yaml-language-server: $schema=../.atoll/site.schema.json
# Declare sites here, one YAML document each, or create them with `atoll fleet site add`.
# site: store-0001
# labels: {region: south}
# timeZone: Europe/Rome
# variables: {greeting: ciao}
