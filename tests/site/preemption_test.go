package site_test

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"
)

// largePod is a pod template of which the node holds only one.
const largePod = `{metadata: {labels: {app: %s, atoll.dev/needed-to-trade: "%t"}}, spec: {restartPolicy: %s,
    nodeSelector: {kubernetes.io/hostname: %s}, terminationGracePeriodSeconds: 1,
    containers: [{name: main, image: "registry.atoll.test/hello:1", resources: {requests: {cpu: %dm}}}]}}`

const jobWithoutRetries = `
apiVersion: batch/v1
kind: Job
metadata: {name: report}
spec: {backoffLimit: 0, template: %s}
`

const largeTill = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: large}
spec: {selector: {matchLabels: {app: large}}, template: %s}
`

func (s *ingressSite) displacedJobRunsAgain(t *testing.T) {
	node := s.agent.Hostname()
	cpu, err := resource.ParseQuantity(strings.TrimSpace(s.kubectl(t, "get", "node", node, "-o=jsonpath={.status.allocatable.cpu}")))
	must(t, err)
	most := cpu.MilliValue() * 60 / 100
	awaitOnlyPod := func(app, phase string) {
		t.Helper()
		s.awaitOutput(t, "<"+phase+">", "get", "pods", "-l=app="+app, "-o=jsonpath=<{.items[*].status.phase}>")
	}
	for _, restartPolicy := range []string{"Never", "OnFailure"} {
		apply(t, s.servers[0], fmt.Sprintf(jobWithoutRetries, fmt.Sprintf(largePod, "report", false, restartPolicy, node, most)))
		awaitOnlyPod("report", "Running")
		apply(t, s.servers[0], fmt.Sprintf(largeTill, fmt.Sprintf(largePod, "large", true, "Always", node, most)))
		awaitOnlyPod("large", "Running")
		awaitOnlyPod("report", "Pending")
		s.kubectl(t, "delete", "deployment", "large")
		awaitOnlyPod("report", "Running")
		s.awaitOutput(t, "active 1, failed .", "get", "job", "report", "-o=jsonpath=active {.status.active}, failed {.status.failed}.")
		s.kubectl(t, "delete", "job", "report", "--cascade=foreground")
	}
}
