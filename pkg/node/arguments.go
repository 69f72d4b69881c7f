package node

import (
	"errors"
	"net/netip"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// CheckArguments reports every extra flag in the configuration that its upstream component would reject.
func CheckArguments(l *config.Loaded) error { return kubeargs.Check(l) }

// Arguments returns the arguments of upstream's components on a server with these settings, by component. The benchmark runs the
// same components with the same arguments as separate processes.
func Arguments(cfg config.Config, addr netip.Addr, etcd string) map[string]process.Args {
	return kubeargs.All(cfg, addr, etcd)
}

// WriteServerFiles writes the files that the API server of a node with these settings reads, for the benchmark.
func WriteServerFiles(cfg config.Config) error {
	paths := layout.New(cfg.DataDir)
	return errors.Join(kubeargs.WriteServerFiles(cfg, paths), kubeargs.WriteProfileFiles(cfg, paths))
}
