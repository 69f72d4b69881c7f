apiVersion: v1
kind: ConfigMap
metadata:
  name: mosquitto
data:
  mosquitto.conf: |
    listener 8883
    certfile /mosquitto/tls/tls.crt
    keyfile /mosquitto/tls/tls.key
    allow_anonymous false
    password_file /mosquitto/secret/passwords
    acl_file /mosquitto/config/acl

    # Each save rewrites the whole database. A power cut loses what was queued since the last one.
    persistence true
    persistence_location /mosquitto/data/
    autosave_interval 10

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
          image: eclipse-mosquitto:2.0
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
          ports:
            - {name: mqtts, containerPort: 8883}
          readinessProbe:
            tcpSocket: {port: mqtts}
            periodSeconds: 5
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 20m, memory: 32Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: config, mountPath: /mosquitto/config}
            - {name: secret, mountPath: /mosquitto/secret}
            - {name: tls, mountPath: /mosquitto/tls}
            - {name: data, mountPath: /mosquitto/data}
      volumes:
        - name: config
          configMap: {name: mosquitto}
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
            storage: 1Gi # a save needs room for two copies of the database
