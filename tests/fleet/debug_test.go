package fleet_test

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const debuggedPods = `apiVersion: v1
kind: Namespace
metadata: {name: strict, labels: {pod-security.kubernetes.io/enforce: restricted}}
---
apiVersion: v1
kind: Pod
metadata: {name: till, namespace: strict}
spec:
  securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: till
      image: busybox:1
      command: [sh, -c, sleep 3600]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Pod
metadata: {name: till, namespace: default}
spec: {containers: [{name: till, image: "busybox:1", command: [sh, -c, sleep 3600]}]}
`

func TestDebugWithAnImageOfTheHub(t *testing.T) {
	tier.Full(t, 90*time.Second)
	s, busybox := busyboxShop(t), checktest.Must(os.ReadFile("/bin/busybox"))
	tools := s.hub.address + "/tools:"
	for _, tag := range []string{"latest", "released", "plain"} {
		var archive bytes.Buffer
		root := images.Root{"/bin/sh": busybox, "/bin/true": busybox, "/tag": []byte("tools " + tag)}
		noError(t, root.Pack(&archive, images.Image{Ref: tools + tag}))
		s.work.pushArchive("tools:"+tag, manifestFile(t, archive.String()))
	}
	s.work.commit("Two tills", map[string]string{
		"fleet.yaml": "fleet: 1\n", "till/app.yaml": "images: ['" + tools + "released']\n", "till/pods.yaml": debuggedPods,
	})
	s.work.push()
	s.awaitShown(shopName, `till +healthy`)
	kubectl := func(line string) []string { return strings.Fields("fleet kubectl --site " + shopName + " " + line) }
	debug := func(namespace, container, tag string) string {
		line := kubectl("-n " + namespace + " debug till -c " + container + " --image " + tools + tag + " -- sh -c")
		_, notes, err := s.hub.try(append(line, "cat /tag")...)
		t.Log(notes)
		noError(t, err)
		return notes
	}

	expectMatch(t, debug("strict", "sent", "latest"), "--profile=restricted", `run debug-\w+ sends it`)
	s.hubSays("tools latest", kubectl("-n strict logs till -c sent")...)
	if notes := debug("default", "staged", "released"); !strings.Contains(notes, "--profile=baseline") || strings.Contains(notes, "sends it") {
		t.Errorf("a released image in the default namespace: %s", notes)
	}
	s.hubSays("tools released", kubectl("logs till -c staged")...)
	expectMatch(t, debug("default", "typo", "absent"), "was not sent to the site")

	// kubectl may come after the run's end, so the image has to outlast the run.
	s.hubSays("Done.*1 Succeeded", "fleet", "run", "list")
	sent := s.hub.atoll(kubectl("-n strict get pod till -o jsonpath={.spec.ephemeralContainers[0].image}")...)
	s.hub.atoll(kubectl("run plain --image " + tools + "plain")...)
	s.hubSays("no release of this site names the image", kubectl("describe pod plain")...)
	s.hub.atoll(append(kubectl("run late --restart Never --image "+strings.TrimSpace(sent)+" -- -c"), "cat /tag")...)
	s.hubSays("tools latest", kubectl("logs late")...)
}
