package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	electedLine = "datastore leader elected"
	askedLine   = "asking for the leadership"
)

// TestShopLeadRestsBesideASmallServer gives the tainted server by far the quickest disk, for longer than the ranking
// bears with a slow one.
func TestShopLeadRestsBesideASmallServer(t *testing.T) {
	tier.Soak(t, 9*time.Minute)
	s := openSickShop(t)
	small, tainted := s.awaitLayout().leader, time.Now()
	large := s.others(small)
	eventually(t, time.Minute, "the taint", func() error {
		return s.editNode(small, func(node *corev1.Node) bool {
			node.Spec.Taints = append(node.Spec.Taints, corev1.Taint{Key: "example.com/small", Effect: corev1.TaintEffectNoSchedule})
			return true
		})
	})
	moved := s.awaitLogged(tainted, "this server holds the site's address", large...)
	s.awaitSelling()
	s.logf("the virtual IP left the tainted server after %.1f s, with %d refused sales", moved.Sub(tainted).Seconds(), len(s.sales.refused(tainted)))

	for _, n := range large {
		noError(t, n.SetDrive(lab.DriveFault{Flush: 80 * time.Millisecond}))
	}
	began := time.Now()
	writes := s.writeFor(small, 6*time.Minute)
	s.logf("%d writes; %d of %d sales refused", writes, len(s.sales.refused(began)), len(s.sales.since(began)))
	if asked, elected := s.logTimes(began, askedLine, s.nodes...), s.logTimes(began, electedLine, small); len(asked)+len(elected) > 0 {
		t.Errorf("the lead was asked for at %v, and moved at %v", asked, elected)
	}
	s.wantAllSales()
}

// writeFor updates a ConfigMap five times a second, and returns the number of updates that succeeded.
func (s *shop) writeFor(through *lab.Node, length time.Duration) (writes int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), length)
	defer cancel()
	noError(s.t, s.core(through, func(_ context.Context, core corev1client.CoreV1Interface) error {
		object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "busy"}}
		if _, err := core.ConfigMaps("default").Create(ctx, object, metav1.CreateOptions{}); err != nil {
			return err
		}
		for range loop.Every(ctx, 200*time.Millisecond) {
			object.Data = map[string]string{"at": time.Now().String()}
			if _, err := core.ConfigMaps("default").Update(ctx, object, metav1.UpdateOptions{}); err == nil {
				writes++
			}
		}
		return nil
	}))
	return writes
}

// TestShopElectsWithASlowDisk leaves the shop one healthy server, and one that is set aside for its disk.
func TestShopElectsWithASlowDisk(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := openShop(t, shopOptions{sickly: true, diskMB: 2000, editFiles: placeByLabels(t)})
	for _, c := range []slowVote{
		{name: "leader-off-700ms", flush: 700 * time.Millisecond, returns: true, sells: true},
		{name: "leader-off-3s", flush: 3 * time.Second},                           // writes outlast the API's time limits
		{name: "power-cut-1s", flush: time.Second, powerCut: true, returns: true}, // the volume cannot be opened on that disk
	} {
		t.Run(c.name, func(t *testing.T) { s.in(t).loseLeaderBesideASlowDisk(c) })
	}
}

type slowVote struct {
	name string
	// flush is what each flush of the drive takes. A write of the datastore waits for several, of all the node's writers.
	flush    time.Duration
	powerCut bool
	// These must happen before the disk is cured. Afterwards the two servers must sell in any case.
	returns, sells bool
}

func isAside(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == unfitTaint && t.Effect == corev1.TaintEffectNoSchedule })
}

func (s *shop) loseLeaderBesideASlowDisk(c slowVote) {
	s.awaitSound(nil)
	l := s.awaitLayout()
	if l.db == l.leader {
		s.movePod(l, "db", s.others(l.leader)[0])
		s.awaitSelling()
		s.awaitSound(nil)
		l = s.awaitLayout()
	}
	sick, left := s.others(l.leader, l.db)[0], s.others(l.leader)
	healthy := s.others(l.leader, sick)[0]
	aside := func(want bool) func() error {
		return func() error {
			var node corev1.Node
			if err := s.get(healthy, "/api/v1/nodes/"+sick.Hostname(), &node); err != nil || isAside(&node) != want {
				return errors.Join(err, fmt.Errorf("the sick server has the taints %v", node.Spec.Taints))
			}
			return nil
		}
	}
	noError(s.t, sick.SetDrive(lab.DriveFault{Flush: c.flush}))
	eventually(s.t, time.Minute, "the taint", aside(true))
	defer s.sales.setPatience(s.sales.setPatience(time.Minute))

	s.kill(l.leader)
	if c.powerCut {
		s.kill(left...)
		// The sick server would take minutes to boot with its fault, which is not the point here.
		restarted := time.Now()
		s.start(sick)
		s.awaitLogged(restarted, "datastore member not reached", sick)
		noError(s.t, sick.SetDrive(lab.DriveFault{Flush: c.flush}))
		s.start(healthy)
	}
	began := time.Now()
	elected := s.awaitLogged(began, electedLine, left...)
	s.logf("a leader is elected after %.1f s", elected.Sub(began).Seconds())
	await := func(what string, check func() error) {
		if err := tryFor(4*time.Minute-time.Since(began), check); err != nil {
			s.t.Errorf("%s: %v", what, err)
			return
		}
		s.logf("%s after %.1f s", what, time.Since(began).Seconds())
	}
	if c.returns {
		await("the sick server returns", aside(false))
	}
	if c.sells {
		await("a sale", func() error {
			if last, _ := s.sales.streak(); last.err != nil || last.began.Before(elected) {
				return errors.Join(errors.New("none"), last.err)
			}
			return nil
		})
	}
	time.Sleep(time.Until(elected.Add(30 * time.Second)))                 // in which the leader must stay
	if times := s.logTimes(began, electedLine, healthy); len(times) > 2 { // the sick server may win, and hand over
		s.t.Errorf("leaders were elected at %v", times)
	}
	noError(s.t, sick.SetDrive(lab.DriveFault{}))
	s.awaitSelling()
	s.start(l.leader)
	s.wantAllSales()
}
