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
	"k8s.io/client-go/util/workqueue"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/formation"
)

// RevokeDeleted returns the component that revokes an agent when its Node object is deleted. Otherwise a stolen agent
// could renew its certificates forever and receive pods with their Secrets. Every server runs the component, and one
// success is enough. Servers are removed from the datastore instead: see members.KubeNodes.
func RevokeDeleted(factory informers.SharedInformerFactory, client kubernetes.Interface, log *slog.Logger) run.Component {
	informer := factory.Core().V1().Nodes().Informer() // must be requested before the factory starts
	return run.Func("put-out", func(ctx context.Context, ready func()) error {
		secrets := formation.NewSecrets(client.CoreV1())
		type deletion struct{ node, revision string }
		queue := workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[deletion](time.Second, time.Minute))
		defer queue.ShutDown()
		defer context.AfterFunc(ctx, queue.ShutDown)()
		watch, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{DeleteFunc: func(o any) {
			gone, ok := o.(*corev1.Node) // otherwise a tombstone, which lacks the revision of the deletion
			if ok && gone.Labels[ServerLabel] == "" {
				queue.Add(deletion{gone.Name, gone.ResourceVersion})
			}
		}})
		if err != nil {
			return err
		}
		ready()
		for gone, stop := queue.Get(); !stop; gone, stop = queue.Get() {
			if err := secrets.PutOut(ctx, gone.node, gone.revision); err != nil && ctx.Err() == nil {
				log.Warn("an agent that was deleted may still renew its certificates", "node", gone.node, "err", err)
				queue.AddRateLimited(gone)
			} else {
				queue.Forget(gone)
			}
			queue.Done(gone)
		}
		return informer.RemoveEventHandler(watch)
	})
}

// IsRevoked reports whether a node was revoked. The API server asks when a kubelet registers.
func IsRevoked(ctx context.Context, secrets corev1client.SecretsGetter, node string) (bool, error) {
	return formation.NewSecrets(secrets).IsOut(ctx, node)
}
