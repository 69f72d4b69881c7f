// Package kubeminor moves a site through Kubernetes' minor versions one at a time, with a way back.
//
// A site has one confirmed minor, which is a key in its datastore and so travels with snapshots. A node whose binary is
// one minor ahead emulates the confirmed one, and stores nothing that the previous binary cannot read. A confirmation
// raises the key; the nodes then restart in turn, because upstream reads the emulated version only at its start.
//
// Each node copies the minor into a file, so that a wrong binary is refused before it opens the datastore.
package kubeminor

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/version"
)

// Minor is the 37 of Kubernetes 1.37. Zero is unknown.
type Minor uint

// unrecorded is the minor of all releases that recorded none.
const unrecorded Minor = 36

const module = "k8s.io/kubernetes"

func (m Minor) String() string { return fmt.Sprintf("1.%d", uint(m)) }

func parse(gitVersion string) (m Minor) {
	_, _ = fmt.Sscanf(gitVersion, "v1.%d", &m) // anything else is unknown
	return m
}

// Own returns the minor of this binary.
func Own() Minor { return parse(version.Of(module)) }

// OfBinary asks an atoll binary for its minor, which every release prints.
func OfBinary(ctx context.Context, file string) (Minor, error) {
	out, err := exec.CommandContext(ctx, file, "version").Output()
	if err != nil {
		return 0, fmt.Errorf("ask the binary for its Kubernetes version: %w", err)
	}
	_, rest, _ := strings.Cut(string(out), module+" ")
	return parse(rest), nil
}

// RefuseSkip returns an error if the binary is more than one minor ahead.
func RefuseSkip(site, binary Minor) error {
	if site == 0 || binary <= site+1 {
		return nil
	}
	return remedy.Wrap(
		fmt.Errorf("the binary has Kubernetes %s and the site has %s: a minor version cannot be skipped", binary, site),
		"first upgrade to a version of atoll with Kubernetes %s, and confirm that upgrade", site+1)
}

// refuseReturn returns an error if the binary is older than the confirmed minor.
func refuseReturn(site, binary Minor) error {
	if binary == 0 || binary >= site {
		return nil
	}
	return remedy.Wrap(
		fmt.Errorf("the binary has Kubernetes %s and the site has confirmed %s: the site cannot go back", binary, site),
		"use a version of atoll with Kubernetes %s, or restore a snapshot from before the upgrade", site)
}
