// Command atoll-agent is the fleet agent alone, for the pod that `atoll fleet adopt` installs. It takes no arguments.
package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/go-logr/logr"
	_ "golang.org/x/crypto/x509roots/fallback" // the image has no CA certificates
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/atollhq/atoll/fleet/agent/incluster"
	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/internal/lean"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/version"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	err := run(ctx)
	stop()
	if err != nil {
		remedy.Fprint(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	lean.Start(0)
	_ = lean.Give() // package initialisation has read much of the binary once; a failure only costs memory
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	klog.SetSlogLogger(log)
	ctrllog.SetLogger(logr.FromSlogHandler(log.Handler()))
	log.Info("fleet agent", "version", version.Version)
	kube, err := rest.InClusterConfig()
	if err != nil {
		return remedy.Wrap(fmt.Errorf("this binary runs only as a pod: %w", err), "install it with `atoll fleet adopt`")
	}
	kube.BearerToken = "" // the token rotates, and is read from BearerTokenFile
	data, err := os.ReadFile(agentpod.SettingsFile)
	if err != nil {
		return err
	}
	settings, err := agentpod.ParseSettings(data)
	if err != nil {
		return err
	}
	pod, err := os.Hostname()
	if err != nil {
		return err
	}
	return incluster.Run(ctx, incluster.Config{
		Settings: settings, Kube: kube, Pod: pod, Node: os.Getenv(agentpod.EnvNodeName), Dir: agentpod.CacheDir, Log: log,
	})
}
