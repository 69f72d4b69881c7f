package recovery

import (
	"context"
	"log/slog"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/atollhq/atoll/internal/contract/operation"
)

type storedPods struct {
	clientv3.KV
	pods    []*mvccpb.KeyValue
	deleted []string
}

func (s *storedPods) Get(context.Context, string, ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return &clientv3.GetResponse{Kvs: s.pods}, nil
}

func (s *storedPods) Delete(_ context.Context, key string, _ ...clientv3.OpOption) (*clientv3.DeleteResponse, error) {
	s.deleted = append(s.deleted, key)
	return &clientv3.DeleteResponse{}, nil
}

func TestARestoreDropsUnfinishedRuns(t *testing.T) {
	kv := &storedPods{pods: []*mvccpb.KeyValue{{Key: []byte("unreadable"), Value: []byte("k8s:enc:")}}}
	encoder := scheme.Codecs.EncoderForVersion(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), corev1.SchemeGroupVersion)
	for _, row := range []struct {
		key, run string
		phase    corev1.PodPhase
	}{{"till", "", corev1.PodRunning}, {"pending", "a", corev1.PodPending}, {"running", "b", corev1.PodRunning}, {"ended", "c", corev1.PodSucceeded}} {
		pod := &corev1.Pod{Status: corev1.PodStatus{Phase: row.phase}}
		pod.Labels = map[string]string{operation.RunLabel: row.run}
		data, err := runtime.Encode(encoder, pod)
		must(t, err)
		kv.pods = append(kv.pods, &mvccpb.KeyValue{Key: []byte(row.key), Value: data})
	}
	must(t, dropRuns(t.Context(), kv, slog.New(slog.DiscardHandler)))
	if !slices.Equal(kv.deleted, []string{"pending", "running"}) {
		t.Errorf("deleted %q", kv.deleted)
	}
}
