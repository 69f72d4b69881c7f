# The tills use http://ADDRESS/ or https://ADDRESS/, with the shop's virtual IP or any node's address.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: pos
spec:
  ingressClassName: atoll
  rules:
    - http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: pos, port: {name: http}}
