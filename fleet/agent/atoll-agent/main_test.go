package main

import (
	"os/exec"
	"strings"
	"testing"
)

// One import of the renderer adds a third to the image, and costs memory in every adopted cluster.
func TestLinksNoServerCode(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-buildvcs=false", "-deps", ".").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for line := range strings.Lines(string(out)) {
		// A site shares some packages below these two, such as those for Helm.
		if strings.HasPrefix(line, "k8s.io/kubernetes/") || strings.HasSuffix(line, "/fleet/render\n") || strings.HasSuffix(line, "/fleet/hub\n") {
			t.Fatalf("the agent links %s", line)
		}
	}
}
