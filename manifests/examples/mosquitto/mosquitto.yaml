apiVersion: v1
kind: ConfigMap
metadata:
  name: mosquitto
data:
  mosquitto.conf: |
    # Clients come through HAProxy, which passes TLS on as it is.
    listener 8884
    certfile /mosquitto/tls/tls.crt
    keyfile /mosquitto/tls/tls.key
    allow_anonymous false
    password_file /mosquitto/secret/passwords
    acl_file /mosquitto/config/acl

    # For the pings of barrier.lua. The ACL gives an anonymous client no topic.
    listener 1883 127.0.0.1
    listener_allow_anonymous true

    # Commit and sync in each turn of the broker's loop.
    persistence_location /mosquitto/data/
    global_plugin /usr/lib/mosquitto_persist_sqlite.so
    plugin_opt_sync full
    plugin_opt_flush_period 0

    # By default, mosquitto queues 1,000 messages for a subscriber that is away, and drops the rest without telling the
    # publisher. Here only the pod's memory limits the queues, so abandoned sessions must expire.
    max_queued_messages 0
    max_queued_bytes 0
    queue_qos0_messages true
    persistent_client_expiration 7d

    # A publisher of a message that is too large to forward is disconnected, and gets no acknowledgement.
    max_packet_size 262144
    set_tcp_nodelay true

    log_dest stderr
    log_type error
    log_type warning
  acl: |
    # Each user has its own topics.
    pattern readwrite devices/%u/#

    # The login of spec.mqtt.
    user atoll
    topic readwrite #
---
apiVersion: v1
kind: Service
metadata:
  name: mosquitto
  annotations:
    atoll.dev/tls-secret: mosquitto-tls # each site issues its own, for mosquitto.mqtt.SITE.atoll.internal
spec:
  type: LoadBalancer # answers at the site's virtual IP
  selector: {app: mosquitto}
  ports:
    - {name: mqtts, port: 8883}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mosquitto
spec:
  serviceName: mosquitto
  replicas: 1 # mosquitto does not cluster; after a node failure, the pod restarts on another copy of the volume
  selector:
    matchLabels: {app: mosquitto}
  template:
    metadata:
      labels: {app: mosquitto}
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1883
        runAsGroup: 1883
        fsGroup: 1883
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: mosquitto
          image: eclipse-mosquitto:2.1-alpine
          command:
            - /bin/sh
            - -c
            - |
              # Mosquitto reads a renewed certificate only on SIGHUP, which keeps its connections.
              loaded=$(cat /mosquitto/tls/tls.crt)
              while sleep 10; do
                current=$(cat /mosquitto/tls/tls.crt)
                [ "$current" = "$loaded" ] || kill -HUP 1
                loaded=$current
              done &
              exec /usr/sbin/mosquitto -c /mosquitto/config/mosquitto.conf
          env:
            - {name: MOSQUITTO_UNSAFE_ALLOW_SYMLINKS, value: "1"} # the files of Secrets and ConfigMaps are the kubelet's links
          readinessProbe:
            tcpSocket: {port: 8884}
            periodSeconds: 5
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 20m, memory: 32Mi}
            limits: {memory: 384Mi} # keeps the queues well below the volume's size: the broker ignores a full volume
          volumeMounts:
            - {name: config, mountPath: /mosquitto/config}
            - {name: secret, mountPath: /mosquitto/secret}
            - {name: tls, mountPath: /mosquitto/tls}
            - {name: data, mountPath: /mosquitto/data}
        - name: barrier
          image: haproxy:3.2-alpine
          command: [haproxy, -db, -f, /barrier/haproxy.cfg]
          ports:
            - {name: mqtts, containerPort: 8883}
          readinessProbe:
            tcpSocket: {port: mqtts}
            periodSeconds: 5
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 24Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: barrier, mountPath: /barrier}
      volumes:
        - name: config
          configMap: {name: mosquitto}
        - name: barrier
          configMap: {name: barrier}
        - name: secret
          secret: {secretName: mosquitto, defaultMode: 288} # 0440
        - name: tls
          secret: {secretName: mosquitto-tls, defaultMode: 288}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: replicated
        resources:
          requests:
            storage: 1Gi
