package kubeminor_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
)

var errRestart = errors.New("restart")

// oldDisk is that of a release which recorded no minor.
func oldDisk(t *testing.T) kubeminor.Disk {
	dir := t.TempDir()
	return kubeminor.Disk{File: filepath.Join(dir, "kubernetes.json"), HasRun: dir, Datastore: dir}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("got %v, want %q", err, text)
	}
}

func TestDataRefusesBinaries(t *testing.T) {
	disk := oldDisk(t)
	wantError(t, disk.Check(37), "")
	wantError(t, disk.Check(38), "the site has 1.36: a minor version cannot be skipped")
	blank := disk
	blank.HasRun += "/missing"
	wantError(t, blank.Check(40), "")

	checktest.NoError(t, disk.Save(t.Context(), 37))
	wantError(t, disk.Check(38), "")
	wantError(t, disk.Check(36), "has confirmed 1.37")
	agent, restoring := disk, disk
	agent.Agent, restoring.Datastore = true, blank.HasRun
	wantError(t, agent.Check(36), "")
	wantError(t, restoring.Check(36), "")

	checktest.NoError(t, os.WriteFile(disk.File, []byte("{"), 0o600))
	wantError(t, disk.Check(37), "")
}

// server has Kubernetes 1.37, a trial period of a day, and a peer with the given kubelet.
func server(disk kubeminor.Disk, peer string) *kubeminor.Server {
	open := func(context.Context) string { return "" }
	return &kubeminor.Server{
		Node: &kubeminor.Node{
			Binary: 37, Disk: disk, Restart: errRestart, Log: slog.New(slog.DiscardHandler), Emulate: func(uint) error { return nil },
		},
		Store: disk, ConfirmGate: open, RestartGate: open,
		Servers: func(context.Context) ([]corev1.Node, error) {
			return []corev1.Node{{Status: corev1.NodeStatus{NodeInfo: corev1.NodeSystemInfo{KubeletVersion: peer}}}}, nil
		},
		Period:         func(ctx context.Context) (time.Duration, error) { return kubeminor.Period(ctx, nil) },
		Exclusive:      func(ctx context.Context, do func(context.Context) error) error { return do(ctx) },
		ReserveRestart: func(context.Context) error { return nil },
	}
}

// runFor returns the error of the server, or else its notes.
func runFor(t *testing.T, s *kubeminor.Server, d time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	if err := s.Run(ctx, func() {}); err != nil {
		return err
	}
	return errors.Join(s.Notes()...)
}

func TestConfirmationAfterADayOfRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const upgraded = "v1.37.3+atoll1"
		disk := oldDisk(t)
		wantError(t, runFor(t, server(disk, upgraded), 14*time.Hour), "1.37 emulates 1.36")
		wantError(t, runFor(t, server(disk, "v1.36.3"), time.Minute), "runs an older Kubernetes") // the day begins anew
		wantError(t, runFor(t, server(disk, upgraded), 14*time.Hour), "can go back")
		time.Sleep(1000 * time.Hour) // switched off
		wantError(t, runFor(t, server(disk, upgraded), time.Hour), "can go back")

		s := server(disk, upgraded)
		s.ConfirmGate = func(context.Context) string { return "the window is closed" }
		wantError(t, runFor(t, s, 12*time.Hour), "not confirmed: the window is closed")
		wantError(t, s.Refuses(t.Context(), 36), "")

		s = server(disk, upgraded)
		wantError(t, runFor(t, s, time.Minute), "restart: the site has confirmed Kubernetes 1.37")
		wantError(t, s.Refuses(t.Context(), 36), "cannot go back")
		wantError(t, s.Prepare(t.Context(), 36), "cannot go back")
		wantError(t, runFor(t, server(disk, upgraded), time.Hour), "")
	})
}

func TestRestartWaitsForOtherServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := server(oldDisk(t), "v1.37.3")
		s.ReserveRestart = func(context.Context) error { return errors.New("n2 does not answer") }
		wantError(t, runFor(t, s, 25*time.Hour), "is confirmed, and atoll waits to restart: n2 does not answer")
	})
}

func TestNextMinorConfirmsThisOne(t *testing.T) {
	disk := oldDisk(t)
	wantError(t, server(disk, "v1.36.3").Prepare(t.Context(), 38), "runs an older Kubernetes")
	s := server(disk, "v1.37.3")
	wantError(t, s.Refuses(t.Context(), 39), "cannot be skipped")
	wantError(t, s.Refuses(t.Context(), 38), "")
	wantError(t, disk.Check(38), "cannot be skipped") // staging confirms nothing
	wantError(t, s.Prepare(t.Context(), 38), "")
	wantError(t, disk.Check(38), "")
}
