package controllers

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/kube/process"
)

// TestSettingsThatCannotBeUsed: a file that is not there is found out only when the scheduler is made.
func TestSettingsThatCannotBeUsed(t *testing.T) {
	args := []string{"config=/none/scheduler.yaml"}
	if err := CheckScheduler(args); err != nil {
		t.Fatal(err)
	}
	err := Scheduler(process.Args{}, args)(context.Background())
	if err == nil || !strings.Contains(err.Error(), "/none/scheduler.yaml") || !strings.Contains(remedy.Of(err), "kube-scheduler-arg") {
		t.Errorf("%v, remedy %q", err, remedy.Of(err))
	}
}

func TestStuck(t *testing.T) {
	for text, want := range map[string]bool{
		"controller shutdown timeout reached":                                             true,
		"failed to list all nodes in 10m0s, cannot proceed without updating CIDR map":     false,
		"failed to wait for apiserver being healthy: timed out waiting for the condition": false,
	} {
		if got := Stuck(stuck(errors.New(text))); got != want {
			t.Errorf("%q: %t, want %t", text, got, want)
		}
	}
	if stuck(nil) != nil {
		t.Error("no error became one")
	}
}
