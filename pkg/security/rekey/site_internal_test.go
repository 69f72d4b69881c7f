package rekey

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	k8stesting "k8s.io/client-go/testing"

	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

var errPower = errors.New("no power")

// site has the servers n1 and n2, the agent a1, and the stolen server n3. Disks and keys are real; the datastore and the
// API are in memory.
type site struct {
	testing.TB
	token   sitetoken.Token
	disks   map[string]*Disk
	running map[string]*Server
	failing map[string]error
	leader  string
	servers []contract.Member
	kube    *fake.Clientset

	record     []byte
	revision   int64
	deliveries map[string][]Delivery
	snapshots  int

	effects, cutAt int // power fails just after effect number cutAt, before its caller hears of success
	off            bool
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSite(t testing.TB) *site {
	s := &site{
		TB: t, leader: "n1", disks: map[string]*Disk{}, running: map[string]*Server{}, deliveries: map[string][]Delivery{},
		failing: map[string]error{"n3": errPower},
	}
	pod := func(name, owner string) *corev1.Pod {
		token := &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{}}}}
		return &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: "shop", Name: name, UID: types.UID(name), OwnerReferences: []metav1.OwnerReference{{Kind: owner, Controller: new(owner != "")}},
			},
			Spec: corev1.PodSpec{NodeName: "n1", Volumes: []corev1.Volume{{VolumeSource: corev1.VolumeSource{Projected: token}}}},
		}
	}
	s.kube = fake.NewSimpleClientset(pod("till", "ReplicaSet"), pod("bare", ""), pod("import", "Job"),
		&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "join"}, Type: corev1.SecretTypeBootstrapToken},
		&corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "robot"}, Type: corev1.SecretTypeServiceAccountToken,
			Data: map[string][]byte{"token": []byte("old")},
		})
	for _, verb := range []string{"update", "delete"} {
		s.kube.PrependReactor(verb, "*", func(action k8stesting.Action) (_ bool, object runtime.Object, err error) {
			err = s.effect(func() (err error) { _, object, err = k8stesting.ObjectReaction(s.kube.Tracker())(action); return err })
			return true, object, err
		})
	}
	for _, name := range []string{"n1", "n2", "n3", "a1"} {
		dir := t.TempDir()
		s.disks[name] = &Disk{DataDir: dir, Agent: name == "a1", Discovers: true, Clock: pki.NewClock(dir, time.Now()), Addresses: func() []netip.Addr { return nil }}
		s.join(name, name == "a1")
	}
	first := s.disks["n1"]
	set, err := pki.Ensure(first.DataDir, pki.Subject{NodeName: "n1"}, first.Clock, slog.New(slog.DiscardHandler))
	must(t, err)
	_, _, err = pki.EnsureTokens(first.DataDir, set.CAHash, "configured-secret", "")
	must(t, err)
	_, err = snapshot.EnsureKey(first.DataDir)
	must(t, err)
	s.token, err = sitetoken.Generate("shop", 3, time.Time{})
	must(t, err)
	must(t, os.WriteFile(first.path(serverTokenFile), []byte(s.token.Full()), 0o600))
	for _, name := range []string{"n2", "n3"} {
		must(t, os.CopyFS(s.disks[name].DataDir, os.DirFS(first.DataDir)))
	}
	own, err := pki.NewNodeKeys()
	must(t, err)
	requests, err := own.Requests()
	must(t, err)
	certificates, err := pki.SignNode(first.DataDir, "a1", nil, requests, time.Now())
	must(t, err)
	must(t, certificates.Save(s.disks["a1"].DataDir, own))
	s.boot("n1")
	s.boot("n2")
	return s
}

func (s *site) join(name string, agent bool) {
	must(s, s.kube.Tracker().Add(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}))
	if !agent {
		s.servers = append(s.servers, contract.Member{Name: name, Key: digest(name)})
	}
}

