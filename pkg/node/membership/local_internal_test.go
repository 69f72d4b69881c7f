package membership

import (
	"log/slog"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/members"
)

func TestNameOfARemovedServerIsFree(t *testing.T) {
	old, other := strings.Repeat("a", 64), strings.Repeat("b", 64)
	for name, row := range map[string]struct {
		nodeKey, memberName, memberKey string
		free                           bool
	}{
		"removed":                       {old, "n1", other, true},
		"still a member":                {old, "n3", old, false},
		"a member without its name yet": {old, "", old, false},
		"rejoined with a new key":       {old, "n3", other, false},
		"an agent":                      {"", "n1", other, false},
	} {
		client := fake.NewClientset(&corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: "n3", Annotations: map[string]string{members.BoxAnnotation: row.nodeKey}},
			Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
		}, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: formation.PasswordSecret("n3"), Namespace: metav1.NamespaceSystem}})
		list := func() []*etcdserverpb.Member {
			return []*etcdserverpb.Member{{Name: row.memberName, PeerURLs: []string{formation.PeerURL(row.memberKey)}}}
		}
		free, err := vacate(t.Context(), members.KubeNodes{Client: client, Log: slog.New(slog.DiscardHandler)}, list, "n3", "blank")
		_, missing := client.CoreV1().Nodes().Get(t.Context(), "n3", metav1.GetOptions{})
		if err != nil || free != row.free || apierrors.IsNotFound(missing) != row.free {
			t.Errorf("%s: free is %t, %v; the Node: %v", name, free, err, missing)
		}
	}
}
