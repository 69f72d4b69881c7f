package support

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/status/diagnose/collect"
	"github.com/atollhq/atoll/pkg/status/statuspage"
)

// readAPI connects with the identity of a kubeconfig, to its server or else to one of the others.
func readAPI(ctx context.Context, kubeconfig string, others ...string) (*collect.API, error) {
	cfg, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("read the node's kubeconfig: %w", err)
	}
	identity, err := rest.TLSConfigFor(cfg)
	if err != nil {
		return nil, fmt.Errorf("read the node's kubeconfig: %w", err)
	}
	return collect.Connect(ctx, identity, append([]string{cfg.Host}, others...)...), nil
}

// diagnosisAPI reads as the administrator on a server. An agent has one identity for lists and another for Secrets.
func (s *Service) diagnosisAPI(ctx context.Context) (get func(ctx context.Context, path, accept string) ([]byte, error), done func()) {
	var others []string
	for _, addr := range s.cfg.Settings().Nodes {
		others = append(others, "https://"+netip.AddrPortFrom(addr, uint16(s.cfg.Node().HTTPSPort)).String()) //nolint:gosec // checked by config
	}
	forLists, forSecrets := s.cfg.Paths.AdminKubeconfig, s.cfg.Paths.AdminKubeconfig
	if s.cfg.Node().Role == config.Agent {
		forLists, forSecrets = s.cfg.Paths.AgentKubeconfig, s.cfg.Paths.KubeletKubeconfig
	}
	lists, err := readAPI(ctx, forLists, others...)
	secrets := lists
	if err == nil && forSecrets != forLists {
		secrets, err = readAPI(ctx, forSecrets, others...)
	}
	if err != nil {
		return func(context.Context, string, string) ([]byte, error) { return nil, err }, func() {}
	}
	return func(ctx context.Context, path, accept string) ([]byte, error) {
		if strings.Contains(path, "/secrets") {
			return secrets.Get(ctx, path, accept)
		}
		return lists.Get(ctx, path, accept)
	}, func() { lists.Close(); secrets.Close() }
}

func (s *Service) listNodes(ctx context.Context) ([]corev1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	api, err := readAPI(ctx, s.cfg.Paths.AdminKubeconfig)
	if err != nil {
		return nil, err
	}
	defer api.Close()
	return statuspage.List[corev1.Node](ctx, api.Get, "/api/v1/nodes")
}
