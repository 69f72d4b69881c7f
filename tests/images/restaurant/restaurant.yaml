# A pod on each server, so that two of them outlive any death with their connections.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: orders}
spec:
  selector: {matchLabels: {app: orders}}
  template:
    metadata: {labels: {app: orders}}
    spec:
      containers:
        - name: orders
          image: registry.atoll.test/restaurant:1
          command: [node, /app/orders.js]
          readinessProbe: {httpGet: {path: /orders/hung, port: 8080}}
---
apiVersion: v1
kind: Service
metadata: {name: orders}
spec: {selector: {app: orders}, ports: [{port: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: orders}
spec:
  ingressClassName: atoll
  rules: [{http: {paths: [{path: /orders, pathType: Prefix, backend: {service: {name: orders, port: {number: 8080}}}}]}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cache}
spec:
  selector: {matchLabels: {app: cache}}
  template:
    metadata: {labels: {app: cache}}
    spec:
      containers:
        - name: redis
          image: registry.atoll.test/restaurant:1
          command: [/usr/bin/redis-server, --protected-mode, "no"]
          workingDir: /tmp
          readinessProbe: {tcpSocket: {port: 6379}}
---
apiVersion: v1
kind: Service
metadata: {name: cache}
spec: {selector: {app: cache}, ports: [{port: 6379}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: broker}
spec:
  selector: {matchLabels: {app: broker}}
  template:
    metadata: {labels: {app: broker}}
    spec:
      containers:
        - name: mosquitto
          image: registry.atoll.test/restaurant:1
          command: [/usr/sbin/mosquitto, -c, /etc/mosquitto.conf]
          readinessProbe: {tcpSocket: {port: 1883}}
---
apiVersion: v1
kind: Service
metadata: {name: broker}
spec: {type: LoadBalancer, selector: {app: broker}, ports: [{port: 1883}]}
