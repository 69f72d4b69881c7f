package alert

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api"
)

func TestSystemDisksFill(t *testing.T) {
	for _, row := range []struct {
		node                   api.SiteNode
		text                   string
		critical, systemRemedy bool
	}{
		{api.SiteNode{DiskPercent: 89, RootPercent: 84, BootPercent: 84}, "", false, true},
		{api.SiteNode{RootPercent: 85}, "the root file system of node n1 is 85% full", false, true},
		{api.SiteNode{BootPercent: 95}, "/boot of node n1 is 95% full", true, true},
		{api.SiteNode{DiskPercent: 90, BootPercent: 86}, "the disk of node n1 is 90% full; /boot of node n1 is 86% full", false, false},
	} {
		row.node.Name = "n1"
		if f := diskFilling(&row.node); f.Text != row.text || f.Critical != row.critical || (f.Remedy != "") != row.systemRemedy {
			t.Errorf("%+v gives %+v", row.node, f)
		}
	}
}
