package repo_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/repo"
)

func TestTenThousandSitesInOneFile(t *testing.T) {
	var labels, sites strings.Builder
	for i := range 24 { // more values in all than aliases may add
		fmt.Fprintf(&labels, "  label-%02d: value-%02d\n", i, i)
	}
	for i := range 10_000 {
		fmt.Fprintf(&sites, "site: store-%05d\nlabels:\n%s---\n", i, labels.String())
	}
	fleet, findings := repo.Load(files("sites/all.yaml", sites.String()))
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	if last := fleet.Site("store-09999"); len(fleet.Sites) != 10_000 || last.Labels["label-23"] != "value-23" || last.Line != 9999*27+1 {
		t.Errorf("%d sites, the last is %+v", len(fleet.Sites), last)
	}
}
