package fleet_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// ownersTaint keeps pods off a server that is there for the quorum only.
const ownersTaint = "example.com/small"

// TestShopCommonTrouble shows that a server is unfit only when it is worse than its peers, and has work to give up.
func TestShopCommonTrouble(t *testing.T) {
	tier.Full(t, 15*time.Minute)
	usual := map[bool]string{false: "2m", true: "1h"}[tier.Long()]
	length, err := time.ParseDuration(cmp.Or(os.Getenv("ATOLL_TROUBLE_FOR"), usual))
	if err != nil || length <= 0 {
		t.Fatal("ATOLL_TROUBLE_FOR must be a positive duration, such as 10m")
	}
	opened := openSickShop(t)
	for _, c := range []struct {
		name  string
		begin func(*shop) (end func() error)
		// drains means that begin moves pods itself.
		drains bool
	}{
		{name: "loss", begin: (*shop).loseFramesEverywhere},
		{name: "busy-cpus", begin: (*shop).keepCPUsBusy},
		{name: "slow-disks", begin: (*shop).slowAllDisks},
		{name: "together", begin: (*shop).troubleInAllWays},
		{name: "small-server", begin: (*shop).shrinkLeader, drains: true}, // last, because the owner's taint stays
	} {
		t.Run(c.name, func(t *testing.T) {
			s := opened.in(t)
			s.awaitSound(nil)
			s.awaitFailoverReady()
			before := s.awaitLayout()
			began := time.Now()
			end := c.begin(s)
			defer func() {
				if err := end(); err != nil {
					t.Error(err)
				}
				// Refused sales do not fail this test, but only the logs can tell whether the trouble explains them.
				if t.Failed() || len(s.sales.refused(began)) > 0 {
					s.keepLogs(fmt.Sprintln("no sales for", s.sales.outages(began)))
				}
			}()
			if c.drains {
				before = s.awaitLayout()
			}
			s.wantNothingMoves(before, length)
		})
	}
	opened.awaitSelling()
	opened.wantAllSales()
}

// wantNothingMoves fails when a server gets a taint, or a pod is replaced.
func (s *shop) wantNothingMoves(before shopLayout, length time.Duration) {
	s.t.Helper()
	began, looks := time.Now(), 0
	for turn := 0; time.Since(began) < length; turn++ {
		time.Sleep(2 * time.Second)
		var nodes corev1.NodeList
		var pods corev1.PodList
		ask := s.nodes[turn%len(s.nodes)]
		if errors.Join(s.get(ask, "/api/v1/nodes", &nodes), s.get(ask, "/api/v1/namespaces/shop/pods", &pods)) != nil {
			continue // the trouble slows the API too
		}
		looks++
		for _, node := range nodes.Items {
			if slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key != ownersTaint }) {
				s.t.Fatalf("after %s, %s has the taints %v: %s", time.Since(began), node.Name, node.Spec.Taints, node.Annotations[unfitTaint])
			}
		}
		for _, old := range before.pods {
			if !slices.ContainsFunc(pods.Items, func(pod corev1.Pod) bool { return pod.UID == old.UID && pod.DeletionTimestamp == nil }) {
				s.t.Fatalf("after %s, the pod %s has left %s", time.Since(began), old.Name, old.Spec.NodeName)
			}
		}
	}
	if looks == 0 {
		s.t.Fatal("no server's API has answered")
	}
	s.logf("result: nothing has moved in %s; %d of %d sales refused; %d changes of the leader; freezes %v; load %.0f", length,
		len(s.sales.refused(began)), len(s.sales.since(began)), len(s.logTimes(began, "self=true", s.nodes...)), s.freezes(began), loadAverage())
}

func (s *shop) loseFramesEverywhere() (end func() error) {
	lossy := lab.Quality{Loss: 0.05}
	noError(s.t, s.site.ShapeLAN(lab.Shape{To: lossy, From: lossy}))
	return s.site.HealLAN
}

// keepCPUsBusy runs eight busy loops on each node.
func (s *shop) keepCPUsBusy() (end func() error) {
	ctx, stop := context.WithCancel(s.t.Context())
	var busy sync.WaitGroup
	for _, n := range slices.Repeat(s.nodes, 8) {
		busy.Go(func() {
			if _, err := n.Exec(ctx, "sh", "-c", "while :; do :; done"); ctx.Err() == nil {
				s.t.Errorf("a busy loop has ended: %v", err)
			}
		})
	}
	return func() error {
		stop()
		busy.Wait()
		return nil
	}
}

// slowAllDisks uses the delay at which one disk alone makes its server unfit.
func (s *shop) slowAllDisks() (end func() error) {
	setAll := func(fault lab.DriveFault) (err error) {
		for _, n := range s.nodes {
			err = errors.Join(err, n.SetDrive(fault))
		}
		return err
	}
	noError(s.t, setAll(lab.DriveFault{Flush: time.Second}))
	return func() error { return setAll(lab.DriveFault{}) }
}

// troubleInAllWays has the loss, the busy CPUs and the slow disks at the same time.
func (s *shop) troubleInAllWays() (end func() error) {
	healLAN, freeCPUs, mendDisks := s.loseFramesEverywhere(), s.keepCPUsBusy(), s.slowAllDisks()
	return func() error { return errors.Join(mendDisks(), freeCPUs(), healLAN()) }
}

// shrinkLeader makes the leader a small machine with a memory card, which its owner has tainted and emptied. It returns
// when another server leads. end fails if the small one has taken the lead back.
func (s *shop) shrinkLeader() (end func() error) {
	small := s.awaitLayout().leader
	other := s.others(small)[0]
	s.on(other, "kubectl", "taint", "node", small.Hostname(), ownersTaint+":NoSchedule")
	s.on(other, "kubectl", "-n", "shop", "delete", "pods", "--field-selector", "spec.nodeName="+small.Hostname())
	s.awaitLayout()
	s.awaitSelling()
	noError(s.t, errors.Join(small.LimitCPU(0.4), small.SetDrive(lab.DriveFault{Flush: 50 * time.Millisecond, BytesPerSecond: 10_000_000})))
	leadsElsewhere := func() error {
		if holders := s.holders(); len(holders) != 1 || holders[0] == small {
			return fmt.Errorf("the small server %s has the virtual IP, or no other has", small.Hostname())
		}
		return nil
	}
	if err := tryFor(2*time.Minute, leadsElsewhere); err != nil {
		s.t.Error(err)
	}
	return func() error {
		return errors.Join(leadsElsewhere(), small.LimitCPU(0), small.SetDrive(lab.DriveFault{}))
	}
}
