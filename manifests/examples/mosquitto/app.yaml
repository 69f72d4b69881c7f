# Copy this directory to apps/mosquitto of a fleet repository, and add the Secret "mosquitto". docs/site/mqtt.md has the steps.
description: the shop's MQTT broker
namespace: mqtt
namespaceLabels: {pod-security.kubernetes.io/enforce: restricted}
