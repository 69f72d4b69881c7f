package report_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

func TestUsageIsWhatRunsOutFirst(t *testing.T) {
	for _, row := range []struct {
		name                              string
		usedMiB, availableMiB, freeInodes int64
		fullDisks                         []string
		want                              string
	}{
		{"rounded up as by df", 1000, 2000, 99, nil, "healthy 34 <nil>"},
		{"few blocks", 2700, 300, 99, nil, "healthy 90 &{nearly full: little space"},
		{"100% and still writable", 2999, 1, 99, nil, "healthy 100 &{nearly full"},
		{"no blocks, far below the claim's size", 3000, 0, 99, nil, "full 100 &{full: no space"},
		{"few inodes", 1, 2999, 4, nil, "healthy 96 &{nearly full: few inodes"},
		{"no inodes", 1, 2999, 0, nil, "full 100 &{full: no inodes"},
		{"one full disk stops no write", 1000, 2000, 99, []string{"n2"}, "healthy 34 <nil>"},
		{"two do", 1000, 2000, 99, []string{"n2", "n3"}, "healthy 99 &{nearly full: the disks under its copies"},
		{"unless the rest of the volume fits", 2400, 600, 99, []string{"n2", "n3"}, "healthy 80 <nil>"},
	} {
		s := newScene()
		own := s.Nodes["n1"].Volumes["v.1"]
		own.Usage = api.Usage{
			TotalBytes: 3016 << 20, UsedBytes: row.usedMiB << 20, AvailableBytes: row.availableMiB << 20, TotalInodes: 100, FreeInodes: row.freeInodes,
		}
		s.Nodes["n1"].Volumes["v.1"] = own
		for _, name := range row.fullDisks {
			node := s.Nodes[name]
			node.FreeBytes = gib
			s.Nodes[name] = node
		}
		v := s.Describe(s.entry, "shop", "db")
		if got := fmt.Sprintln(v.Summary(), v.UsedPercent, v.Shortage); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got %q, want %q", row.name, got, row.want)
		}
	}
}
