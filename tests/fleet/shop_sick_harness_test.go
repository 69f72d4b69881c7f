package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab"
)

// unfitTaint marks a server that atoll has set aside. The annotation of the same name gives the cause.
const unfitTaint = "atoll.dev/unfit"

// sickPlace says which work the sick server has. It always runs one of the two tills too.
type sickPlace string

const (
	placeDB      sickPlace = "db"
	placeLeader  sickPlace = "leader"
	placeBoth    sickPlace = "both"
	placeNeither sickPlace = "neither"
)

func sickPlaces() []sickPlace { return []sickPlace{placeDB, placeLeader, placeBoth, placeNeither} }

type sickCase struct {
	sickness
	place sickPlace
}

func (c sickCase) String() string { return c.name + "/" + string(c.place) }

// openSickShop opens a shop whose disks are small, so that a pod fills one soon.
func openSickShop(t *testing.T) *shop {
	return openShop(t, shopOptions{sickly: true, customers: true, diskMB: 2000, editFiles: placeByLabels(t)})
}

// placeByLabels makes the pods prefer the nodes with the labels prefer/db and prefer/till. The till keeps the database
// out of its readiness probe, as the manual advises.
func placeByLabels(t *testing.T) func(files map[string]string) {
	const apart = "podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: " +
		"[{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: till}}}]}"
	const containers = "      containers:\n"
	return func(files map[string]string) {
		replace := func(file, from, to string) {
			if !strings.Contains(files[file], from) {
				t.Fatalf("%s no longer has %q", file, from)
			}
			files[file] = strings.Replace(files[file], from, to, 1)
		}
		const db, till = "apps/db/db.yaml", "apps/till/till.yaml"
		replace(db, containers, "      "+preferNode("{key: prefer/db, operator: Exists}")+"\n"+containers)
		replace(till, containers, "      "+preferNode("{key: prefer/till, operator: Exists}", apart)+"\n"+containers)
		replace(till, "path: /healthz, port: 8080}, periodSeconds: 3, timeoutSeconds: 3", "path: /metrics, port: 8080}, periodSeconds: 2, timeoutSeconds: 2")
	}
}

// in returns the shop for a subtest, so that a failure ends only the subtest.
func (s *shop) in(t *testing.T) *shop {
	inner, chain := *s, *s.chain
	chain.t, inner.chain = t, &chain
	return &inner
}

// tryFor is eventually for callers that go on after a failure.
func tryFor(limit time.Duration, check func() error) error {
	began := time.Now()
	for {
		err := check()
		if err == nil || time.Since(began) > limit {
			return err
		}
		time.Sleep(time.Second)
	}
}

// core calls the site's API through a node. Unlike kubectl it costs next to no CPU time.
func (s *shop) core(through *lab.Node, call func(context.Context, corev1client.CoreV1Interface) error) error {
	api, err := s.site.API(through)
	if err != nil {
		return err
	}
	defer api.Close()
	client, err := corev1client.NewForConfigAndClient(&rest.Config{Host: lab.OwnServer}, &http.Client{Transport: api.Transport()})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	return call(ctx, client)
}

// editNode writes a Node if change reports a change.
func (s *shop) editNode(n *lab.Node, change func(*corev1.Node) bool) error {
	return s.editNodeThrough(n, n, change)
}

func (s *shop) editNodeThrough(through, n *lab.Node, change func(*corev1.Node) bool) error {
	return s.core(through, func(ctx context.Context, core corev1client.CoreV1Interface) error {
		node, err := core.Nodes().Get(ctx, n.Hostname(), metav1.GetOptions{})
		if err == nil && change(node) {
			_, err = core.Nodes().Update(ctx, node, metav1.UpdateOptions{})
		}
		return err
	})
}

func isUnfit(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == unfitTaint })
}

// readmit ends the wait of a cured server, as an operator may.
func (s *shop) readmit(n *lab.Node) error { return s.editNode(n, removeUnfitTaints) }

func removeUnfitTaints(node *corev1.Node) (changed bool) {
	before := len(node.Spec.Taints)
	node.Spec.Taints = slices.DeleteFunc(node.Spec.Taints, func(t corev1.Taint) bool {
		return t.Key == unfitTaint || t.Key == corev1.TaintNodeOutOfService
	})
	return len(node.Spec.Taints) < before
}

// holders returns the nodes whose kernels have the virtual IP.
func (s *shop) holders() []*lab.Node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *lab.Node) bool {
		holds, err := n.Holds(s.vip)
		return err != nil || !holds // a node that is ending has no network
	})
}

// shopLayout is where the shop's work runs.
type shopLayout struct {
	leader, db *lab.Node
	tills      []*lab.Node
	pods       []corev1.Pod // the database and the tills
}

// layout fails unless one server has the virtual IP, and the database and both tills are ready.
func (s *shop) layout() (l shopLayout, err error) {
	holders := s.holders()
	if len(holders) != 1 {
		return l, fmt.Errorf("%d servers hold the virtual IP", len(holders))
	}
	l.leader = holders[0]
	var pods corev1.PodList
	err = s.get(l.leader, "/api/v1/namespaces/shop/pods?labelSelector=app+in+(db,till)", &pods)
	for _, pod := range pods.Items {
		ready := slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
		})
		if !ready || pod.DeletionTimestamp != nil {
			continue
		}
		n := s.nodes[slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n.Hostname() == pod.Spec.NodeName })]
		l.pods = append(l.pods, pod)
		if pod.Labels["app"] == "db" {
			l.db = n
		} else {
			l.tills = append(l.tills, n)
		}
	}
	if err == nil && (l.db == nil || len(l.tills) != 2) {
		err = fmt.Errorf("the database is ready: %t; %d tills are ready", l.db != nil, len(l.tills))
	}
	return l, err
}

