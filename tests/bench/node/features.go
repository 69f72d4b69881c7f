package main

import (
	"context"
	_ "embed"
	"fmt"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

//go:embed features.yaml
var features []byte

// useFeatures turns on what costs memory only once a site uses it: Ingress, Gateway API and site settings.
func useFeatures(ctx context.Context, n *lab.Node) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	if err := n.WriteFile("/etc/features.yaml", features, 0o600); err != nil {
		return err
	}
	for _, argv := range [][]string{
		{"atoll", "gateway-api", "install"},
		{"atoll", "kubectl", "apply", "-f", "/etc/features.yaml"},
		{"atoll", "kubectl", "wait", "--for=condition=Programmed", "gateway/shop", "--timeout=2m"},
		{"atoll", "kubectl", "wait", "--for=jsonpath={.status.loadBalancer.ingress}", "ingress/web", "--timeout=2m"},
	} {
		if _, err := n.Exec(ctx, argv...); err != nil {
			return fmt.Errorf("turn the features on: %w", err)
		}
	}
	return nil
}
