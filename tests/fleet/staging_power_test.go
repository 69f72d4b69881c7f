package fleet_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/imagetest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// largestFile returns the host's path of the largest file that matches a pattern below containerd's root.
func largestFile(t *testing.T, n *lab.Node, pattern string) (largest string) {
	t.Helper()
	root, err := n.HostPath(containerdRoot)
	noError(t, err)
	files, err := filepath.Glob(filepath.Join(root, pattern))
	noError(t, err)
	most := int64(-1)
	for _, file := range files {
		info, err := os.Stat(file)
		if err == nil && info.Size() > most {
			largest, most = file, info.Size()
		}
	}
	return largest
}

// TestStagedImageSurvivesPowerCut is the hub's part of TestStoredSurvivesPowerCut and TestDamagedImages in tests/e2e.
func TestStagedImageSurvivesPowerCut(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := newStagingSite(t)
	const paddingBytes = 3e6
	const program, blobs = "io.containerd.snapshotter.v1.overlayfs/snapshots/*/fs/bin/hello", "io.containerd.content.v1.content/blobs/*/*"
	want := slices.Concat(s.hello, imagetest.Noise(1, paddingBytes))
	whole := func() error {
		for _, n := range s.Nodes() {
			got, err := os.ReadFile(largestFile(t, n, program))
			if err != nil || !bytes.Equal(got, want) {
				return errors.Join(fmt.Errorf("the unpacked program on %s differs: it has %d of %d bytes", n.Name(), len(got), len(want)), err)
			}
		}
		return nil
	}
	witness := s.Node(1)
	runStagingSteps(t, []stagingStep{
		{"the release starts again without the uplink", func(t *testing.T) {
			s.releaseTill(1, paddingBytes)
			s.answers(t, witness, stagedTillPort, "1")
			noError(t, s.lab.Kill(t.Context(), s.Nodes()...))
			noError(t, s.CutWAN())
			for _, n := range s.Nodes() {
				noError(t, n.PowerOn(t.Context()))
			}
			noError(t, whole())
			s.powerOn(t, s.Nodes()...)
			s.answers(t, witness, stagedTillPort, "1")
		}},
		{"damage on every node is reported, and repaired from the hub", func(t *testing.T) {
			noError(t, s.lab.Kill(t.Context(), s.Nodes()...))
			for _, n := range s.Nodes() {
				noError(t, n.PowerOn(t.Context()))
				noError(t, errors.Join(os.Truncate(largestFile(t, n, program), 0), os.Truncate(largestFile(t, n, blobs), 100)))
			}
			s.powerOn(t, s.Nodes()...)
			prints(t, witness, "is damaged on this node", "atoll", "status")
			noError(t, s.HealWAN())
			eventually(t, 6*time.Minute, "the repair", whole)
			s.answers(t, witness, stagedTillPort, "1")
		}},
	})
}
