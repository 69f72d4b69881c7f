package membership

import (
	"context"
	"errors"
	"log/slog"

	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/pkg/formation/members"
)

// Nodes implements members.Nodes for a server whose API starts after its datastore.
type Nodes struct {
	Client func() kubernetes.Interface // returns nil until the server has a client
	Log    *slog.Logger
}

func (n Nodes) kube() (members.KubeNodes, error) {
	client := n.Client()
	if client == nil {
		return members.KubeNodes{}, errors.New("the API of this server has not started")
	}
	return members.KubeNodes{Client: client, Log: n.Log}, nil
}

// Forget implements members.Nodes.
func (n Nodes) Forget(ctx context.Context, name, fingerprint string) error {
	kube, err := n.kube()
	if err != nil {
		return err
	}
	return kube.Forget(ctx, name, fingerprint)
}

// Orphans implements members.Nodes.
func (n Nodes) Orphans(ctx context.Context, fingerprints map[string]bool) error {
	kube, err := n.kube()
	if err != nil {
		return err
	}
	return kube.Orphans(ctx, fingerprints)
}
