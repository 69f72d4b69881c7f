package registration

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// The rows are consecutive starts of one node.
func TestTheNodeKeepsItsName(t *testing.T) {
	dir := t.TempDir()
	checktest.NoError(t, os.MkdirAll(filepath.Dir(layout.New(dir).NodeName), 0o755))
	for _, row := range []struct {
		name        string
		host, given string
		ready       bool
		want        string
		noted       bool
	}{
		{"the first start, which fails", "localhost", "", false, "localhost", false},
		{"the host has a name now", "till", "", true, "till", false},
		{"a DHCP server gives it another", "host-17", "", true, "till", true},
		{"and the one of before", "till", "", true, "till", false},
		{"the owner gives the node another", "host-17", "desk", true, "desk", false},
		{"and does not say it again", "host-17", "", true, "desk", true},
	} {
		var flags map[string][]string
		if row.given != "" {
			flags = map[string][]string{"node-name": {row.given}}
		}
		l, err := config.Load(config.Input{Role: config.Agent, Flags: flags, Hostname: func() (string, error) { return row.host, nil }})
		if l.Config.NodeName == "" {
			t.Fatal(err) // Load also reports the missing server, which does not matter here
		}
		log := slog.New(slog.DiscardHandler)
		name, err := ChooseName(l.Config, layout.New(dir), log)
		checktest.NoError(t, err)
		if name.Node != row.want || (name.Renamed != nil) != row.noted {
			t.Errorf("%s: %s, note: %v", row.name, name.Node, name.Renamed)
		}
		if row.ready {
			name.Save(layout.New(dir), log)
		}
	}
}

// A machine that boots a copy of another's disk must not take that node's name.
func TestTheNodeOfACopiedDisk(t *testing.T) {
	for _, row := range []struct {
		name, text string
		macs       []string
		want       string
	}{
		{"this machine", "till\n02:00:00:00:00:01 02:00:00:00:00:02\n", []string{"02:00:00:00:00:02"}, "till"},
		{"another machine", "till\n02:00:00:00:00:01\n", []string{"02:00:00:00:00:03"}, ""},
		{"nothing was known", "till\n", []string{"02:00:00:00:00:03"}, "till"},
		{"nothing is known", "till\n02:00:00:00:00:01\n", nil, "till"},
	} {
		if got := savedName(row.text, row.macs); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

// A removed server returns under its old name with a new key. Its kubelet takes over the old Node object, which must
// not be deleted with the former member, because the kubelet would not create another.
func TestAServerKeepsTheNodeObjectOfItsName(t *testing.T) {
	node := func(name string) *corev1.Node {
		return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{members.BoxAnnotation: "old-" + name}}}
	}
	client := fake.NewClientset(node("n2"), node("n3"))
	for _, name := range []string{"n2", "new"} {
		if err := claimNode(t.Context(), client, name, "new-"+name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	checktest.NoError(t, (members.KubeNodes{Client: client, Log: slog.New(slog.DiscardHandler)}).Orphans(t.Context(), map[string]bool{"new-n2": true}))
	if _, err := client.CoreV1().Nodes().Get(t.Context(), "n2", metav1.GetOptions{}); err != nil {
		t.Errorf("the node of a server: %v", err)
	}
	if _, err := client.CoreV1().Nodes().Get(t.Context(), "n3", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("the node of a former member: %v", err)
	}
}

func TestANodeIDIsKeptAndDiffersBetweenNodes(t *testing.T) {
	name := func(dir string) string {
		p := layout.New(dir)
		checktest.NoError(t, os.MkdirAll(filepath.Dir(p.NodeID), 0o755))
		return checktest.Must(ChooseName(config.Config{NodeName: "till", WithNodeID: true}, p, slog.New(slog.DiscardHandler))).Node
	}
	dir := t.TempDir()
	first, again, other := name(dir), name(dir), name(t.TempDir())
	if len(first) != len("till-0123abcd") || again != first || other == first {
		t.Errorf("the node is %s, after a restart %s, and another one is %s", first, again, other)
	}
}
