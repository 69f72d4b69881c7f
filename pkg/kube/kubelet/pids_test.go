package kubelet

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/kube/process"
)

func TestPIDLimits(t *testing.T) {
	for _, row := range []struct{ name, previous, args, want string }{
		{name: "new node", want: "pod 1000, reserved 1000"},
		{name: "upgraded from 0.3", previous: "kind: KubeletConfiguration", want: "pod -1, reserved "},
		{name: "upgraded from 0.4", previous: "kubeReserved: {memory: 384Mi}", want: "pod -1, reserved "},
		{name: "damaged file", previous: "\x00{", want: "pod -1, reserved "},
		{name: "opted in", previous: "{}", args: "pod-max-pids=50 system-reserved=pid=70", want: "pod 50, reserved 70"},
		{name: "opted out", args: "pod-max-pids=-1 system-reserved=pid=0", want: "pod -1, reserved 0"},
		{name: "reserved memory keeps the default", args: "kube-reserved=memory=1Gi", want: "pod 1000, reserved 1000"},
	} {
		t.Run(row.name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			file := filepath.Join(t.TempDir(), "kubelet.yaml")
			if row.previous != "" {
				must(os.WriteFile(file, []byte(row.previous), 0o600))
			}
			for start := range 2 {
				share, err := PIDShare(file)
				must(err)
				data, err := Settings{ContainerdSocket: "/run/c.sock", PIDShare: min(share, 1000)}.File() // on any machine
				must(err)
				must(os.WriteFile(file, data, 0o600))
				c, err := New(Config{ConfigFile: file, Args: process.Args{}, UserArgs: strings.Fields(row.args)}, nil).load(t.Context())
				must(err)
				got := fmt.Sprintf("pod %d, reserved %s%s", c.PodPidsLimit, c.KubeReserved["pid"], c.SystemReserved["pid"])
				if got != row.want {
					t.Errorf("start %d: %q, want %q", start+1, got, row.want)
				}
			}
		})
	}
}
