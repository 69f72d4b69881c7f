package fleet_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// runView is what `atoll fleet run show -o json` promises.
type runView struct {
	Phase    string
	Finished time.Time
	Counts   map[string]int
	Results  []struct{ Site, State, Message, LastLine string }
}

// awaitRun waits until a run satisfies ok.
func (h *hubProcess) awaitRun(name, what string, ok func(runView) bool) (run runView) {
	h.t.Helper()
	eventually(h.t, 4*time.Minute, "run "+name+": "+what, func() error {
		out, err := h.ask("fleet", "run", "show", name, "-o", "json")
		if run = (runView{}); err == nil {
			err = json.Unmarshal([]byte(out), &run)
		}
		if err == nil && !ok(run) {
			err = fmt.Errorf("%s %v, first %+v", run.Phase, run.Counts, run.Results[0])
		}
		return err
	})
	return run
}

func runEnded(run runView) bool { return !run.Finished.IsZero() }

func manifestFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "manifest.yaml")
	noError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// kubectlJob returns a file with a Job as kubectl writes it.
func kubectlJob(h *hubProcess, command ...string) string {
	args := []string{"create", "job", "count", "--image", "registry.atoll.test/count:1", "--dry-run=client", "-o", "yaml", "--"}
	return manifestFile(h.t, h.kubectl(append(args, command...)...))
}

// wantRanOnce checks by the sites' own count that a run had one pod at each of so many sites.
func wantRanOnce(t *testing.T, s *sim.Sim, run string, sites int) {
	t.Helper()
	ran := s.Ran(run)
	for site, n := range ran {
		if n != 1 {
			t.Errorf("run %s ran %d times at %s", run, n, site)
		}
	}
	if len(ran) != sites {
		t.Errorf("run %s ran at %d sites, want %d", run, len(ran), sites)
	}
}

func TestRunOnManySites(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	const count = 2000
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	s := simulateOver(h, sim.Line{Latency: 20 * time.Millisecond}, "sim", count)
	away, began := s.Cut(10), time.Now()
	h.atoll("fleet", "run", "-f", kubectlJob(h, "count"), "--all", "--at-once", "100", "--name", "all", "--detach")
	awaitSites := func(n int) {
		t.Helper()
		eventually(t, 3*time.Minute, fmt.Sprint(n, " sites have started"), func() error {
			if ran := len(s.Ran("all")); ran < n {
				time.Sleep(20 * time.Millisecond)
				return fmt.Errorf("%d have", ran)
			}
			return nil
		})
	}
	awaitSites(200)
	s.Cut(3)
	t.Logf("every third uplink is cut after %d sites", len(s.Ran("all")))
	awaitSites(500)
	h.stop(syscall.SIGKILL)
	atKill := len(s.Ran("all"))
	h.start()
	run := h.awaitRun("all", "some silent and some absent sites", func(r runView) bool { return r.Counts["Succeeded"] > atKill })
	if t.Logf("the hub was killed after %d sites; now %v", atKill, run.Counts); run.Counts["Waiting"] < away || runEnded(run) {
		t.Errorf("%d sites are away, and the run says %s %v", away, run.Phase, run.Counts)
	}
	s.Mend()
	run = h.awaitRun("all", "its end", runEnded)
	t.Logf("%v after %s", run.Counts, time.Since(began).Round(time.Second))
	wantRanOnce(t, s, "all", count)
	if output := h.atoll("fleet", "run", "logs", "all"); run.Counts["Succeeded"] != count || strings.Count(output, ": ran at sim-") != count {
		t.Errorf("%v, with the output %s", run.Counts, tail(output, 5))
	}
}

