apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata:
  name: inbox
  annotations: {atoll.dev/import-from-sites: head-office}
spec:
  type: ClusterSetIP
  ports: [{name: sql, port: 5432}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: outbox
spec:
  replicas: 1
  strategy: {type: Recreate} # each batch must carry the receipt of the one before
  selector:
    matchLabels: {app: outbox}
  template:
    metadata:
      labels: {app: outbox}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: sender
          image: postgres:15
          command: [/bin/sh, /outbox/send.sh]
          workingDir: /tmp
          env:
            - {name: SHOP, value: "${site}"}
            - {name: SEND_EVERY, value: "${sendEverySeconds}s"}
            - {name: KEEP_SENT, value: "${keepSentDays} days"}
            - {name: PGCONNECT_TIMEOUT, value: "10"}
            - {name: PGHOST, value: db}
            - {name: PGUSER, value: postgres}
            - name: PGPASSWORD
              valueFrom: {secretKeyRef: {name: db, key: password}}
            - {name: INBOX, value: host=inbox.shop.svc.clusterset.local. user=shop dbname=postgres}
            - name: INBOX_PASSWORD
              valueFrom: {secretKeyRef: {name: outbox, key: password}}
          # Readiness must not depend on head office, or an outage there would roll back the shops' releases.
          readinessProbe:
            exec: {command: [/bin/sh, -c, test -e /tmp/ready]}
            timeoutSeconds: 5
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: scripts, mountPath: /outbox}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: scripts
          configMap: {name: outbox}
        - name: tmp
          emptyDir: {medium: Memory}
---
# A failed run gives the app a warning and raises an alert, but fails no release.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: unsent-sales
spec:
  schedule: "*/15 * * * *"
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 1 # the database may be failing over
      activeDeadlineSeconds: 300
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, seccompProfile: {type: RuntimeDefault}}
          containers:
            - name: check
              image: postgres:15
              command: [psql, --no-psqlrc, --command, "CALL outbox_check('${warnAfterMinutes} minutes')"]
              env:
                - {name: PGCONNECT_TIMEOUT, value: "30"}
                - {name: PGHOST, value: db}
                - {name: PGUSER, value: postgres}
                - name: PGPASSWORD
                  valueFrom: {secretKeyRef: {name: db, key: password}}
              securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
              resources:
                requests: {cpu: 10m, memory: 16Mi}
                limits: {memory: 128Mi}
