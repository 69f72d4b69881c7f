package fleet_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// program is an app of one container behind a Service. Its first variable is the version; more is what else the container has.
func program(name, image, version, more string) string {
	return fmt.Sprintf(`apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: %[1]s, image: "registry.atoll.test/%[2]s:1", env: [{name: VERSION, value: %[3]q}%[4]s}]
---
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec: {selector: {app: %[1]s}, ports: [{port: 80, targetPort: 8080}]}
`, name, image, version, more)
}

// programs are the three apps of every site.
var programs = []string{"oven", "scale", "till"}

// released is a version of all programs that is good.
func released(version string) map[string]string {
	files := map[string]string{}
	for _, name := range programs {
		files[name+"/app.yaml"] = "health: [{name: answers, http: {service: " + name + ", port: 80, path: /healthz}}]\n"
		files[name+"/program.yaml"] = program(name, "hello", version, "]")
	}
	return files
}

// fleetOf is fleet.yaml with waves.
func fleetOf(waves string) string {
	return "fleet: 1\nstrategy: {waves: [" + waves + "], halt: {failures: 1}, progressDeadline: 3m}\n"
}

// realSite is a site with its boxes.
type realSite struct {
	t     *testing.T
	name  string
	site  *lab.Site
	boxes []*lab.Node
}

// deployed tells what a site itself says of its programs: the version of each that runs, and how often each was changed.
func (s realSite) deployed() (version, changes map[string]string, err error) {
	out, err := onNode(s.t, s.boxes[0], "atoll", "kubectl", "get", "deployments", "-o",
		`jsonpath={range .items[*]}{.metadata.name} {.spec.template.spec.containers[0].env[0].value} {.metadata.generation} {.status.observedGeneration} {.status.updatedReplicas} {.status.availableReplicas} {.status.replicas}{"\n"}{end}`)
	version, changes = map[string]string{}, map[string]string{}
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) < 3 {
			continue
		}
		version[f[0]], changes[f[0]] = f[1], f[2]
		if len(f) != 7 || f[2] != f[3] || f[4] != "1" || f[5] != "1" || f[6] != "1" {
			version[f[0]] += ", not settled"
		}
	}
	return version, changes, err
}

// runs waits until a site runs a version of all programs and nothing else.
func (s realSite) runs(version string) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, fmt.Sprintf("%s runs version %s", s.name, version), func() error {
		now, _, err := s.deployed()
		if err != nil || len(now) != len(programs) || slices.ContainsFunc(programs, func(p string) bool { return now[p] != version }) {
			return fmt.Errorf("it has %v, %w", now, err)
		}
		return nil
	})
}

// tries waits until so many programs of a site have a pod of a version, with its image from the registry beyond the WAN.
func (s realSite) tries(version string, count int) {
	s.t.Helper()
	answered := regexp.MustCompile(`(?m)^` + version + ` .*sha256:`)
	eventually(s.t, time.Minute, fmt.Sprintf("%s tries version %s", s.name, version), func() error {
		out, err := onNode(s.t, s.boxes[0], "atoll", "kubectl", "get", "pods", "-o",
			`jsonpath={range .items[*]}{.spec.containers[0].env[0].value} {.status.containerStatuses[*].imageID}{"\n"}{end}`)
		if len(answered.FindAllString(out, -1)) != count {
			return fmt.Errorf("its pods:\n%s\n%w", out, err)
		}
		return nil
	})
}

// changes is how often each program of a site was changed.
func (s realSite) changes() map[string]string {
	s.t.Helper()
	_, changes, err := s.deployed()
	if err != nil || len(changes) != len(programs) {
		s.t.Fatalf("%s: %v, %v", s.name, changes, err)
	}
	return changes
}

func (h *hubProcess) site(name string) (st api.SiteStatus, err error) {
	var site api.Site
	out, err := h.ask("kubectl", "get", "site", name, "-o", "json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &site)
	}
	return site.Status, err
}

