package reference_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/node/inventory"
)

func filesPage(*testing.T) string {
	var page strings.Builder
	page.WriteString("# Node files\n\n<!-- Generated from pkg/node/inventory by scripts/reference. Do not edit. -->\n\n" +
		"Every file of a node is either irreplaceable or rebuilt automatically. Relative paths are below `--data-dir`, by default `" + inventory.DataDir + "`.\n" +
		"A directory stands for all that it holds, unless a longer path is listed.\n\n" +
		"`/run/atoll` does not outlive a boot. It has the sockets `status.sock`, `kine.sock` (the datastore), `containerd/containerd.sock` and `images/cri.sock`\n" +
		"(the kubelet's image service).\n")
	for _, section := range []struct {
		kind         inventory.Kind
		text, column string
	}{
		{inventory.Irreplaceable, "## Irreplaceable\n\nA server that cannot start without a damaged file names the file and the remedy, and leaves the file as it is.", "If it is lost"},
		{inventory.Rebuilt, "## Rebuilt automatically\n\nA node boots and runs its pods when these are missing, truncated or zeroed.", "Rebuilt from"},
	} {
		page.WriteString("\n" + section.text + "\n\n" + row("Path", "Content", section.column) + "|---|---|---|\n")
		for _, e := range inventory.Files() {
			if e.Kind == section.kind {
				page.WriteString(row(codes(e.Patterns...), e.Content, e.IfLost))
			}
		}
	}
	return page.String()
}
