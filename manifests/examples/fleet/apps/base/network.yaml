# Pods in the shop's namespace accept connections only from each other, unless another policy opens a port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: inside-only
  namespace: shop
spec:
  podSelector: {}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
---
# The tills on the shop's LAN reach this one port, through the Ingress of the app pos. The ingress proxy connects from the nodes' addresses.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: pos-from-the-lan
  namespace: shop
spec:
  podSelector:
    matchLabels: {app: pos}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: http
