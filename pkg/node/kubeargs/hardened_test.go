package kubeargs_test

import (
	"fmt"
	"io/fs"
	"net/netip"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
)

const hardened = "profile: hardened"

func allFlags(t *testing.T, lines ...string) map[string]process.Args {
	return kubeargs.All(load(t, lines...).Config, netip.MustParseAddr("192.0.2.1"), "unix:///e")
}

// A Kubernetes update that drops one of these flags would otherwise stop only hardened nodes.
func TestUpstreamHasTheFlagsOfTheProfile(t *testing.T) {
	l, flags := load(t, hardened), allFlags(t, hardened)
	checktest.NoError(t, kubeargs.ProfileOverrides(l.Config))
	protect := checktest.Must(kubeargs.ProtectKernel(l.Config, &kernel{}))
	l.Config.APIServerArgs, l.Config.KubeletArgs = flags["kube-apiserver"].List(), flags["kubelet"].With(protect).List()
	l.Config.ControllerManagerArgs, l.Config.SchedulerArgs = flags["kube-controller-manager"].List(), flags["kube-scheduler"].List()
	checktest.NoError(t, kubeargs.Check(l))
	for name, plain := range allFlags(t, "profile: default") {
		if plain["tls-cipher-suites"] != "" || (flags[name]["tls-cipher-suites"] == "" && name != "kube-proxy") {
			t.Errorf("%s has %v by default, and %v when hardened", name, plain, flags[name])
		}
	}
}

func TestOwnSettingsWinOverTheProfile(t *testing.T) {
	const all = "NodeRestriction,DenyServiceExternalIPs,EventRateLimit"
	for _, row := range []struct{ line, plugins, note string }{
		{"kube-apiserver-arg: [v=2, anonymous-auth=false]", all, "<nil>"},
		{"kube-apiserver-arg: [anonymous-auth]", all, "kube-apiserver-arg anonymous-auth"},
		{"kube-apiserver-arg: [admission_control_config_file=/a]", "NodeRestriction,DenyServiceExternalIPs", "leaves EventRateLimit off"},
		{"kube-apiserver-arg: [disable-admission-plugins=DenyServiceExternalIPs]", "NodeRestriction,EventRateLimit", "leaves Deny"},
		{"kubelet-arg: [protect-kernel-defaults=false]", all, "kubelet-arg protect-kernel-defaults"},
		{"audit: false", all, ": audit"},
	} {
		plugins := allFlags(t, hardened, row.line)["kube-apiserver"]["enable-admission-plugins"]
		note := fmt.Sprint(kubeargs.ProfileOverrides(load(t, hardened, row.line).Config))
		if plugins != row.plugins || !strings.Contains(note, row.note) {
			t.Errorf("%s: got %s and %s", row.line, plugins, note)
		}
		checktest.NoError(t, kubeargs.ProfileOverrides(load(t, row.line).Config))
	}
}

// kernel has zero in every sysctl.
type kernel struct {
	writes int
	err    error
}

func (k *kernel) GetSysctl(string) (int, error) { return 0, nil }
func (k *kernel) SetSysctl(string, int) error   { k.writes++; return k.err }

func TestProtectKernel(t *testing.T) {
	for _, row := range []struct {
		config        string
		err           error
		writes, flags int
	}{
		{config: "profile: default"},
		{config: hardened, writes: 5, flags: 1},
		{config: hardened, err: fs.ErrPermission, writes: 1},
		{config: hardened + "\nprotect-kernel-defaults: true"},
		{config: hardened + "\nkubelet-arg: [protect-kernel-defaults]"},
	} {
		k := &kernel{err: row.err}
		flags, err := kubeargs.ProtectKernel(load(t, row.config).Config, k)
		if k.writes != row.writes || len(flags) != row.flags || (err == nil) != (row.err == nil) {
			t.Errorf("%+v: got %d writes, %v, %v", row, k.writes, flags, err)
		}
	}
}