func TestRunChoosesHaltsAndExpires(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	s, job := simulate(h, "sim", 100, "gpu=yes"), kubectlJob(h, "count")
	noError(t, s.ReportNodes(t.Context(), func(site string) []wire.Node {
		n := wire.Node{Name: "n1", Ready: true, Role: "server", CPU: 4000, Memory: 8 << 30, UsedMemory: 6 << 30}
		if site == "sim-00042" {
			n.UsedMemory = 1 << 30
		}
		return []wire.Node{n}
	}))
	out := h.atoll("fleet", "run", "-f", job, "--sites", "gpu=yes", "--any", "1", "--name", "one")
	t.Log(out)
	expectMatch(t, out, `sim-00042 +Succeeded +0 `, `one  Done: 1 Succeeded`)
	wantRanOnce(t, s, "one", 1)

	out, errs, err := h.try("fleet", "run", "-f", kubectlJob(h, "count", badText), "--all", "--at-once", "1", "--max-failures", "3", "--name", "bad")
	if expectMatch(t, out+errs, `bad  Halted: 3 Failed, 97 Queued`, `sim-00002 +Failed +1 `, `has halted`); err == nil {
		t.Error("a halted run exits with 0")
	}
	h.atoll("fleet", "run", "resume", "bad", "--max-failures", "4")
	h.awaitRun("bad", "the next halt", func(r runView) bool { return r.Phase == "Halted" && r.Counts["Failed"] == 4 })
	expectMatch(t, h.atoll("fleet", "run", "cancel", "bad"), `Cancelled: 4 Failed, 96 NotStarted`)

	s.Cut(2)
	h.atoll("fleet", "run", "-f", job, "--all", "--expires", "10s", "--name", "brief", "--detach")
	run := h.awaitRun("brief", "its end", runEnded)
	if run.Phase != "Expired" || run.Counts["NotStarted"] != 50 {
		t.Errorf("after the expiry: %s %v", run.Phase, run.Counts)
	}

	// The backup has this run as not started at the sites that are away.
	h.atoll("fleet", "run", "-f", job, "--all", "--name", "saved", "--detach")
	file := filepath.Join(t.TempDir(), "hub.backup")
	h.atoll("hub", "backup", "--data-dir", h.dir, "--to", file)
	s.Mend()
	h.awaitRun("saved", "its end", runEnded)
	h.stop(syscall.SIGTERM)
	restored := hubIn(t, filepath.Join(t.TempDir(), "restored"), h.address)
	restored.atoll("hub", "restore", "--from", file, "--data-dir", restored.dir)
	restored.start()
	if run = restored.awaitRun("saved", "its end at the restored hub", runEnded); run.Counts["Succeeded"] != 100 {
		t.Errorf("at the restored hub: %v", run.Counts)
	}
	t.Log(restored.atoll("fleet", "run", "list"))
	wantRanOnce(t, s, "saved", 100)
	wantRanOnce(t, s, "brief", 50)
	wantRanOnce(t, s, "bad", 4)
}

const endlessPod = `apiVersion: v1
kind: Pod
metadata: {name: endless, namespace: shop}
spec:
  restartPolicy: Never
  nodeSelector: {gpu: "yes"}
  containers: [{name: main, image: "registry.atoll.test/count:1", args: [sleep, infinity]}]
`

func TestRunOnReplicas(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	const count = 60
	leader, other := twoHubs(t, fleetDatabase(t))
	s, pod := simulate(other, "sim", count, "gpu=yes"), manifestFile(t, endlessPod)
	expectMatch(t, other.kubectl("apply", "-f", pod), "pod/endless created")
	expectMatch(t, other.kubectl("apply", "-f", pod), "pod/endless unchanged")
	other.kubectl("apply", "--server-side", "-f", pod)
	other.kubectl("wait", "-n", "shop", "pod/endless", "--for", "condition=Ready")
	t.Log(other.kubectl("get", "pods", "-A", "-o", "wide"), "\n", other.kubectl("describe", "pod", "-n", "shop", "endless"))
	expectMatch(t, other.kubectl("describe", "node", "sim-00000"), `shop +endless`)
	if _, errs, err := other.try("kubectl", "drain", "sim-00000", "--force"); err == nil || !strings.Contains(errs, "pods are on the sites") {
		t.Errorf("drain: %v %s", err, errs)
	}
	_, errs, _ := other.try("kubectl", "run", "always", "--image", "x", "--overrides", `{"spec":{"nodeName":"sim-00001"}}`)
	expectMatch(t, errs, `spec.restartPolicy: Forbidden: .*--restart=Never`)

	other.atoll("fleet", "run", "-f", kubectlJob(other, "count"), "--all", "--at-once", "2", "--name", "all", "--detach")
	other.awaitRun("all", "a first result", func(r runView) bool { return r.Counts["Succeeded"] > 0 })
	leader.stop(syscall.SIGKILL)
	t.Logf("the leader was killed after %d sites", len(s.Ran("all")))
	if run := other.awaitRun("all", "its end", runEnded); run.Counts["Succeeded"] != count {
		t.Errorf("with the next leader: %v", run.Counts)
	}
	wantRanOnce(t, s, "all", count)

	podRun := other.kubectl("get", "-f", pod, "-o", `jsonpath={.metadata.annotations.fleet\.atoll\.dev/run}`)
	s.Cut(1)
	other.kubectl("wait", "-f", pod, "--for", "jsonpath={.status.phase}=Unknown")
	if _, _, err := other.try("kubectl", "delete", "-f", pod, "--timeout", "3s"); err == nil {
		t.Error("a Pod was deleted while its site is silent")
	}
	expectMatch(t, other.kubectl("get", "pods", "-n", "shop"), `endless +Terminating +sim-00000 .*silent`)
	s.Mend()
	other.kubectl("delete", "-f", pod, "--ignore-not-found")
	eventually(t, time.Minute, "the end of the Pod's run", func() error {
		if list, err := other.ask("fleet", "run", "list"); err != nil || strings.Contains(list, podRun) {
			return errors.Join(errors.New(list), err)
		}
		return nil
	})
	wantRanOnce(t, s, podRun, 1)
}
