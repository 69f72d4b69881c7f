package fleet_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"
)

// Steps of TestReach, whose sites are store-1 in the south and store-2 in the north.

// contextsOf names the contexts of a kubeconfig.
func contextsOf(t *testing.T, kubeconfig string) string {
	t.Helper()
	config, err := clientcmd.Load([]byte(kubeconfig))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(slices.Sorted(maps.Keys(config.Contexts)), " ")
}

// manyContexts writes kubeconfigs for the sites that somebody chooses and may see. The administrator has a certificate and no token: kubectl gets
// that by running atoll.
func manyContexts(t *testing.T, h *hubProcess, south *person) {
	for want, kubeconfig := range map[string]string{
		"store-1 store-2": h.atoll("fleet", "kubeconfig", "--all"),
		"store-2":         h.atoll("fleet", "kubeconfig", "--selector", "region!=south"),
		"store-1":         south.atoll("fleet", "kubeconfig", "--all"),
	} {
		if got := contextsOf(t, kubeconfig); got != want {
			t.Errorf("contexts %s, want %s", got, want)
		}
		if strings.Contains(kubeconfig, "client-key") || strings.Contains(kubeconfig, "atollu_") {
			t.Errorf("the kubeconfig for %s holds a secret", want)
		}
	}
	file := filepath.Join(t.TempDir(), "fleet.yaml")
	h.atoll("fleet", "kubeconfig", "--all", "--to", file)
	if out := h.kubectl("--kubeconfig", file, "--context", "store-1", "get", "nodes", "-o", "name"); out != "node/n1" {
		t.Errorf("boxes of store-1: %s", out)
	}
	if out, errs, err := h.try("kubectl", "--kubeconfig", file, "--context", "store-2", "get", "nodes"); err == nil {
		t.Errorf("a site that was never there answers: %s%s", out, errs)
	}
}

// grantAnew moves a viewer of the south to the north, and then gives her another role in the south.
func grantAnew(t *testing.T, h *hubProcess, p *person) {
	for _, step := range []struct{ role, sites, sees string }{{"viewer", "region!=south", "store-2"}, {"operator", "region in (south,east)", "store-1 store-2"}} {
		h.atoll("fleet", "user", "grant", p.name, "--role", step.role, "--sites", step.sites)
		eventually(t, 10*time.Second, p.name+" sees "+step.sees, func() error {
			if got := contextsOf(t, p.atoll("fleet", "kubeconfig", "--all")); got != step.sees {
				return fmt.Errorf("she sees %s", got)
			}
			return nil
		})
	}
	h.atoll("fleet", "user", "grant", "--of-group", "support", "--role", "viewer")
	eventually(t, 10*time.Second, "the grant of a group", func() error {
		_, err := h.ask("kubectl", "--as", "sam", "--as-group", "support", "get", "site", "store-2")
		return err
	})
	if _, errs, err := h.try("fleet", "user", "grant", p.name, "--role", "admin", "--sites", ""); err == nil || !strings.Contains(errs, "--sites is empty") {
		t.Errorf("no labels are taken for all sites: %v %s", err, errs)
	}
}
