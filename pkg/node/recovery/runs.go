package recovery

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
)

const (
	podsPrefix = "/registry/pods/"
	// dropRunsWithin keeps a datastore without quorum from holding up the API.
	dropRunsWithin = 30 * time.Second
)

// DropRuns returns the component that deletes the unfinished pods of runs from a restored datastore. They may have
// finished after the snapshot, and a run starts at most once. The API server has to wait for the component, because a
// kubelet starts such a pod as soon as it sees it. marker is the file that Restore left.
func DropRuns(marker string, kv clientv3.KV, log *slog.Logger) run.Component {
	return run.Func("restored-runs", func(ctx context.Context, ready func()) error {
		limited, cancel := context.WithTimeout(ctx, dropRunsWithin)
		defer cancel()
		for exists(marker) {
			err := dropRuns(limited, kv, log)
			if err == nil {
				break
			}
			if !retry.Sleep(limited, time.Second) {
				log.Warn("the snapshot's unfinished runs may start again", "err", err)
				break
			}
		}
		ready()
		<-ctx.Done()
		return nil
	})
}

func dropRuns(ctx context.Context, kv clientv3.KV, log *slog.Logger) error {
	pods, err := kv.Get(ctx, podsPrefix, clientv3.WithPrefix())
	if err != nil {
		return fmt.Errorf("list the pods: %w", err)
	}
	for _, stored := range pods.Kvs {
		var pod corev1.Pod
		if _, _, err := scheme.Codecs.UniversalDeserializer().Decode(stored.Value, nil, &pod); err != nil {
			log.Warn("a restored pod cannot be read", "key", string(stored.Key), "err", err)
			continue
		}
		name := pod.Labels[operation.RunLabel]
		if name == "" || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
			continue
		}
		if _, err := kv.Delete(ctx, string(stored.Key)); err != nil {
			return fmt.Errorf("delete the pod of run %s: %w", name, err)
		}
		log.Info("an unfinished run is not restored", "run", name, "namespace", pod.Namespace, "pod", pod.Name)
	}
	return nil
}
