# yaml-language-server: $schema=../../.atoll/app.schema.json
# A directory with an app.yaml is an app. Every site gets the manifests next to this file.
description: a first app, to edit or delete
variables:
  greeting: {type: string, default: hello}
