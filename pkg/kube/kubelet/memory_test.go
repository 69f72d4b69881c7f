package kubelet

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/kube/process"
)

func TestReservedMemory(t *testing.T) {
	for _, row := range []struct {
		name, previous, args string
		server               bool
		totalMiB             int64
		kube, system         string
	}{
		{name: "new server", server: true, totalMiB: 2048, kube: "768Mi"},
		{name: "small server", server: true, totalMiB: 960, kube: "480Mi"},
		{name: "new agent", totalMiB: 960, kube: "384Mi"},
		{name: "large server", server: true, totalMiB: 8192, kube: "1024Mi"},
		{name: "large agent", totalMiB: 8192, kube: "640Mi"},
		{name: "upgraded from 0.4", previous: "kubeReserved: {memory: 768Mi}", server: true, totalMiB: 8192, kube: "768Mi"},
		{name: "memory removed", previous: "kubeReserved: {memory: 1024Mi}", server: true, totalMiB: 2048, kube: "768Mi"},
		{name: "upgraded", previous: "kind: KubeletConfiguration", totalMiB: 2048},
		{name: "damaged file", previous: "\x00{", totalMiB: 2048},
		{name: "opted in", previous: "kind: KubeletConfiguration", totalMiB: 2048, args: "kube-reserved=memory=1Gi", kube: "1Gi"},
		{name: "opted out", totalMiB: 2048, args: "kube-reserved=memory=0", kube: "0"},
		{name: "system-reserved replaces the default", totalMiB: 2048, args: "system-reserved=memory=1Gi", system: "1Gi"},
		{name: "reserved CPU keeps the default", totalMiB: 2048, args: "kube-reserved=cpu=1", kube: "384Mi"},
		{name: "empty argument", totalMiB: 2048, args: "kube-reserved=", kube: "384Mi"},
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
				reserved, err := MemoryToReserve(file, row.server, row.totalMiB<<20)
				must(err)
				data, err := Settings{ContainerdSocket: "/run/c.sock", ReservedMemoryBytes: reserved}.File()
				must(err)
				must(os.WriteFile(file, data, 0o600))
				got, err := New(Config{ConfigFile: file, Args: process.Args{}, UserArgs: strings.Fields(row.args)}, nil).load(t.Context())
				must(err)
				if got.KubeReserved["memory"] != row.kube || got.SystemReserved["memory"] != row.system {
					t.Errorf("start %d: kube-reserved %v, system-reserved %v", start+1, got.KubeReserved, got.SystemReserved)
				}
			}
		})
	}
}
