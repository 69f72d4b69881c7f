package upgrader

import (
	"os"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
)

type runningAs struct {
	Minors
	minor kubeminor.Minor
}

func (r runningAs) Running() kubeminor.Minor { return r.minor }

func TestPreviousMinorIsKeptUntilTheConfirmation(t *testing.T) {
	u := upgraded(t)
	checktest.NoError(t, os.WriteFile(u.slot.Previous(), []byte("#!/bin/sh\necho k8s.io/kubernetes v1.36.3\n"), 0o755))
	for minor, kept := range map[kubeminor.Minor]bool{36: true, 37: false} {
		u.UseMinors(runningAs{minor: minor})
		if now := checktest.Must(u.status()); (now.Kept != "") != kept {
			t.Errorf("running as %s, the node offers %q", minor, now.Kept)
		}
	}
}
