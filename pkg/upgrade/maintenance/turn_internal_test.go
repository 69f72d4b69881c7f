package maintenance

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/contract/session"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/status"
)

// leader is n1 of a healthy site.
type leader struct {
	Site
	t        *testing.T
	api      *fake.Clientset
	power    string
	rekey    rekey.Status
	upgraded atomic.Bool
}

func onLeader(t *testing.T, test func(*testing.T, *leader)) {
	synctest.Test(t, func(t *testing.T) {
		state := healthySite()
		state.Servers[0].Here, state.Servers[0].Leader = true, true
		s := &leader{t: t, api: fake.NewClientset(&corev1.NodeList{Items: state.Nodes})}
		s.Site = Site{
			Node: "n1", API: func() (kubernetes.Interface, error) { return s.api, nil },
			Servers:   func(context.Context) []status.Server { return state.Servers },
			Volumes:   func(context.Context) ([]volumeapi.Volume, error) { return state.Volumes, nil },
			Rekey:     func(context.Context) (rekey.Status, error) { return s.rekey, nil },
			PowerGate: func() string { return s.power }, LowBattery: func() bool { return false },
			Upgrading: func() bool { return !s.upgraded.Load() },
		}
		go func() { _ = s.Run(t.Context(), func() {}) }()
		synctest.Wait()
		test(t, s)
	})
}

func (s *leader) reboot(r session.Request) (string, error) {
	defer synctest.Wait()
	notes, _, err := s.Admit(s.t.Context(), r)
	return fmt.Sprint(notes), err
}

func (s *leader) wantTurn(after time.Duration, want string) {
	s.t.Helper()
	time.Sleep(after)
	if synctest.Wait(); s.Disturbed() != want {
		s.t.Errorf("disturbed by %q, want %q", s.Disturbed(), want)
	}
}

// Every node looks healthy throughout, as in the first seconds of a reboot.
func TestNoTwoOperationsDisturbNodes(t *testing.T) {
	begin := map[operation.Name]func(*leader, string) error{
		operation.Reboot:     func(s *leader, node string) error { _, err := s.reboot(session.Request{Node: node}); return err },
		operation.Upgrade:    func(s *leader, _ string) error { return s.BeginUpgrade(s.t.Context()) },
		operation.Retirement: func(s *leader, node string) error { return s.Begin(s.t.Context(), operation.Retirement, node, false) },
		operation.HostUpdate: func(s *leader, node string) error {
			_, err := s.Reboot(s.t.Context(), operation.HostUpdate, session.Request{Node: node}, nil)
			return err
		},
	}
	for first := range begin {
		for second := range begin {
			if first == second && first != operation.Reboot { // these order their own nodes
				continue
			}
			onLeader(t, func(t *testing.T, s *leader) {
				checktest.NoError(t, begin[first](s, "n2"))
				if err := begin[second](s, "n3"); err == nil || !strings.Contains(err.Error(), string(first)) {
					t.Errorf("%s during %s: %v", second, first, err)
				}
				s.End(t.Context(), first)
				s.wantTurn(0, "")
				checktest.NoError(t, begin[second](s, "n3"))
			})
		}
	}
}

func TestTurnsEndByThemselves(t *testing.T) {
	onLeader(t, func(t *testing.T, s *leader) {
		ctx, nodes := t.Context(), s.api.CoreV1().Nodes()
		checktest.Must(s.reboot(session.Request{Node: "n2", DryRun: true}))
		s.wantTurn(0, "")
		checktest.NoError(t, s.Begin(ctx, operation.HostUpdate, "n2", false))
		s.wantTurn(leaseLasts, "")

		checktest.NoError(t, s.BeginUpgrade(ctx))
		s.wantTurn(2*leaseLasts, "the upgrade of node n1")
		s.upgraded.Store(true)
		s.wantTurn(5*time.Second, "")

		checktest.Must(s.reboot(session.Request{Node: "n2"}))
		checktest.Must(nodes.Update(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n2"}}, metav1.UpdateOptions{}))
		s.wantTurn(operation.OverdueAfter-time.Second, "the reboot of node n2")
		s.wantTurn(time.Second, "")

		checktest.NoError(t, s.Begin(ctx, operation.Retirement, "n2", false))
		checktest.NoError(t, nodes.Delete(ctx, "n2", metav1.DeleteOptions{}))
		s.wantTurn(5*time.Second, "")
	})
}

func TestOlderServersShareTheLease(t *testing.T) {
	onLeader(t, func(t *testing.T, s *leader) {
		checktest.NoError(t, s.BeginUpgrade(t.Context()))
		time.Sleep(5*time.Minute + time.Second)
		leases := s.api.CoordinationV1().Leases("kube-system")
		l := checktest.Must(leases.Get(t.Context(), "atoll-reboot", metav1.GetOptions{}))
		if *l.Spec.HolderIdentity != "n1" || time.Since(l.Spec.AcquireTime.Time) >= 2*time.Minute {
			t.Errorf("an older server would reboot a node: %+v", l.Spec)
		}
		l.Spec = coordinationv1.LeaseSpec{HolderIdentity: new("n3"), AcquireTime: new(metav1.NowMicro())}
		checktest.Must(leases.Update(t.Context(), l, metav1.UpdateOptions{}))
		s.wantTurn(0, "the reboot of node n3")
	})
}

func TestABatteryAndARekeyStopEveryCommand(t *testing.T) {
	for want, change := range map[string]func(*leader){
		"on battery":         func(s *leader) { s.power = "on battery" },
		"replacing its keys": func(s *leader) { s.rekey.ID = "1" },
	} {
		onLeader(t, func(t *testing.T, s *leader) {
			change(s)
			_, err := s.reboot(session.Request{Node: "n2"})
			for name, got := range map[string]any{
				"reboot": err, "atoll upgrade": s.ManualUpgrade(t.Context()).Reason, "upgrade": s.UpgradeGate(t.Context(), ""),
				"retirement":    checktest.Must(s.AssessRetirement(t.Context(), "n2")).Objections,
				"forced reboot": checktest.Must(s.reboot(session.Request{Node: "n2", Force: true})),
			} {
				if !strings.Contains(fmt.Sprint(got), want) {
					t.Errorf("%s: %v, want %q", name, got, want)
				}
			}
		})
	}
}

func TestARebootNamesAHoldAndWaitsForARun(t *testing.T) {
	onLeader(t, func(t *testing.T, s *leader) {
		s.UseFleet(func(context.Context) operation.Facts { return operation.Facts{operation.Hold: "stocktaking"} })
		run := &corev1.Pod{Spec: corev1.PodSpec{NodeName: "n2"}}
		run.Name, run.Namespace, run.Labels = "a", "shop", map[string]string{operation.RunLabel: "count"}
		checktest.NoError(t, s.api.Tracker().Add(run))
		if _, err := s.reboot(session.Request{Node: "n2"}); !errors.Is(err, ErrWait) {
			t.Errorf("the run's node: %v", err)
		}
		if notes, err := s.reboot(session.Request{Node: "n3"}); err != nil || !strings.Contains(notes, "stocktaking") {
			t.Errorf("another node: %s, %v", notes, err)
		}
	})
}
