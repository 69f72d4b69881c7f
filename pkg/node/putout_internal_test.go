package node

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/node/registration"
)

// deleted shows that whose node object is deleted by a person has no password any more, and that the next machine of its name keeps its own.
func (l *leads) deleted(t *testing.T) {
	n := &Node{log: l.log, asController: l.admin, informers: informers.NewSharedInformerFactory(l.admin, 0)}
	group := &run.Group{Log: l.log}
	group.Add(registration.RevokeDeleted(n.informers, l.admin, l.log))
	group.Add(n.sharedInformers())
	background(t, group)
	passwords := formation.NewSecrets(l.admin.CoreV1())
	known := func(name string) bool {
		yes, err := passwords.Known(t.Context(), name, "")
		must(t, err)
		return yes
	}
	nodes := n.informers.Core().V1().Nodes()
	for name, labels := range map[string]map[string]string{"till-1": nil, "server-1": {registration.ServerLabel: "true"}} {
		must(t, passwords.Claim(t.Context(), name, "of the first"))
		_, err := l.admin.CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}}, metav1.CreateOptions{})
		must(t, err)
		waitFor(t, time.Minute, name+" is seen", func() bool { _, err := nodes.Lister().Get(name); return err == nil })
	}
	for _, name := range []string{"server-1", "till-1"} {
		must(t, l.admin.CoreV1().Nodes().Delete(t.Context(), name, metav1.DeleteOptions{}))
	}
	waitFor(t, time.Minute, "the password of the agent is gone", func() bool { return !known("till-1") })
	if !known("server-1") {
		t.Error("a server has lost its name")
	}
	kubelet := l.kubelet(t, "till-1")
	register := func() (*corev1.Node, error) {
		return kubelet.CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "till-1"}}, metav1.CreateOptions{})
	}
	if _, err := register(); !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "join again") {
		t.Errorf("it comes back by its certificate alone: %v", err)
	}
	must(t, passwords.Claim(t.Context(), "till-1", "of the next"))
	gone, err := register()
	must(t, err)
	must(t, passwords.Claim(t.Context(), "till-2", "younger than that"))
	must(t, passwords.PutOut(t.Context(), "till-2", gone.ResourceVersion)) // by a server that hears late of the end of the first machine
	if yes, err := passwords.Known(t.Context(), "till-2", "younger than that"); err != nil || !yes {
		t.Errorf("the next machine of a name is known: %t, %v", yes, err)
	}
}

// kubelet is a client with the name and group of a node's certificate.
func (l *leads) kubelet(t *testing.T, node string) kubernetes.Interface {
	t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", l.adminFile)
	must(t, err)
	config.Impersonate = rest.ImpersonationConfig{UserName: "system:node:" + node, Groups: []string{"system:nodes"}}
	client, err := kubernetes.NewForConfig(config)
	must(t, err)
	return client
}