// boot does what a server's start does, with the first join token still in its settings.
func (s *site) boot(name string) {
	d, log := s.disks[name], slog.New(slog.DiscardHandler)
	must(s, d.Install())
	set, err := pki.Ensure(d.DataDir, pki.Subject{NodeName: "n1"}, d.Clock, log)
	must(s, err)
	_, _, err = pki.EnsureTokens(d.DataDir, set.CAHash, "configured-secret", "")
	must(s, err)
	nothing := func() error { return nil }
	s.running[name] = NewServer(Config{
		Key: digest(name), Disk: d, Store: s, Members: s, Nodes: s, Kube: s.kube, Log: log,
		Leads:              func() bool { return s.leader == name },
		CheckRemoval:       func(context.Context, []string) error { return nil },
		PublishSnapshotKey: func(context.Context) error { return s.effect(nothing) },
		ReplaceIngressCA:   func(_ context.Context, id string) (string, bool, error) { return id, false, s.effect(nothing) },
		SaveSnapshot:       func(context.Context) error { return s.effect(func() error { s.snapshots++; return nil }) },
	})
}

func (s *site) effect(do func() error) error {
	if s.off {
		return errPower
	}
	err := do()
	if s.effects++; s.effects == s.cutAt {
		s.off = true
		return errPower
	}
	return err
}

func (s *site) Load(context.Context, bool) ([]byte, int64, error) { return s.record, s.revision, nil }

func (s *site) Save(_ context.Context, data []byte, revision int64) (int64, error) {
	return revision + 1, s.effect(func() error {
		if revision != s.revision {
			return errors.New("conflict")
		}
		s.record, s.revision = data, revision+1
		return nil
	})
}

func (s *site) Servers(context.Context) ([]contract.Member, error) {
	return slices.Clone(s.servers), nil
}

func (s *site) Remove(_ context.Context, server contract.Member) error {
	return s.effect(func() error {
		s.servers = slices.DeleteFunc(s.servers, func(m contract.Member) bool { return m == server })
		return nil
	})
}

func (s *site) Describe(_ context.Context, node contract.Member) (Description, error) {
	if err := s.failing[node.Name]; err != nil {
		return Description{}, err
	}
	return s.disks[node.Name].Describe()
}

func (s *site) Stage(_ context.Context, node contract.Member, d Delivery) error {
	s.deliveries[node.Name] = append(s.deliveries[node.Name], d)
	return s.effect(func() error { return s.disks[node.Name].Stage(d) })
}

func (s *site) start(id string, without ...string) error {
	_, err := s.running["n1"].Start(s.Context(), contract.Request{ID: id, Without: without})
	return err
}

func (s *site) status() contract.Status {
	status, err := s.running["n1"].Status(s.Context())
	must(s, err)
	return status
}

func (s *site) ca(name string) string {
	d, err := s.disks[name].Describe()
	must(s, err)
	return d.ServerCA
}

// round lets every node reconcile once. After a power cut, the other server leads.
func (s *site) round() {
	for _, name := range []string{"n2", "n1"} {
		if s.off {
			break
		}
		if _, err := s.running[name].Reconcile(s.Context()); errors.Is(err, ErrRestart) {
			_ = s.effect(func() error { s.boot(name); return nil }) // s.off has the result
		}
	}
	if s.off {
		s.off, s.leader = false, "n2"
		s.boot("n1")
		s.boot("n2")
	}
	if agent := s.disks["a1"]; s.failing["a1"] == nil && errors.Is(agent.Commit(s.ca("n1")), ErrRestart) {
		must(s, agent.Install())
	}
}

func (s *site) runUntil(step contract.Step) {
	s.Helper()
	for rounds := 0; s.status().Step != step; rounds++ {
		if s.round(); rounds > 30 {
			s.Fatalf("step %s is not reached: %+v", step, s.status())
		}
	}
}

func (s *site) file(node, name string) string {
	data, err := os.ReadFile(s.disks[node].path(name))
	must(s, err)
	return string(data)
}
