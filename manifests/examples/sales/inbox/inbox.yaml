apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: inbox
  annotations: {atoll.dev/export-to-sites: "*"}
---
apiVersion: v1
kind: Service
metadata:
  name: inbox
spec:
  selector: {app: inbox}
  ports: [{name: sql, port: 5432}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: inbox
spec:
  serviceName: inbox
  replicas: 1
  selector:
    matchLabels: {app: inbox}
  template:
    metadata:
      labels: {app: inbox}
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: postgres
          image: postgres:15
          command: [/bin/sh, /inbox/start.sh]
          env:
            - {name: PGDATA, value: /data/pg}
            - {name: PGHOST, value: /tmp}
            - name: SHOP_PASSWORD
              valueFrom: {secretKeyRef: {name: inbox, key: password}}
          readinessProbe:
            tcpSocket: {port: 5432}
            periodSeconds: 3
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          volumeMounts:
            - {name: scripts, mountPath: /inbox}
            - {name: tmp, mountPath: /tmp}
            - {name: data, mountPath: /data}
      volumes:
        - name: scripts
          configMap: {name: inbox}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: replicated
        resources:
          requests:
            storage: ${inboxSize}
