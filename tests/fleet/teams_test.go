package fleet_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// podinfo is a public chart with its program. The Go module proxy knows the project's versions only by commit.
const podinfo = "github.com/stefanprodan/podinfo@v1.8.1-0.20250910200901-e86405a8674e"

const shopTeams = `teams:
  loyalty: {namespaces: [loyalty], hosts: [loyalty.test], quota: {requests.cpu: "1", limits.memory: 1Gi}}
  signs: {namespaces: [signs], hosts: [signs.test]}
`

// podinfoApp takes the hub's address, a message, and further lines of patches.
const podinfoApp = `namespace: loyalty
path: chart
strategy: {progressDeadline: 3m}
values:
  image: {repository: %s/loyalty/podinfo, tag: "1"}
  ui: {message: %s}
  podSecurityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
  securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
  ingress: {enabled: true, hosts: [{host: loyalty.test, paths: [{path: /, pathType: Prefix}]}]}
patches:
  - target: {kind: Deployment}
    patch: '[{"op": "add", "path": "/spec/template/spec/containers/0/workingDir", "value": "/bin"}]'
%s`

const selectsNothing = `  - target: {kind: Service}
    patch: '[{"op": "add", "path": "/spec/selector/typo", "value": "x"}]'
`

// signsApp takes the hub's address and a command.
const signsApp = `apiVersion: apps/v1
kind: Deployment
metadata: {name: board}
spec:
  selector: {matchLabels: {app: board}}
  template:
    metadata: {labels: {app: board}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: board
          image: %s/signs/board:1
          command: [%s]
          env: [{name: PODINFO_UI_MESSAGE, valueFrom: {secretKeyRef: {name: board, key: text}}}]
          readinessProbe: {httpGet: {path: /readyz, port: 9898}, periodSeconds: 2}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: board}
spec: {selector: {app: board}, ports: [{port: 80, targetPort: 9898}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: board}
spec: {rules: [{host: signs.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: board, port: {number: 80}}}}]}}]}
`

// vendor is a team's operator, with the CLI and a clone of the team's repository.
type vendor struct {
	*person
	work *worktree
}

func newVendor(platform *worktree, url, team string) vendor {
	h, t, name := platform.h, platform.h.t, team+"-dev"
	t.Helper()
	token := h.atoll("fleet", "user", "create", name)
	h.atoll("fleet", "user", "grant", name, "--team", team, "--role", "operator")
	v := vendor{&person{h: h, name: name, home: t.TempDir()}, &worktree{h: h, dir: t.TempDir(), env: platform.env}}
	v.atoll("fleet", "login", url, "--token-file", write(t, token), "--ca-file", h.caFile())
	v.work.git("init", "-q", "-b", "main")
	v.work.git("remote", "add", "hub", fmt.Sprintf("https://%s:%s@%s/git/%s", name, token, h.address, team))
	eventually(t, time.Minute, "the grant of "+name, func() error {
		_, err := v.work.try("ls-remote", "hub")
		return err
	})
	return v
}

// buildPodinfo returns the chart's directory, and an image with the project's two programs.
func buildPodinfo(t *testing.T) (chart, archive string) {
	t.Helper()
	download := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", podinfo)
	download.Dir = t.TempDir()
	out, err := download.Output()
	var module struct{ Dir string }
	if err = errors.Join(err, json.Unmarshal(out, &module)); err != nil {
		t.Fatalf("download %s: %v\n%s", podinfo, err, out)
	}
	var image bytes.Buffer
	noError(t, images.PackWith(&image, images.Image{Ref: "podinfo.test/podinfo:1"},
		buildTool(t, "podinfo", module.Dir, "./cmd/podinfo"), buildTool(t, "podcli", module.Dir, "./cmd/podcli")))
	return filepath.Join(module.Dir, "charts", "podinfo"), write(t, image.String())
}

// awaitPage asks for a team's page as a till on the LAN does.
func (s *shop) awaitPage(team, text string) {
	s.t.Helper()
	eventually(s.t, 5*time.Minute, "the page of "+team+" with "+text, func() error {
		page, err := s.rawGet(s.vip, officeCase{host: team, path: "/"})
		if err == nil && !strings.Contains(page, text) {
			err = errors.New(page)
		}
		return err
	})
}

func hasState(state string) func(api.RolloutStatus) bool {
	return func(st api.RolloutStatus) bool { return st.State == state }
}