// Releases go from one real site to the next, and stop where they fail.
func TestRealWaves(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	const boxes = 3 // of the last site
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 3, Nodes: boxes, Servers: boxes, RestartAfter: time.Second})
	h := hubInLab(t, l)
	h.start()
	w := newWorktree(h, "ann")
	files := released("1")
	files["fleet.yaml"] = "fleet: 1\n"
	w.commit("first", files)
	good := w.push()

	all := make([]realSite, 3)
	var on []*lab.Node
	for i := range all {
		s := realSite{t: t, name: "store-" + strconv.Itoa(i+1), site: l.Site(i + 1)}
		args := []string{"--hub", h.url(), "--hub-token", h.atoll("fleet", "site", "add", "--servers", "0", s.name, "--label", "store="+strconv.Itoa(i+1))}
		s.boxes = s.site.Nodes()[:1]
		if i == len(all)-1 {
			s.boxes = s.site.Nodes()
			args = append(args, "--token", h.atoll("token", "generate", "--site", s.name, "--servers", strconv.Itoa(boxes)))
		}
		for _, n := range s.boxes {
			if err := n.Configure(func(c *lab.Config) { c.Args = args }); err != nil {
				t.Fatal(err)
			}
		}
		all[i], on = s, append(on, s.boxes...)
	}
	one, two, three := all[0], all[1], all[2]
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	began := time.Now()
	powerOn(ctx, t, on...)
	awaitActive(h, good, len(all))
	for _, s := range all {
		s.runs("1")
	}
	t.Logf("three sites run the first release after %s", time.Since(began).Round(time.Second))
	// Each step begins where the one before has ended.
	step := func(what string, do func(t *testing.T)) {
		t.Helper()
		began := time.Now()
		if !t.Run(what, do) {
			t.FailNow()
		}
		t.Logf("%s: %s", what, time.Since(began).Round(time.Second))
	}

	before := []map[string]string{one.changes(), two.changes(), three.changes()}
	untouched := func(t *testing.T) {
		t.Helper()
		for i, s := range all[1:] {
			if now := s.changes(); !maps.Equal(now, before[i+1]) {
				t.Errorf("%s was touched: its programs were changed %v times, and %v before", s.name, now, before[i+1])
			}
		}
	}

	var bad string
	step("an image that is not there, a program that crashes and a rule that does not hold stop at the first site", func(t *testing.T) {
		// Strategies that differ give each app a rollout of its own.
		strategy := func(seconds int) string { return fmt.Sprintf("strategy: {progressDeadline: %ds}\n", seconds) }
		files := released("2")
		files["fleet.yaml"] = fleetOf(`{name: first, sites: store=1, approval: true}`)
		files["till/program.yaml"] = program("till", "nothing", "2", "]")
		files["till/app.yaml"] = strategy(15)
		files["oven/program.yaml"] = program("oven", "tool", "2", "], args: [tcp, '192.0.2.1:80', 2s]") // ends after two seconds: nobody is there
		files["oven/app.yaml"] = strategy(16)
		files["scale/program.yaml"] = program("scale", "hello", "2", ", {name: UNHEALTHY, value: 'yes'}]")
		files["scale/app.yaml"] += strategy(17)
		w.commit("bad in three ways", files)
		pushed := time.Now()
		bad = w.push()
		const activated = 2 // the till is never staged
		one.tries("2", activated)
		if err := one.site.CutWAN(); err != nil {
			t.Fatal(err)
		}
		cut := time.Since(pushed)
		one.runs("1")
		t.Logf("its WAN cut %.1f s after the push, the site runs the good release again %.1f s after the push (deadlines of 15 to 17 s)", cut.Seconds(), time.Since(pushed).Seconds())
		if st, err := h.site(one.name); err != nil || st.Apps.RolledBack == activated {
			t.Errorf("the site was back before its line was cut: %+v, %v", st, err)
		}
		if err := one.site.HealWAN(); err != nil {
			t.Fatal(err)
		}
		for app, want := range map[string]string{
			"till":  "cannot be staged: ",
			"oven":  "oven: rolled back: Deployment/default/oven: container oven ends again and again: Error, exit code 1",
			"scale": "scale: rolled back: rule answers: http to default/scale: answers 503",
		} {
			h.awaitRollout(bad+"-"+app, api.RolloutHalted)
			eventually(t, time.Minute, app+" is back at the first site", func() error {
				r, err := h.rollout(bad + "-" + app)
				why, asked := h.ask("fleet", "why", one.name, "--app", app)
				if (r.Status.Totals.RolledBack == 1) == (app == "till") || r.Status.Failures != 1 || !strings.Contains(why, want) {
					return fmt.Errorf("%+v; %s\n%w, %w", r.Status.Totals, why, err, asked)
				}
				t.Log(why)
				return nil
			})
			if why := h.atoll("fleet", "why", three.name, "--app", app); !strings.Contains(why, "halted in wave first") {
				t.Errorf("why %s has no new %s: %s", three.name, app, why)
			}
		}
		one.runs("1")
		untouched(t)
		if st, err := h.site(one.name); err != nil || st.Apps.RolledBack != activated {
			t.Errorf("what the hub knows of the site: %+v, %v", st, err)
		}
		if out, _ := onNode(t, one.boxes[0], "atoll", "status"); !strings.Contains(out, "registry.atoll.test/nothing:1") {
			t.Errorf("the box does not say what is wrong:\n%s", out)
		}
	})

	step("what was halted goes nowhere with the next release", func(t *testing.T) {
		w.commit("a bell", map[string]string{"bell/app.yaml": "strategy: {waves: []}\n", "bell/bell.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: bell}\ndata: {tone: low}\n"})
		out := w.git("push", "hub", "main")
		for _, app := range programs {
			if !strings.Contains(out, app+" stays at "+good) {
				t.Errorf("the push does not say that %s stays:\n%s", app, out)
			}
		}
		for _, s := range all {
			eventually(t, time.Minute, s.name+" has the bell", func() error {
				_, err := onNode(t, s.boxes[0], "atoll", "kubectl", "get", "configmap", "bell")
				return err
			})
			s.runs("1")
		}
		untouched(t)
		for _, app := range programs {
			if r := h.awaitRollout(bad+"-"+app, api.RolloutHalted); r.Status.Failures != 1 {
				t.Errorf("%s has lost its failure: %+v", r.Name, r.Status)
			}
		}
	})

	files = released("3")
	files["fleet.yaml"] = fleetOf(`{name: first, sites: store=1}, {name: second, sites: store=2}`)
	w.commit("mended", files)
	fixed := w.push()
	step("the hub is killed in the middle, and a site is cut off through its wave", func(t *testing.T) {
		told := func(s realSite) (generation int64) {
			t.Helper()
			eventually(t, 2*time.Minute, s.name+" has accepted "+fixed, func() error {
				st, err := h.site(s.name)
				if generation = st.Generation; err != nil || st.Desired != fixed || generation != st.DesiredGeneration {
					return fmt.Errorf("%+v, %w", st, err)
				}
				return nil
			})
			return generation
		}
		generation := told(one)
		told(two)
		if err := two.site.CutWAN(); err != nil {
			t.Fatal(err)
		}
		h.stop(syscall.SIGKILL)
		two.runs("3") // all by itself
		h.start()
		eventually(t, time.Minute, "its wave waits for it", func() error {
			if r, err := h.rollout(fixed); err != nil || r.Status.Wave != 1 || r.Status.Waves[1].Unreachable != 1 {
				return fmt.Errorf("%+v, %w", r.Status, err)
			}
			return nil
		})
		if now := three.changes(); !maps.Equal(now, before[2]) {
			t.Errorf("%s did not wait for its wave: %v changes, %v before", three.name, now, before[2])
		}
		// It keeps its place until it must have judged by itself. Nobody wants to wait for that here.
		h.kubectl("patch", "rollout", fixed, "--type", "merge", "-p", `{"spec":{"progressDeadline":"15s","reason":"a test"}}`)
		r := h.awaitRollout(fixed, api.RolloutDone)
		if r.Status.Totals.Healthy != 2 || r.Status.Totals.Unreachable != 1 || r.Status.Failures != 0 {
			t.Errorf("done with one site cut off: %+v", r.Status.Totals)
		}
		three.runs("3")
		if err := two.site.HealWAN(); err != nil {
			t.Fatal(err)
		}
		awaitActive(h, fixed, len(all))
		if st, err := h.site(one.name); err != nil || st.DesiredGeneration != generation {
			t.Errorf("the first site was told again: %d, then %d, %v", generation, st.DesiredGeneration, err)
		}
	})

	step("an undone release is gone everywhere", func(t *testing.T) {
		h.awaitRollout(fixed, api.RolloutDone)
		three.runs("3")
		h.atoll("fleet", "rollout", "undo", fixed, "--reason", "receipts are blank")
		for _, s := range all {
			s.runs("1") // not what was halted, although that came last
		}
		eventually(t, time.Minute, "the hub knows it", func() error {
			if r, err := h.rollout(fixed); err != nil || r.Status.State != api.RolloutUndone || r.Status.Totals.Healthy != len(all) {
				return fmt.Errorf("%+v, %w", r.Status, err)
			}
			return nil
		})
	})
}
