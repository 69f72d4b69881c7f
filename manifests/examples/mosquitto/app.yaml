# Copy this directory to apps/mosquitto of a fleet repository, add the Secret "mosquitto", and opt in to
# certificates in the SiteSettings. docs/site/mqtt.md has the steps.
description: the shop's MQTT broker
namespace: mqtt
namespaceLabels: {pod-security.kubernetes.io/enforce: restricted}