// Two vendors run their apps beside the till, with their own tokens and stock git.
func TestShopTeams(t *testing.T) {
	tier.Soak(t, 12*time.Minute)
	chart, image := buildPodinfo(t)
	s := openShop(t, shopOptions{oneNode: true, plainDisks: true})
	s.work.commit("Two teams", map[string]string{"fleet.yaml": "fleet: 1\nnamespace: shop\nstrategy: {halt: {failures: 1}}\n" + shopTeams})
	s.awaitRollout(s.work.push(), "done", hasState(api.RolloutDone))
	opened, url := time.Now(), relay(t, s.hub)
	loyalty, signs := newVendor(s.work, url, "loyalty"), newVendor(s.work, url, "signs")

	t.Log("Loyalty releases an unmodified public chart, and signs its own manifests with a secret.")
	loyalty.work.pushArchive("loyalty/podinfo:1", image)
	noError(t, os.CopyFS(filepath.Join(loyalty.work.dir, "points", "chart"), os.DirFS(chart)))
	points := func(message, patches string) string {
		loyalty.work.commit(message, map[string]string{"points/app.yaml": fmt.Sprintf(podinfoApp, s.hub.address, message, patches)})
		return loyalty.work.push() + "-points"
	}
	first := points("first", "")
	signs.work.pushArchive("signs/board:1", image)
	board := func(command string) map[string]string {
		return map[string]string{"board/app.yaml": "namespace: signs\nstrategy: {progressDeadline: 90s}\n", "board/all.yaml": fmt.Sprintf(signsApp, s.hub.address, command)}
	}
	signs.work.commit("A secret in clear text", map[string]string{"board/secret.yaml": "apiVersion: v1\nkind: Secret\nmetadata: {name: board}\nstringData: {text: half-price}\n"})
	signs.atoll("fleet", "secret", "encrypt", filepath.Join(signs.work.dir, "board", "secret.yaml"))
	signs.work.git("commit", "-q", "-a", "--amend", "-m", "An encrypted secret")
	signs.work.commit("The board", board("podinfo"))
	wantText(t, signs.atoll("fleet", "plan", "--hub", "--trusted", "--team", "signs", signs.work.dir), "board new 1")
	signs.work.push()
	wantText(t, loyalty.atoll("fleet", "rollout", "show", "--wait", first), "Done")
	s.awaitPage("loyalty", "first")
	s.awaitPage("signs", "half-price")

	t.Log("Each team sees and reaches only its own.")
	for _, args := range [][]string{{"app", "list"}, {"rollout", "list"}, {"release", "show", strings.TrimSuffix(first, "-points")},
		{"why", shopName}, {"site", "show", shopName}, {"kubectl", "--site", shopName, "--", "-n", "loyalty", "get", "pods"}} {
		if out := loyalty.atoll(append([]string{"fleet"}, args...)...); !strings.Contains(out, "points") || strings.Contains(out, "board") || strings.Contains(out, "till") {
			t.Errorf("%v:\n%s", args, out)
		}
	}
	for _, namespace := range []string{"shop", "signs"} {
		if out, errs, err := loyalty.try("", "fleet", "kubectl", "--site", shopName, "--", "-n", namespace, "get", "secrets"); err == nil || !strings.Contains(strings.ToLower(errs), "forbidden") {
			t.Errorf("the secrets of %s: %v\n%s%s", namespace, err, out, errs)
		}
	}
	stolen := readText(t, filepath.Join(s.work.dir, "apps", "db", "secret.yaml"))
	for want, files := range map[string]map[string]string{
		"board/stolen.yaml":         {"board/stolen.yaml": strings.Replace(stolen, "namespace: shop", "namespace: signs", 1)},
		"host of team signs":        {"board/all.yaml": strings.Replace(board("podinfo")["board/all.yaml"], "signs.test", "loyalty.test", 1)},
		"shop/db:1":                 {"board/all.yaml": strings.Replace(board("podinfo")["board/all.yaml"], "signs/board:1", "shop/db:1", 1)},
		"allowPrivilegeEscalation ": {"board/all.yaml": strings.Replace(board("podinfo")["board/all.yaml"], "Escalation: false", "Escalation: true", 1)},
	} {
		signs.work.commit("Beyond the bounds", files)
		if out, err := signs.work.try("push", "hub", "main"); err == nil || !strings.Contains(out, want) {
			t.Fatalf("the push was not refused with %q: %v\n%s", want, err, out)
		}
		signs.work.git("reset", "-q", "--hard", "HEAD~")
	}

	t.Log("Signs pushes a crash. The shop rolls that back, and the releases of loyalty and the platform go through.")
	signs.work.commit("A crash", board("podcli, nonsense"))
	crash := signs.work.push() + "-board"
	s.awaitRollout(crash, "halted", hasState(api.RolloutHalted))
	_, refusal, _ := signs.try("", "fleet", "rollout", "resume", "--reason", "works for us", crash)
	wantText(t, refusal, "only the platform team resumes a halted rollout")
	second := points("second", "")
	s.awaitRollout(second, "done", hasState(api.RolloutDone))
	s.awaitPage("loyalty", "second")
	s.awaitPage("signs", "half-price")
	s.work.commit("Trade needs loyalty", s.edited("apps/settings/settings.yaml", "checks: [", "checks: [{name: points, host: loyalty.test, path: /readyz}, "))
	s.awaitRollout(s.work.push(), "done", hasState(api.RolloutDone))

	t.Log("Loyalty undoes its release, although the platform has pushed since. Signs cannot.")
	if out, errs, err := signs.try("", "fleet", "rollout", "undo", "--reason", "not mine", second); err == nil {
		t.Errorf("signs undid loyalty's rollout:\n%s%s", out, errs)
	}
	loyalty.atoll("fleet", "rollout", "undo", "--reason", "wrong message", second)
	s.awaitPage("loyalty", "first")

	t.Log("A release of loyalty whose pods are healthy stops the trade, and is rolled back like any other.")
	s.awaitSteady()
	s.awaitRollout(points("third", selectsNothing), "halted", hasState(api.RolloutHalted))
	s.awaitShown(shopName, `points +rolledBack .*could not trade after this release`)
	s.awaitPage("loyalty", "first")
	s.awaitShown(shopName, "Verdict: can trade")
	s.hubSays(`(?s)loyalty-dev +`+strings.TrimSuffix(first, "-points")+`: updated points`+
		`.*loyalty-dev +`+strings.TrimSuffix(second, "-points")+`: updated points.*loyalty-dev +\S+: undo to r-\d+: updated points`+
		`.*loyalty-dev +r-\d+: updated points.*cannot trade.*rollback +loyalty-dev +r-\d+: points: rolled back`, "fleet", "site", "history", shopName)
	if outages := s.sales.outages(opened); len(outages) > 0 {
		t.Errorf("the till had no sales for %v", outages)
	}

	t.Log("The platform takes the host from signs, and the LAN no longer gets that team's page.")
	s.work.commit("No host", s.edited("fleet.yaml", ", hosts: [signs.test]", ""))
	s.work.push()
	eventually(t, 3*time.Minute, "the end of the page", func() error {
		if page, _ := s.rawGet(s.vip, officeCase{host: "signs", path: "/"}); strings.Contains(page, "half-price") {
			return errors.New(page)
		}
		return nil
	})
	s.awaitShown(shopName, `board .*host of team signs`)
	s.awaitPage("loyalty", "first")

	t.Log("The platform removes signs, and the shop follows.")
	s.work.commit("No signs", s.edited("fleet.yaml", "  signs: {namespaces: [signs]}\n", ""))
	s.work.push()
	eventually(t, 3*time.Minute, "the end of the board", func() error {
		left := s.hub.atoll("fleet", "kubectl", "--site", shopName, "--", "-n", "signs", "get", "deployments,ingresses,rolebindings", "-o", "name")
		if strings.Contains(left, "board") || strings.Contains(left, "atoll-team") {
			return errors.New(left)
		}
		return nil
	})
	if out, err := signs.work.try("ls-remote", "hub"); err == nil {
		t.Errorf("the removed team still reads its repository:\n%s", out)
	}
}

