package process_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"k8s.io/klog/v2"

	"github.com/atollhq/atoll/pkg/kube/process"
)

func TestTheKubeletsLastWordsAreLoggedDuringTheStart(t *testing.T) {
	var log strings.Builder
	if _, err := process.Init(process.Config{}, slog.New(slog.NewTextHandler(&log, nil))); err != nil {
		t.Fatal(err)
	}
	logger := klog.FromContext(process.Context(t.Context(), "kubelet"))
	logger.Error(errors.New("not there yet"), "Unable to register node")
	logger.Error(errors.New("no cgroup"), "Failed to start ContainerManager")
	if text := log.String(); strings.Contains(text, "not there yet") || !strings.Contains(text, "level=ERROR") || !strings.Contains(text, "no cgroup") {
		t.Errorf("the log:\n%s", text)
	}
}
