package database

import "fmt"

// App is a StatefulSet of one pod. Its containers "postgres" and "sqlite" each have a claim of their own on /data, and
// a NodePort.
type App struct {
	Name  string
	Class string // of both claims
	Port  uint16 // the NodePort of PostgreSQL; SQLite has the next one
	// PostgresSize and SQLiteSize are quantities, such as 256Mi.
	PostgresSize, SQLiteSize string
	// Prefer names the node that the pod runs on while that node can take it; optional.
	Prefer string
}

// Pod returns the name of the pod.
func (a App) Pod() string { return a.Name + "-0" }

// Claim returns the name of a container's claim.
func (a App) Claim(container string) string { return container + "-" + a.Pod() }

// Manifest returns the StatefulSet and its Service.
func (a App) Manifest() string {
	return fmt.Sprintf(`apiVersion: apps/v1
kind: StatefulSet
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 5
      automountServiceAccountToken: false
      securityContext: {fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch}
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - {weight: 100, preference: {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[8]q]}]}}
      containers:
      - name: postgres
        image: %[2]s
        command: [start-postgres]
        # Frequent checkpoints let faults hit them too.
        args: [--checkpoint_timeout=30s, --min_wal_size=32MB, --max_wal_size=64MB]
        volumeMounts: [{name: postgres, mountPath: /data}]
      - name: sqlite
        image: %[2]s
        command: [start-sqlite]
        volumeMounts: [{name: sqlite, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: postgres}
    spec: {storageClassName: %[3]s, accessModes: [ReadWriteOnce], resources: {requests: {storage: %[4]s}}}
  - metadata: {name: sqlite}
    spec: {storageClassName: %[3]s, accessModes: [ReadWriteOnce], resources: {requests: {storage: %[5]s}}}
---
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec:
  type: NodePort
  selector: {app: %[1]s}
  ports: [{name: postgres, port: 5432, nodePort: %[6]d}, {name: sqlite, port: 5433, nodePort: %[7]d}]
`, a.Name, Image, a.Class, a.PostgresSize, a.SQLiteSize, a.Port, a.Port+1, a.Prefer)
}
