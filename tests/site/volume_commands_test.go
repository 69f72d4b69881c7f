package site_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The commands for what replication cannot mend: a damaged file system, and the loss of a volume's last copy.
func TestVolumesThatNeedAnOperator(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	o := newOperator(t)
	all := o.site.Nodes()
	o.start(t, all...)
	o.awaitReady(t, 2*time.Minute, all...)
	o.awaitVoters(t, time.Minute, o.at, "n1", "n2", "n3")
	o.avoid("n1")
	o.apply(t, o.class("till", "parameters: {minimumCopies: \"1\"}\nvolumeBindingMode: WaitForFirstConsumer"), o.claim("till", "till", "32Mi", ""),
		o.claim("db", "replicated", "32Mi", ""))
	o.await(t, time.Minute, "atoll kubectl get nodes -o name -l "+api.ServerLabel, "n1", "n2", "n3")
	o.apply(t, o.deployment("till", "till", o.prefer("n1")), o.deployment("db", "db", o.prefer("n2")))
	for _, app := range []string{"db", "till"} {
		o.write(t, time.Minute, app, "first")
		o.awaitHealthy(t, time.Minute, app)
	}
	t.Run("a damaged file system waits for volume repair", o.repairFileSystem)
	t.Run("the last copy is given up on request only, and volume reset starts anew", o.loseLastCopy)
}

// damageDirectory stops the app db, and overwrites the directory /broken through the volume's device. As after a bug in
// the kernel, all copies then have the damage, with good checksums.
func (o *operator) damageDirectory(t *testing.T, n *lab.Node, id string) {
	t.Helper()
	device, err := n.HostPath(strings.Fields(on(t, n, "grep", id+"/mount ", "/proc/mounts"))[0])
	must(t, err)
	// A kernel may refuse writes to a mounted device, and the device goes with its last user.
	held, err := os.Open(device)
	must(t, err)
	defer held.Close()
	o.kubectl(t, "scale", "deployment", "db", "--replicas", "0")
	eventually(t, time.Minute, "the unmount", func(context.Context) error {
		unmounted, err := os.OpenFile(device, os.O_RDONLY|os.O_EXCL, 0)
		if err != nil {
			return err
		}
		return unmounted.Close()
	})
	var out []byte
	for _, command := range []string{"zap_block -f /broken -p 0x55 0", "block_dump -f /broken 0"} {
		out, err = exec.CommandContext(t.Context(), "/sbin/debugfs", "-w", "-R", command, device).CombinedOutput()
		must(t, err)
	}
	if !strings.Contains(string(out), "5555 5555") { // debugfs exits with 0 after an error too
		t.Fatalf("the directory is not overwritten: %s", out)
	}
}

func (o *operator) repairFileSystem(t *testing.T) {
	p := o.awaitShell(t, time.Minute, "db", "$b mkdir -p /data/broken && $b touch /data/broken/file && echo made", "made")
	o.damageDirectory(t, o.node(p.node), o.awaitHealthy(t, time.Minute, "db").ID)
	o.kubectl(t, "scale", "deployment", "db", "--replicas", "1")
	o.awaitShell(t, time.Minute, "db", "$b ls /data/broken; echo listed", "listed")
	o.await(t, time.Minute, "atoll kubectl get events", "VolumeFailed")
	o.await(t, time.Minute, "atoll status", "volume default/db is unavailable", "the file system is damaged", "atoll volume repair")
	t.Log(try(t, o.at, "atoll", "status"))
	o.await(t, 5*time.Second, "atoll volume repair default/db", "add --yes")
	on(t, o.at, "atoll", "volume", "repair", "default/db", "--yes")
	o.read(t, 2*time.Minute, "db", "first")
	o.awaitShell(t, time.Minute, "db", "$b touch /data/broken/new && $b sync /data/broken && echo mended", "mended")
	o.awaitHealthy(t, time.Minute, "db")
}

func (o *operator) loseLastCopy(t *testing.T) {
	n1 := o.node("n1")
	const refusal = "no other server in reach has a current copy of default/till\n"
	// A firewall leaves the site its quorum, and the till its own copy only.
	nft(t, n1, fmt.Sprintf("add table inet wall; add chain inet wall out { type filter hook output priority -10; }; "+
		"add rule inet wall out tcp dport %d drop", api.PeerPort))
	if p := o.write(t, time.Minute, "till", "alone"); p.node != "n1" {
		t.Fatalf("the till runs on %s", p.node)
	}
	old := o.awaitVolume(t, time.Minute, "till", api.Degraded, "n1 current, n2 unreachable, n3 unreachable")
	o.await(t, time.Minute, "atoll status", fmt.Sprintf("allow TCP port %d", api.PeerPort))
	wantRefusal := func() {
		t.Helper()
		if out := try(t, o.at, "atoll", "member", "remove", "n1", "--yes"); !strings.Contains(out, refusal) || !strings.Contains(out, "--abandon-volumes") {
			t.Fatalf("member remove prints: %s", out)
		}
	}
	wantRefusal()

	must(t, n1.Kill(within(t, time.Minute, "a power cut")))
	o.await(t, time.Minute, "atoll status", "only the copy on n1 has every acknowledged write")
	wantRefusal()
	on(t, o.at, "atoll", "member", "remove", "n1", "--yes", "--abandon-volumes")
	o.awaitVolume(t, time.Minute, "db", api.Healthy, "n2 current, n3 current")

	// The stale copies could be recovered, so only a reset that names the volume touches it.
	o.await(t, 5*time.Second, "atoll volume reset --yes", "No pod waits")
	o.await(t, 5*time.Second, "atoll volume reset default/till", "add --yes")
	on(t, o.at, "atoll", "volume", "reset", "default/till", "--yes")
	o.write(t, 2*time.Minute, "till", "anew")
	o.awaitShell(t, time.Minute, "till", "echo files: $($b ls /data).", "files: anew sub.")
	o.awaitVolume(t, time.Minute, "till", api.Healthy, "n2 current, n3 current")
	o.read(t, time.Minute, "db", "first")

	_, advice, _ := strings.Cut(try(t, o.at, "atoll", "status"), "`atoll volume delete ")
	leftover, _, _ := strings.Cut(advice, "`")
	if !strings.HasPrefix(leftover, old.ID+".") {
		t.Fatalf("the status names the old copy %q", leftover)
	}
	on(t, o.at, "atoll", "volume", "delete", leftover, "--yes")
	for _, name := range []string{"n2", "n3"} {
		o.awaitCopy(t, o.node(name), leftover, false)
	}
	o.read(t, time.Minute, "till", "anew")
}