// A parent without sites passes the teams' commits to its region, also after a crash and from a backup.
func TestTeamsInARegion(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	parent := newHub(t, porttest.Reserve(t).String())
	parent.start()
	east := addRegion(parent, "east", porttest.Reserve(t).String())
	simulate(east.hubProcess, "east", 2)
	parent.awaitOutput(`2 connected`, "fleet", "status")
	w, files := newWorktree(parent, "ann"), first()
	files["fleet.yaml"] = fleetOf("{name: all, percent: 100}") + shopTeams
	w.commit("two teams", files)
	parent.awaitRollout(w.push(), api.RolloutDone)
	loyalty, signs := newVendor(w, parent.url(), "loyalty"), newVendor(w, parent.url(), "signs")
	push := func(v vendor, team, text string) string {
		v.work.commit(text, map[string]string{
			team + "/app.yaml": "namespace: " + team + "\n", team + "/a.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {text: " + text + "}\n",
		})
		return v.work.push() + "-" + team
	}
	parent.awaitRollout(push(loyalty, "loyalty", "good"), api.RolloutDone)
	parent.awaitOutput(`east-00001 +healthy`, "fleet", "app", "show", "loyalty")
	parent.awaitRollout(push(loyalty, "loyalty", badText), api.RolloutHalted)

	saved := filepath.Join(t.TempDir(), "hub.backup")
	parent.atoll("hub", "backup", "--data-dir", parent.dir, "--to", saved)
	parent.stop(syscall.SIGKILL)
	noError(t, os.RemoveAll(parent.dir))
	runOnHost(t, binary(t), "hub", "restore", "--from", saved, "--data-dir", parent.dir)
	parent.start()
	parent.awaitRollout(push(signs, "signs", "good"), api.RolloutDone)
	parent.awaitOutput(`east-00001 +healthy`, "fleet", "app", "show", "signs")
	parent.awaitRollout(push(loyalty, "loyalty", "fixed"), api.RolloutDone)
	east.awaitOutput(`(?s)east-00000 +healthy.*east-00001 +healthy`, "fleet", "app", "show", "loyalty")
}
