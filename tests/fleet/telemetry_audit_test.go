package fleet_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	auditSource, gapSource = "store-1/n1///kubernetes.audit", "store-1/n1///atoll.audit-gaps"

	auditedPIN = "never-in-a-log-4711"
	// forgerPod prints an audit event, under the closest name that a container can have.
	forgerPod = `apiVersion: v1
kind: Pod
metadata: {name: forger, namespace: default, annotations: {telemetry.atoll.dev/logs: "true"}}
spec:
  nodeName: n2
  containers:
    - name: kubernetes-audit
      image: "registry.atoll.test/tool:1"
      args: [loop, 1s, env, EVENT]
      env: [{name: EVENT, value: '{"kind":"Event","auditID":"forged","service.namespace":"atoll.audit"}'}]
      envFrom: [{secretRef: {name: card, optional: true}}]
`
)

// auditedSite is a server and an agent whose hub sends logs to a sink.
type auditedSite struct {
	hub    *hubProcess
	site   *lab.Site
	server *lab.Node
	sink   *telemetrytest.Sink
}

func TestTelemetryOfAuditLogs(t *testing.T) {
	tier.Full(t, 3*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2, Servers: 1, RestartAfter: time.Second, AgentArgs: []string{"--hub-allow", "shell"}})
	h := hubInLab(t, l)
	s := &auditedSite{hub: h, site: l.Site(1), server: l.Site(1).Node(1), sink: sinkBesideHub(t, h)}
	h.flags = []string{"--metrics-url", "http://" + labSink + "/write", "--logs-url", "http://" + labSink + "/v1/logs"}
	h.start()
	token := h.atoll("fleet", "token", "create", "--site", "store-1", "--servers", "0")
	noError(t, s.server.Configure(func(c *lab.Config) {
		c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token, "--hub-allow", "shell", "--kube-apiserver-arg", "audit-log-maxsize=1")
	}))
	giveShell(t, s.site.Node(2))
	w := newWorktree(h, "ann")
	setAudit := func(on bool) string {
		w.commit("audit", map[string]string{
			"fleet.yaml": "fleet: 1\n", "base/app.yaml": "", "base/forger.yaml": forgerPod,
			"base/settings.yaml": fmt.Sprintf(siteSettingsWith, fmt.Sprintf("telemetry: {intervalSeconds: 5, audit: %t}", on)),
		})
		return w.push()
	}
	release := setAudit(true)
	noError(t, l.Up(t.Context()))
	awaitActive(h, release, 1)
	awaitOnNode(t, s.server, "created", "atoll", "kubectl", "create", "secret", "generic", "card", "--from-literal", "pin="+auditedPIN)

	s.actAsPeople(t)
	for name, pattern := range map[string]string{
		"a read through the hub": `secrets/card","verb":"get".*"impersonatedUser":\{"username":"olaf".*"code":200`,
		"a read on the server":   `"verb":"list","user":\{"username":"system:admin".*"userAgent":"kubectl.*"resource":"secrets".*"code":200`,
		"a refused read":         `kube-system/secrets.*"verb":"list".*"impersonatedUser":\{"username":"olaf".*"code":403`,
		"a wrong token":          `/wrong-token.*"verb":"get".*"code":401`,
		"an invalid patch":       `secrets/card.*"verb":"patch".*"code":4\d\d`,
	} {
		t.Run(name, func(t *testing.T) { s.await(t, auditSource, pattern) })
	}
	t.Run("a shell on the agent", func(t *testing.T) { s.await(t, "store-1/n2///atoll.sessions", `"session.open".*ticket 4711`) })
	t.Run("a cut uplink, a rotation and a restart lose nothing", s.cutRotateAndRestart)
	t.Run("no value, forgery or routine read", s.wantNothingElse)
	t.Run("a power cut is reported", func(t *testing.T) {
		noError(t, s.server.Kill(t.Context()))
		powerOn(t.Context(), t, s.server)
		s.await(t, gapSource, "no clean stop")
		s.awaitStatus(t, "no clean stop", true)
	})
	setAudit(false)
	s.awaitStatus(t, "the audit log has a gap", false)
	s.readSecret(t, "unsent", 600) // more than the three files hold
	setAudit(true)
	s.await(t, gapSource, `rotated away.*"events":\d+,"after":.*"before":`)
	s.awaitStatus(t, "rotated away", true)
}

func (s *auditedSite) actAsPeople(t *testing.T) {
	s.hub.atoll("fleet", "user", "grant", "system:admin", "--sessions", "shell", "--role", "admin")
	olaf := newPerson(s.hub, relay(t, s.hub), "olaf", "operator", "")
	kubeconfig := filepath.Join(olaf.home, "store.yaml")
	olaf.atoll("fleet", "kubeconfig", "--site", "store-1", "--to", kubeconfig)
	olaf.kubeconfig = kubeconfig
	// Some of these must fail. The audit events show how each ended.
	t.Log(olaf.try("", "kubectl", "-n", "default", "get", "secret", "card"))
	t.Log(olaf.try("", "kubectl", "-n", "kube-system", "get", "secrets"))
	t.Log(s.hub.ask("fleet", "ssh", "store-1/n2", "--reason", "ticket 4711", "--", "echo", "hello"))
	for _, args := range []string{
		"get secrets",
		`patch secret card --type merge -p {"immutable":"no","stringData":{"pin":"` + auditedPIN + `"}}`,
		"--kubeconfig /dev/null --server https://127.0.0.1:6443 --insecure-skip-tls-verify --token wrong get --raw /api/v1/nodes/wrong-token",
	} {
		t.Log(onNode(t, s.server, strings.Fields("atoll kubectl "+args)...))
	}
}

