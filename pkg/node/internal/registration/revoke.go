package registration

import (
	"context"
	"log/slog"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/run"
)

// RevokeDeleted returns the component that revokes an agent when its Node object is deleted. Otherwise a stolen agent
// could renew its certificates forever and receive pods with their Secrets. Every server runs the component, and one
// success is enough. Servers are removed from the datastore instead: see members.KubeNodes.
func RevokeDeleted(factory informers.SharedInformerFactory, client kubernetes.Interface, log *slog.Logger) run.Component {
	informer := factory.Core().V1().Nodes().Informer() // must be requested before the factory starts
	return run.Func("put-out", func(ctx context.Context, ready func()) error {
		secrets := formation.NewSecrets(client.CoreV1())
		watch, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{DeleteFunc: func(o any) {
			gone, ok := o.(*corev1.Node) // otherwise a tombstone, which lacks the revision of the deletion
			if !ok || gone.Labels[ServerLabel] != "" {
				return
			}
			for pause := time.Second; ; pause = min(2*pause, time.Minute) {
				err := secrets.PutOut(ctx, gone.Name, gone.ResourceVersion)
				if err == nil || ctx.Err() != nil {
					return
				}
				log.Warn("an agent that was deleted may still renew its certificates", "node", gone.Name, "err", err)
				select {
				case <-time.After(pause):
				case <-ctx.Done():
				}
			}
		}})
		if err != nil {
			return err
		}
		ready()
		<-ctx.Done()
		return informer.RemoveEventHandler(watch)
	})
}

// IsRevoked reports whether a node was revoked. The API server asks when a kubelet registers.
func IsRevoked(ctx context.Context, secrets corev1client.SecretsGetter, node string) (bool, error) {
	return formation.NewSecrets(secrets).IsOut(ctx, node)
}
