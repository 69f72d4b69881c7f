package health

import (
	"strconv"
	"strings"
	"testing"

	kubeletv1beta1 "k8s.io/kubelet/config/v1beta1"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/status"
)

func TestLowSpaceSaysWhatComesNext(t *testing.T) {
	const gib = 1 << 30
	for _, row := range []struct {
		name        string
		free, total uint64
		severity    status.Severity
		next        string
	}{
		{"14 %", 14 * gib, 100 * gib, status.Note, "below 10 % images that no pod uses are deleted"},
		{"9 %", 9 * gib, 100 * gib, status.Degraded, "below 5 % pods are evicted"},
		{"4 %", 4 * gib, 100 * gib, status.Degraded, "pods are evicted until 6 % are free"},
		{"nothing of a small disk", 63 << 20, gib, status.Failing, "is full"},
	} {
		if p := lowSpace("/d", row.free, row.total); p.Severity != row.severity || !strings.Contains(p.Text, row.next) || p.Remedy == "" {
			t.Errorf("%s: %+v, want %s and %q", row.name, p, row.severity, row.next)
		}
	}
}

// The percentages on the status page are those at which the kubelet acts.
func TestThresholdsMatchKubelet(t *testing.T) {
	data, err := kubelet.Settings{}.File()
	checktest.NoError(t, err)
	var c kubeletv1beta1.KubeletConfiguration
	checktest.NoError(t, yaml.Unmarshal(data, &c))
	percent := func(s string) int64 {
		n, err := strconv.ParseInt(strings.TrimSuffix(s, "%"), 10, 64)
		checktest.NoError(t, err)
		return n
	}
	for _, disk := range []string{"nodefs.available", "imagefs.available"} {
		if from := percent(c.EvictionHard[disk]); from != 5 || from+percent(c.EvictionMinimumReclaim[disk]) != 6 {
			t.Errorf("%s: pods are evicted from %s until %s more are free, status says from 5 %% until 6 %%", disk, c.EvictionHard[disk], c.EvictionMinimumReclaim[disk])
		}
	}
	if *c.ImageGCHighThresholdPercent != 100-10 || *c.ImageGCLowThresholdPercent != 100-15 {
		t.Errorf("images are deleted from %d %% in use until %d %%, status says 90 and 85", *c.ImageGCHighThresholdPercent, *c.ImageGCLowThresholdPercent)
	}
}
