package health

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/pkg/trade/oom"
)

func TestMemoryKillsAreReported(t *testing.T) {
	pods := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	err := pods.Add(&corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "pos", Name: "till", UID: "12"},
		Status:     corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{Name: "app", ContainerID: "containerd://abc"}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "kills")
	synctest.Test(t, func(t *testing.T) {
		m := MemoryKills{Pods: listers.NewPodLister(pods), CountFile: file, Log: slog.New(slog.DiscardHandler)}
		recorder := record.NewFakeRecorder(1)
		for want, kill := range map[string]oom.Kill{
			"container app of pod pos/till, which used 600 MiB": {PodUID: "12", ContainerID: "abc", UsedBytes: 600 << 20, ByKernel: true},
			"a container of pod pos/till":                       {PodUID: "12", ContainerID: "def"},
			"a container of the pod with UID 34":                {PodUID: "34"},
		} {
			if problems := m.Problems(); problems != nil {
				t.Errorf("without a recent kill: %v", problems)
			}
			m.report(recorder, kill)
			event, problems := <-recorder.Events, fmt.Sprint(m.Problems())
			if !strings.Contains(event, want) || !strings.Contains(problems, want) {
				t.Errorf("want %q, got the event %q and the problems %s", want, event, problems)
			}
			time.Sleep(killShownFor + time.Second)
		}
	})
	restarted := MemoryKills{CountFile: file}
	if got := restarted.Uncounted(); got != 2 {
		t.Errorf("%d kills beside the kernel's, want 2", got)
	}
}
