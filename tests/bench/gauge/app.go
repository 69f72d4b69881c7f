package gauge

import (
	"strconv"
	"strings"
)

const appObjects = `apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  replicas: REPLICAS
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      containers:
      - name: main
        image: registry.example/NAME:VERSION
        ports: [{containerPort: 8080}]
        resources: {limits: {memory: 64Mi}, requests: {cpu: 10m}}
---
apiVersion: v1
kind: Service
metadata: {name: NAME}
spec:
  selector: {app: NAME}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: NAME}
data: {greeting: "of NAME"}
`

// App returns the objects, as YAML, of the small app by which deliveries are measured. All have its name; version is the tag of its image.
func App(name, version string, replicas int) string {
	return strings.NewReplacer("NAME", name, "VERSION", version, "REPLICAS", strconv.Itoa(replicas)).Replace(appObjects)
}
