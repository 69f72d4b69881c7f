package fleet_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// busyboxShop is a shop of one node without apps, which has the image busybox:1.
func busyboxShop(t *testing.T) *shop {
	program, err := os.ReadFile("/bin/busybox")
	noError(t, err)
	var archive bytes.Buffer
	noError(t, images.Root{"/bin/sh": program, "/bin/nc": program}.Pack(&archive, images.Image{Ref: "docker.io/library/busybox:1"}))
	l := lab.New(t, lab.Options{Binary: binary(t), Images: []string{}})
	s := &shop{chain: &chain{t: t, hub: hubInLab(t, l)}, lab: l, site: l.Site(1), nodes: l.Site(1).Nodes()}
	s.hub.start()
	s.install(s.hub.atoll("fleet", "site", "add", shopName, "--servers", "1"), s.nodes...)
	noError(t, s.nodes[0].WriteFile("/var/lib/atoll/agent/images/busybox.tar", archive.Bytes(), 0o644))
	s.start(s.nodes...)
	s.work = newWorktree(s.hub, "ann")
	s.awaitShown(shopName, `server +yes`)
	return s
}

const impatientFleet = "fleet: 1\nnamespace: default\nstrategy: {progressDeadline: 1m}\n"

func TestMetricRulesOnUnusualPages(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	s, files := busyboxShop(t), map[string]string{"fleet.yaml": impatientFleet}
	misspell := strings.NewReplacer("exemplar", "misspelt", `{result="refused"}`, `{result="refusd"}`)
	for _, app := range []string{"exemplar", "flawless", "workers"} {
		for _, file := range []string{"apps/" + app + "/app.yaml", "apps/" + app + "/till.yaml"} {
			text, err := os.ReadFile("testdata/field/" + file)
			noError(t, err)
			if files[file] = string(text); app == "exemplar" {
				files[misspell.Replace(file)] = misspell.Replace(string(text))
			}
		}
	}
	s.work.commit("Four tills", files)
	s.work.push()
	s.hubSays(`exemplar .*metrics passed: sales: 0.99 % of(?s:.*)`+
		`flawless .*metrics passed: sales: 0 % of(?s:.*)`+
		`misspelt .*metrics unreadable: sales: bad selects result="refusd", and the pods write "refused"(?s:.*)`+
		`workers .*metrics unreadable: sales: sales_total keeps falling`, "fleet", "site", "show", shopName)
}

// Each kind of work mounts a Secret that the site lacks.
func TestWorkThatCannotStart(t *testing.T) {
	tier.Soak(t, 7*time.Minute)
	const (
		cause = `.*secret "absent" not found`
		pod   = `restartPolicy: Never, volumes: [{name: v, secret: {secretName: absent}}], ` +
			`containers: [{name: c, image: "busybox:1", command: [sh], volumeMounts: [{name: v, mountPath: /v}]}]`
		job    = "template: {spec: {" + pod + "}}"
		object = "apiVersion: %s\nkind: %s\nmetadata: {name: %s, annotations: {%s}}\nspec: {%s }\n"
		hook   = "helm.sh/hook: pre-install"
	)
	s := busyboxShop(t)
	s.hub.atoll("fleet", "run", "-f", "testdata/field/missing-secret.yaml", "--site", shopName, "--name", "stuck", "--detach")
	s.hub.kubectl("create", "-f", write(t, fmt.Sprintf(object, "v1", "Pod", "at-hub", "", pod+", nodeName: "+shopName)))
	apps := []struct{ name, version, kind, annotations, spec, want string }{
		{"plain-job", "batch/v1", "Job", "", job, "degraded" + cause},
		{"plain-pod", "v1", "Pod", "", pod, "degraded" + cause},
		{"hook-job", "batch/v1", "Job", hook, job, cause + "; gave up"},
		{"hook-pod", "v1", "Pod", hook, pod, cause + "; gave up"},
		{"cron-job", "batch/v1", "CronJob", "", `schedule: "* * * * *", concurrencyPolicy: Forbid, jobTemplate: {spec: {` + job + "}}", "is stuck" + cause},
	}
	files := map[string]string{"fleet.yaml": impatientFleet}
	for _, a := range apps {
		dir := "apps/" + a.name
		files[dir+"/app.yaml"], files[dir+"/Chart.yaml"] = "{}\n", "apiVersion: v2\nversion: 1.0.0\nname: "+a.name+"\n"
		files[dir+"/templates/work.yaml"] = fmt.Sprintf(object, a.version, a.kind, a.name, a.annotations, a.spec)
		files[dir+"/templates/map.yaml"] = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + a.name + "}\n"
	}
	s.work.commit("Work that cannot start", files)
	s.work.push()
	s.hubSays("Running"+cause, "fleet", "run", "show", "stuck")

	out, notes, _ := s.hub.try("fleet", "run", "-f", "testdata/field/rotated.yaml", "--site", shopName) // the Job fails
	s.logf("%.200s\n%s", out, notes)
	expectMatch(t, out+notes, `Failed +1 .*ERROR: 3 articles missing`, "only the end of the output")
	if len(out) < 64<<10 {
		t.Errorf("the output has %d bytes", len(out))
	}
	awaitNodeOutput(t, s.nodes[0], "wc -c /var/log/pods/default_recount*/main/0.log", `^0 `)

	for _, a := range apps {
		s.awaitShown(shopName, a.name+" .*"+a.want)
	}
	s.logf("%s", s.hub.atoll("fleet", "site", "show", shopName))
	eventually(t, 7*time.Minute, "the end of the Pod at the hub", func() error {
		if out := s.hub.kubectl("get", "pods"); !strings.Contains(out, "Failed") {
			time.Sleep(5 * time.Second)
			return fmt.Errorf("it shows\n%s", out)
		}
		return nil
	})
	s.hubSays("Failed.*the pod did not start"+cause, "kubectl", "get", "pods")
	s.hubSays("Failed.*the pod did not start"+cause, "fleet", "run", "show", "stuck")
}
