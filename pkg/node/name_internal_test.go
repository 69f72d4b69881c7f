package node

import (
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/node/internal/layout"
)

// The starts of a box, one after the other.
func TestTheNodeKeepsItsName(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Dir(layout.New(dir).NodeName), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		name        string
		host, given string
		ready       bool
		want        string
		told        bool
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
			t.Fatal(err) // that an agent needs a server is no matter here
		}
		l.Config.DataDir = dir
		n := New(l.Config, time.Now(), slog.New(slog.DiscardHandler))
		if err := n.chooseName(); err != nil {
			t.Fatal(err)
		}
		if n.cfg.NodeName != row.want || (len(n.health.Problems(nil)) > 0) != row.told {
			t.Errorf("%s: %s, told %v", row.name, n.cfg.NodeName, len(n.health.Problems(nil)) > 0)
		}
		if row.ready {
			n.rememberName()
		}
	}
}

// A disk was copied to another machine, which has a name of its own: it is no second node of the first one's name.
func TestTheNodeOfACopiedDisk(t *testing.T) {
	for _, row := range []struct {
		name, text string
		cards      []string
		want       string
	}{
		{"this machine", "till\n02:00:00:00:00:01 02:00:00:00:00:02\n", []string{"02:00:00:00:00:02"}, "till"},
		{"another machine", "till\n02:00:00:00:00:01\n", []string{"02:00:00:00:00:03"}, ""},
		{"nothing was known", "till\n", []string{"02:00:00:00:00:03"}, "till"},
		{"nothing is known", "till\n02:00:00:00:00:01\n", nil, "till"},
	} {
		if got := nodeOfBefore(row.text, row.cards); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

// What counts for a box is that one of its nodes is Ready, in whatever order they are listed; its own box is not among the others.
func TestABoxWithTwoNodes(t *testing.T) {
	node := func(name, box string, ready corev1.ConditionStatus) *corev1.Node {
		return &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{members.BoxAnnotation: box}},
			Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}},
		}
	}
	list := []*corev1.Node{
		node("a", "A", corev1.ConditionTrue), node("a-before", "A", corev1.ConditionTrue),
		node("b", "B", corev1.ConditionTrue), node("b-before", "B", corev1.ConditionUnknown),
		node("c", "C", corev1.ConditionUnknown), node("till", "", corev1.ConditionTrue),
	}
	want := map[string]bool{"B": true, "C": false}
	for range 2 {
		if got := readyBoxes(list, "a"); !maps.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
		slices.Reverse(list)
	}
}
