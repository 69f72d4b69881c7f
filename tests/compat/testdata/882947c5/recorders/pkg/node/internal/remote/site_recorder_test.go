// Only: admit.go spare.go

package remote

import (
	"context"
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"

	"github.com/atollhq/atoll/internal/session"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

// leases is an API server without a Lease.
type leases struct {
	kubernetes.Interface
	coordinationclient.CoordinationV1Interface
	coordinationclient.LeaseInterface
	created *coordinationv1.Lease
}

func (l *leases) CoordinationV1() coordinationclient.CoordinationV1Interface { return l }
func (l *leases) Leases(string) coordinationclient.LeaseInterface            { return l }

func (l *leases) Get(_ context.Context, name string, _ metav1.GetOptions) (*coordinationv1.Lease, error) {
	return nil, apierrors.NewNotFound(coordinationv1.Resource("leases"), name)
}

func (l *leases) Create(_ context.Context, lease *coordinationv1.Lease, _ metav1.CreateOptions) (*coordinationv1.Lease, error) {
	l.created = lease
	return lease, nil
}

func TestRecorder(t *testing.T) {
	api := &leases{}
	recorder.Value(takeTurn(t.Context(), api, session.Request{Node: "n2"}, recorder.Time))(t)
	recorder.SaveJSON(t, "site/turn.json", api.created)
}
