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

func TestACaughtFatalIsAnErrorAndItsCauseIsLogged(t *testing.T) {
	var log strings.Builder
	if _, err := process.Init(process.Config{}, slog.New(slog.NewTextHandler(&log, nil))); err != nil {
		t.Fatal(err)
	}
	for range 2 { // klog must not stay locked
		if err := process.CatchFatal(func() error { klog.Fatal("connection reset"); return nil }); err == nil {
			t.Error("no error")
		}
	}
	if text := log.String(); strings.Count(text, `level=ERROR msg="connection reset"`) != 2 {
		t.Errorf("the log:\n%s", text)
	}
}