// sound returns nil if the shop sells and would survive the loss of any server. The cheap checks come first.
func (s *shop) sound() error {
	if last, length := s.sales.streak(); last.err != nil || length < 3*time.Second {
		return errors.Join(errors.New("no three seconds of sales"), last.err)
	}
	l, err := s.layout()
	if err != nil {
		return err
	}
	var nodes corev1.NodeList
	err = s.get(l.leader, "/api/v1/nodes", &nodes)
	for _, node := range nodes.Items {
		if promise := node.Annotations[promiseAnnotation]; len(node.Spec.Taints) > 0 || promise == "" {
			err = fmt.Errorf("%s has the taints %v, the promise %q and the cause %q", node.Name, node.Spec.Taints, promise, node.Annotations[unfitTaint])
		}
	}
	for _, n := range s.nodes {
		err = errors.Join(err, n.Ready(s.t.Context()))
	}
	if err != nil {
		return err
	}
	list, err := l.leader.Exec(s.t.Context(), "atoll", "volume", "list")
	if err != nil || !threeCurrentCopies.MatchString(list) {
		return errors.Join(errors.New(list), err)
	}
	return nil
}

const promiseAnnotation = "atoll.dev/freezes-after"

// awaitSound readmits every server meanwhile, except one that has to return alone.
func (s *shop) awaitSound(alone *lab.Node) {
	s.t.Helper()
	limit, readmitted := 4*time.Minute, time.Now()
	if alone != nil {
		limit += 16 * time.Minute // the longest wait after relapses
	}
	noError(s.t, tryFor(limit, func() error {
		// Not at once and not often: a server that still looks unfit would count a relapse.
		if time.Since(readmitted) > 10*time.Second {
			for _, n := range s.others(alone) {
				if err := s.readmit(n); err != nil {
					return fmt.Errorf("readmit %s: %w", n.Hostname(), err)
				}
			}
			readmitted = time.Now()
		}
		if err := s.sound(); err != nil {
			return fmt.Errorf("the shop is not whole: %w", err)
		}
		return nil
	}))
}

func (s *shop) awaitLayout() (l shopLayout) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "the shop's pods", func() (err error) {
		l, err = s.layout()
		return err
	})
	return l
}

// choosePatient moves the database and a till where a place wants them. The lead stays where it is.
func (s *shop) choosePatient(place sickPlace) *patient {
	s.t.Helper()
	for range 4 {
		s.awaitSound(nil)
		l := s.awaitLayout()
		db := l.db
		if place == placeBoth {
			db = l.leader
		} else if db == l.leader {
			db = s.others(l.leader)[0]
		}
		n := map[sickPlace]*lab.Node{placeDB: db, placeBoth: db, placeLeader: l.leader, placeNeither: s.others(db, l.leader)[0]}[place]
		if db == l.db && slices.Contains(l.tills, n) {
			return s.patientOn(n)
		}
		s.movePod(l, "db", db)
		s.movePod(l, "till", n)
	}
	s.t.Fatalf("the pods do not stay where the place %s needs them", place)
	return nil
}

// movePod makes one pod of an app run on a node.
func (s *shop) movePod(l shopLayout, app string, to *lab.Node) {
	s.t.Helper()
	pods := slices.DeleteFunc(slices.Clone(l.pods), func(pod corev1.Pod) bool { return pod.Labels["app"] != app })
	if slices.ContainsFunc(pods, func(pod corev1.Pod) bool { return pod.Spec.NodeName == to.Hostname() }) {
		return
	}
	for _, n := range s.nodes {
		eventually(s.t, time.Minute, "the label of "+n.Hostname(), func() error {
			return s.editNode(n, func(node *corev1.Node) bool {
				delete(node.Labels, "prefer/"+app)
				if n == to {
					node.Labels["prefer/"+app] = ""
				}
				return true
			})
		})
	}
	noError(s.t, s.core(l.leader, func(ctx context.Context, core corev1client.CoreV1Interface) error {
		return core.Pods("shop").Delete(ctx, pods[0].Name, metav1.DeleteOptions{})
	}))
}

// patientOn waits until the hub has forgotten the last sickness, which it might otherwise be credited with naming.
func (s *shop) patientOn(n *lab.Node) *patient {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, "a verdict without "+n.Hostname(), func() error {
		t, err := s.hubVerdict()
		if err == nil && (t.State == wire.CannotTrade || !t.Current() || mentionsAny(t.Text, n.Hostname(), hogNamespace, s.vip.String())) {
			return errors.New(t.Line(time.Now()))
		}
		return err
	})
	l := s.awaitLayout()
	peers := slices.DeleteFunc(append([]*lab.Node{l.leader, l.db}, s.nodes...), func(other *lab.Node) bool { return other == n })
	return &patient{shop: s, node: n, peer: peers[0]}
}

// restore cures the patient, and waits until the shop is whole.
func (p *patient) restore(returnsAlone bool) {
	p.t.Helper()
	noError(p.t, errors.Join(p.cure(), p.tidy()))
	if returnsAlone {
		p.awaitSound(p.node)
	} else {
		p.awaitSound(nil)
	}
}
