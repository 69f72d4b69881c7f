apiVersion: v1
kind: ConfigMap
metadata:
  name: prices
data:
  nginx.conf: |
    daemon off;
    pid /tmp/pid;
    error_log stderr;
    events {}
    http {
      access_log off;
      sendfile on;
      types { text/csv csv; application/json json; video/mp4 mp4; }
      default_type application/octet-stream;

      # Packed files all have the same date, so a cache would take a new list for the old one.
      etag off;
      if_modified_since off;
      add_header Last-Modified "";
      add_header Cache-Control no-cache;

      # nginx creates these directories at its start, and the root file system is read-only.
      client_body_temp_path /tmp/body;
      proxy_temp_path /tmp/proxy;
      fastcgi_temp_path /tmp/fastcgi;
      uwsgi_temp_path /tmp/uwsgi;
      scgi_temp_path /tmp/scgi;

      server {
        listen 8080;
        root /data;
      }
    }
---
apiVersion: v1
kind: Service
metadata:
  name: prices
spec:
  type: LoadBalancer # for tills on the LAN; pods use http://prices.prices:8090
  selector: {app: prices}
  ports:
    - {name: http, port: 8090, targetPort: http}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: prices
spec:
  replicas: 1 # every node has the data, so the pod can restart anywhere without the uplink
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1} # the old list is served until the new one is ready
  selector:
    matchLabels: {app: prices}
  template:
    metadata:
      labels: {app: prices}
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: nginx
          image: nginx:1.28-alpine
          command: [/usr/sbin/nginx, -e, stderr, -c, /config/nginx.conf]
          ports:
            - {name: http, containerPort: 8080}
          # Put your own check of the data here. A list that fails it is never served, and the site rolls back.
          startupProbe:
            exec:
              command: [/bin/sh, -c, test -s /data/prices.csv]
            periodSeconds: 2
            failureThreshold: 30
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 5
          lifecycle:
            preStop:
              sleep: {seconds: 5} # until no node sends new connections to this pod
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 8Mi}
            limits: {memory: 64Mi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: prices}
        - name: tmp
          emptyDir: {}
        - name: data
          image:
            reference: hub.example.com/prices:2026-12-24
