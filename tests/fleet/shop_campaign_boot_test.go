package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/node/inventory"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The campaign's boots, at their worst: on the server that runs the database, and with all rebuilt files at once.
func TestShopBoots(t *testing.T) {
	tier.Soak(t, 12*time.Minute)
	c := &campaign{random: rand.New(rand.NewPCG(1, 0))}
	openShop(t, withOperations(t, shopOptions{deploy: c.deploy}))
	c.faults, c.hurt = map[*lab.Node]fault{}, map[*lab.Node]bool{}
	for _, boot := range []func(*lab.Node){
		func(n *lab.Node) { c.bootDamaged(n, lab.Zeroed, func(inventory.Entry) bool { return true }) },
		func(n *lab.Node) { c.bootAt(n, -3*time.Hour) },
		func(n *lab.Node) { c.bootAt(n, 3*time.Hour) },
		func(n *lab.Node) { // sound databases, which describe images that are not
			images, _ := inventory.Find(inventory.DataDir + "/agent/containerd/io.containerd.content.v1.content")
			c.bootDamaged(n, lab.Missing, func(e inventory.Entry) bool { return e.Content == images.Content })
		},
		c.bootWithDamagedFiles,
		c.bootWithWrongClock,
	} {
		boot(c.databaseNode(c.nodes[0]))
		c.settle()
	}
}

func (c *campaign) bootWithWrongClock(n *lab.Node) {
	offsets := []time.Duration{-3 * time.Hour, -20 * time.Minute, -time.Since(time.Unix(60, 0)), 3 * time.Hour}
	c.bootAt(n, offsets[c.random.IntN(len(offsets))])
}

// bootAt leaves the clock wrong until the shop sells and the node has started its pods. A real node would set it sooner.
func (c *campaign) bootAt(n *lab.Node, offset time.Duration) {
	c.logf("%s boots with its clock off by %s", n.Hostname(), offset.Round(time.Minute))
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	wall := n.WallClock(ctx)
	c.hurt[n] = true
	c.kill(n)
	noError(c.t, wall.Set(offset))
	c.start(n)
	c.awaitBoot(n)
	noError(c.t, wall.Set(0))
	// The lab takes a node for Ready only if its last heartbeat is later than its start, and the next may take minutes.
	// A server also restarts itself after most of these steps, which would fall into the next one.
	noError(c.t, n.Restart(ctx))
}

// bootWithDamagedFiles damages about half of the groups of files that a node rebuilds.
func (c *campaign) bootWithDamagedFiles(n *lab.Node) {
	chosen := map[string]bool{}
	for _, e := range inventory.Files() {
		chosen[e.Content] = c.random.IntN(2) == 0
	}
	kinds := []lab.Damage{lab.Missing, lab.Truncated, lab.Zeroed, lab.Hollowed}
	c.bootDamaged(n, kinds[c.random.IntN(len(kinds))], func(e inventory.Entry) bool { return chosen[e.Content] })
}

func (c *campaign) bootDamaged(n *lab.Node, how lab.Damage, chosen func(inventory.Entry) bool) {
	c.hurt[n] = true
	c.kill(n)
	noError(c.t, n.PowerOn(c.t.Context()))
	files, err := n.RebuiltFiles()
	if err != nil {
		c.t.Error(err)
	}
	var groups []string
	files = slices.DeleteFunc(files, func(file string) bool {
		e, _ := inventory.Find(file)
		if chosen(e) && !slices.Contains(groups, e.Patterns[0]) {
			groups = append(groups, e.Patterns[0])
		}
		return !chosen(e)
	})
	c.logf("%s boots with %d files %s, in the groups of %v", n.Hostname(), len(files), how, groups)
	noError(c.t, n.Damage(how, files...))
	c.start(n)
	c.awaitBoot(n)
}

// awaitBoot waits until a node that was just started is ready, the shop sells, and no pod of the node waits.
func (c *campaign) awaitBoot(n *lab.Node) {
	began := time.Now()
	log, err := n.Logs()
	noError(c.t, err)
	eventually(c.t, sellsWithin, "the boot of "+n.Name(), func() error {
		if now, err := n.Logs(); err != nil || !strings.Contains(now[len(log):], "node is ready") {
			return errors.Join(errors.New("it is not ready"), err)
		}
		if last, length := c.sales.streak(); last.err != nil || length < 2*time.Second {
			return errors.Join(errors.New("no steady sales"), last.err)
		}
		var pods corev1.PodList
		if err := c.get(c.others(n)[0], "/api/v1/pods?fieldSelector=status.phase=Running,spec.nodeName="+n.Hostname(), &pods); err != nil {
			return err
		}
		for _, pod := range pods.Items {
			if slices.ContainsFunc(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool { return s.State.Running == nil }) {
				return fmt.Errorf("pod %s does not run: %+v", pod.Name, pod.Status.ContainerStatuses)
			}
		}
		return nil
	})
	c.logf("%s has booted after %s; no sales for %v", n.Hostname(), time.Since(began).Round(time.Second), c.sales.outages(began))
}
