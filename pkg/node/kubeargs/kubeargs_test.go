package kubeargs_test

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/util/compatibility"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// load reads a configuration file of a server with these lines.
func load(t *testing.T, lines ...string) *config.Loaded {
	t.Helper()
	file := filepath.Join(t.TempDir(), "config.yaml")
	checktest.NoError(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	l, err := config.Load(config.Input{Role: config.Server, File: file, Hostname: func() (string, error) { return "n1", nil }})
	checktest.NoError(t, err)
	return l
}

func TestArgumentsThatComponentsRefuse(t *testing.T) {
	for _, row := range []struct{ line, problem, try string }{
		{"kube-apiserver-arg: [max-request-inflight=100]", "kube-apiserver has no flag max-request-inflight, the nearest is max-requests-inflight", "write max-requests-inflight=VALUE"},
		{"kube-controller-manager-arg: [node-monitor-grace-perid=20s]", "the nearest is node-monitor-grace-period", ""},
		{"kube-scheduler-arg: [--bind-adress=127.0.0.1]", "config.yaml:1: kube-scheduler has no flag bind-adress, the nearest is bind-address", ""},
		{"kube-scheduler-arg: [kube_api_qps=fast]", "kube-scheduler: invalid argument", "correct the value in kube-scheduler-arg"},
		{"kubelet-arg: [max-pod=50]", "kubelet has no flag max-pod, the nearest is max-pods", ""},
		{"kubelet-arg: [max-pods]", "kubelet: invalid argument", ""},
		{"kube-proxy-arg: [colour=blue]", "kube-proxy has no flag colour", "https://kubernetes.io/docs/reference/command-line-tools-reference/kube-proxy/"},
	} {
		err := kubeargs.Check(load(t, row.line))
		if err == nil || !strings.Contains(err.Error(), row.problem) || !strings.Contains(remedy.Of(err), row.try) || remedy.Of(err) == "" {
			t.Errorf("%s: %v, remedy %q; want %q and %q", row.line, err, remedy.Of(err), row.problem, row.try)
		}
	}
	err := kubeargs.Check(load(t, "kubelet-arg: [max-pod=50, v=2, fail-swapon=true]", "kube-scheduler-arg: [x=1]"))
	if err == nil || strings.Count(err.Error(), "has no flag") != 3 {
		t.Errorf("not all problems at once: %v", err)
	}
}

// Checking flags must not set feature gates, which the components of this process share.
func TestArgumentsThatAreKnown(t *testing.T) {
	const gate = "CPUManagerPolicyAlphaOptions"
	err := kubeargs.Check(load(t, "kube-apiserver-arg: [v=2, feature-gates="+gate+"=true]", "kube-controller-manager-arg: [v=2, concurrent-gc-syncs=5]",
		"kube-scheduler-arg: [v=2, feature-gates="+gate+"=true]", "kubelet-arg: [v=2, max-pods=50, 'eviction-hard=memory.available<100Mi,nodefs.available<1Gi']",
		"kube-proxy-arg: [v=2, feature-gates="+gate+"=true]"))
	if err != nil {
		t.Error(err)
	}
	registry := compatibility.DefaultComponentGlobalsRegistry
	checktest.NoError(t, registry.Set())
	if gates := registry.FeatureGateFor("kube"); gates == nil || gates.Enabled(gate) {
		t.Errorf("a flag that was only checked has switched %s on", gate)
	}
}

// A feature gate applies to all components, whichever one it was given for.
func TestFeatureGatesAreShared(t *testing.T) {
	cfg := config.Default()
	cfg.SchedulerArgs = []string{"v=2", "feature-gates=A=true"}
	cfg.KubeletArgs = []string{"--feature-gates=B=true", "max-pods=20"}
	cfg.APIServerArgs = []string{"feature-gates=C=false", "v=3"}
	if got, want := (process.Args{}).With(kubeargs.APIServerUserArgs(cfg)).List(), []string{"--feature-gates=A=true,B=true,C=false", "--v=3"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// The gate stays off on a server when the user sets other gates.
func TestNoPullForImagesThatAreThere(t *testing.T) {
	cfg := config.Default()
	cfg.KubeletArgs = []string{"feature-gates=B=true"}
	args := kubeargs.APIServer(cfg, layout.New(cfg.DataDir), netip.MustParseAddr("192.0.2.1"), "unix:///e").With(kubeargs.APIServerUserArgs(cfg))
	if got, want := args["feature-gates"], "KubeletEnsureSecretPulledImages=false,PodsAPI=true,B=true"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// Another node's summary shows unknown flags and gates, and no values.
func TestSummary(t *testing.T) {
	for line, want := range map[string]string{
		"kubelet-arg: [max-pods=50, manifest-url-header=key:secret]":     "<nil>",
		"kube-apiserver-arg: ['feature-gates=kube:PodsAPI=true']":        "<nil>",
		"kube-apiserver-arg: [insecure-port=0]":                          "kube-apiserver has no flag insecure-port",
		"kube-scheduler-arg: [feature-gates=DynamicKubeletConfig=false]": "unrecognized feature gate: DynamicKubeletConfig",
	} {
		l := load(t, line)
		summary := kubeargs.Summary(l.Config)
		for _, err := range []error{kubeargs.CheckSummary(summary), kubeargs.Check(l)} {
			if !strings.Contains(fmt.Sprint(err), want) || strings.Contains(summary, "secret") {
				t.Errorf("%s: the summary is %s and the error %v, want %s", line, summary, err, want)
			}
		}
	}
}

func TestSettingsReachTheComponents(t *testing.T) {
	flags := func(lines ...string) []string {
		cfg, addr := load(t, lines...).Config, netip.MustParseAddr("192.0.2.1")
		p := layout.New(cfg.DataDir)
		return slices.Concat(kubeargs.APIServer(cfg, p, addr, "https://etcd.example:2379").List(), kubeargs.Kubelet(cfg, p, addr).List())
	}
	const etcd = "datastore-endpoint: https://etcd.example:2379\n"
	const login = etcd + "datastore-certfile: /cert\ndatastore-keyfile: /key"
	defaults := flags("debug: false")
	for _, row := range []struct{ setting, want string }{
		{"advertise-address: 192.0.2.7", "--advertise-address=192.0.2.7"},
		{"node-external-ip: 192.0.2.8", "--advertise-address=192.0.2.8"},
		{"service-node-port-range: 20000-22000", "--service-node-port-range=20000-22000"},
		{"cluster-domain: shop.internal", "--service-account-issuer=https://kubernetes.default.svc.shop.internal"},
		{"audit-policy-file: /policy.yaml", "--audit-policy-file=/policy.yaml"},
		{"enable-pprof: true", "--profiling=true"},
		{"node-label: [till=1]", "--node-labels=till=1"},
		{"node-taint: ['till=1:NoSchedule']", "--register-with-taints=till=1:NoSchedule"},
		{etcd + "datastore-cafile: /ca", "--etcd-cafile=/ca"},
		{login, "--etcd-certfile=/cert"},
		{login, "--etcd-keyfile=/key"},
	} {
		if got := flags(row.setting); !slices.Contains(got, row.want) || slices.Contains(defaults, row.want) {
			t.Errorf("%q does not make the difference %s: %v", row.setting, row.want, got)
		}
	}
	encrypts := func(flag string) bool { return strings.HasPrefix(flag, "--encryption-provider-config=") }
	if !slices.ContainsFunc(defaults, encrypts) || slices.ContainsFunc(flags("secrets-encryption: false"), encrypts) {
		t.Error("secrets-encryption does not decide whether Secrets are encrypted")
	}
}
