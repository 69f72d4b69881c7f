package site_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The tills do not wait for a third copy that answers but does not keep up.
func TestVolumeWithASlowReplica(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	underFaults(t,
		volumeFault{"its link is slow", (*databases).slowDownLink},
		volumeFault{"its disk stalls", (*databases).stallDisk},
	)
}

// The datastore's leader keeps its link: behind one this slow, the datastore could not record the change of copies.
func (d *databases) slowDownLink(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	d.withSlowReplica(t, writer, without(d.all, writer, d.leader(t, writer))[0], func(n *lab.Node, slow bool) error {
		if !slow {
			return n.ShapeLAN(lab.Shape{})
		}
		return n.ShapeLAN(lab.Shape{To: lab.Quality{Delay: 400 * time.Millisecond}})
	})
}

func (d *databases) stallDisk(t *testing.T) {
	writer, _ := d.awaitHealthy(t)
	replica := d.leader(t, writer)
	if replica.Hostname() == writer.Hostname() {
		replica = without(d.all, writer)[0]
	}
	d.withSlowReplica(t, writer, replica, func(n *lab.Node, slow bool) error {
		if slow {
			return n.StallDisk()
		}
		return n.ResumeDisk()
	})
}

func (d *databases) withSlowReplica(t *testing.T, writer, replica *lab.Node, set func(n *lab.Node, slow bool) error) {
	old := d.connect(t, d.lan, writer)
	d.setPace(database.Hurried)
	must(t, set(replica, true))
	began := time.Now()
	defer func() { must(t, set(replica, false)) }()

	d.awaitVolumes(t, writer, "without the slow "+replica.Hostname(), func(v api.Volume) bool {
		return v.State == api.Degraded && strings.Contains(v.Problem.Cause, "the copy on "+replica.Hostname()+" is too slow")
	})
	d.setPace(database.Usual) // a hurried client keeps SQLite locked
	old.wantOpen(t)
	t.Logf("commits go on without %s after %.1f s:\n%s", replica.Hostname(), time.Since(began).Seconds(), on(t, writer, "atoll", "volume", "list"))
}