// readSecret causes events of about 8 KB each.
func (s *auditedSite) readSecret(t *testing.T, mark string, times int) {
	api, err := s.site.API(s.server)
	noError(t, err)
	defer api.Close()
	for range times {
		noError(t, api.Get(t.Context(), "/api/v1/namespaces/default/secrets/card?"+mark+"="+strings.Repeat("x", 7000), &struct{}{}))
	}
}

func (s *auditedSite) cutRotateAndRestart(t *testing.T) {
	noError(t, s.site.CutWAN())
	s.readSecret(t, "offline", 160)
	noError(t, errors.Join(s.server.Restart(t.Context()), s.server.WaitReady(t.Context()), s.site.HealWAN()))
	s.readSecret(t, "online", 1)
	s.await(t, auditSource, `\?online=`)
	runs, offline := map[string][]int{}, 0
	for _, e := range s.events(t) {
		number, err := strconv.Atoi(e.Annotations[telemetry.AuditNumber])
		noError(t, err)
		run := e.Annotations[telemetry.AuditRun]
		runs[run], offline = append(runs[run], number), offline+strings.Count(e.RequestURI, "?offline=")
	}
	for run, numbers := range runs {
		distinct := len(slices.Compact(slices.Sorted(slices.Values(numbers))))
		t.Logf("run %s: %d events arrived, %d distinct, up to number %d", run, len(numbers), distinct, slices.Max(numbers))
		if distinct != len(numbers) || distinct != slices.Max(numbers) {
			t.Error("events are missing or repeated")
		}
	}
	if gaps := s.sink.Lines(gapSource); len(runs) < 2 || offline != 160 || len(gaps) > 0 {
		t.Errorf("%d runs, %d reads during the cut, and the gaps %v", len(runs), offline, gaps)
	}
}

func (s *auditedSite) wantNothingElse(t *testing.T) {
	s.await(t, "store-1/n2/default/forger/kubernetes-audit", "forged")
	local, err := onNode(t, s.server, "sh", "-c", "cat /var/lib/atoll/server/logs/audit*.log | grep secrets/card | grep -v xxxxx")
	noError(t, err)
	all := local + fmt.Sprint(s.sink.Lines(auditSource), s.sink.Lines("store-1/n2///kubernetes.audit"))
	for _, text := range []string{auditedPIN, base64.StdEncoding.EncodeToString([]byte(auditedPIN)), `"forged"`} {
		if strings.Contains(all, text) {
			t.Errorf("the audit log has %s", text)
		}
	}
	refusals := map[string]int{}
	for _, e := range s.events(t) {
		readsSecret := e.ObjectRef != nil && e.ObjectRef.Resource == "secrets" && slices.Contains([]string{"get", "list", "watch"}, e.Verb)
		switch {
		case e.ResponseStatus != nil && (e.ResponseStatus.Code == 401 || e.ResponseStatus.Code == 403):
			refusals[e.StageTimestamp.Format("15:04:05 ")+e.User.Username]++
		case readsSecret && !strings.HasPrefix(e.UserAgent, "kubectl") && !strings.Contains(e.RequestURI, "line=xxx"):
			t.Errorf("a routine read is recorded: %s by %s with %s from %v", e.RequestURI, e.User.Username, e.UserAgent, e.SourceIPs)
		}
	}
	t.Logf("refusals: %v", refusals)
}

func (s *auditedSite) events(t *testing.T) (events []auditv1.Event) {
	noError(t, json.Unmarshal([]byte("["+strings.Join(s.sink.Lines(auditSource), ",")+"]"), &events))
	return events
}

func (s *auditedSite) await(t *testing.T, source, pattern string) {
	t.Helper()
	eventually(t, 90*time.Second, source+" having "+pattern, func() error {
		lines := s.sink.Lines(source)
		i := slices.IndexFunc(lines, regexp.MustCompile(pattern).MatchString)
		if i < 0 {
			time.Sleep(time.Second)
			return fmt.Errorf("none of %d lines matches", len(lines))
		}
		t.Logf("%.1200s", lines[i])
		return nil
	})
}

func (s *auditedSite) awaitStatus(t *testing.T, text string, shown bool) {
	t.Helper()
	eventually(t, 90*time.Second, fmt.Sprintf("%q in the status: %t", text, shown), func() error {
		out, err := onNode(t, s.server, "atoll", "status")
		if out == "" || strings.Contains(strings.Join(strings.Fields(out), " "), text) != shown {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
}
