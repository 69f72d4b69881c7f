package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
)

const (
	fluxDir  = "/var/lib/peer/" // on the box, where gauge.CopyPrograms puts it
	fluxPoll = time.Minute
)

// fluxObjects have the intervals that "flux bootstrap" writes.
const fluxObjects = `apiVersion: v1
kind: Secret
metadata: {name: git}
stringData: {username: %q, password: %q, ca.crt: %q}
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata: {name: apps}
spec: {url: %q, ref: {branch: %q}, interval: %q, secretRef: {name: git}}
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: apps}
spec: {sourceRef: {kind: GitRepository, name: apps}, path: ./apps, targetNamespace: default, prune: true, interval: 10m}
`

// installFlux gives a site Flux's programs, its definitions, and the objects that point it to the hub's Git.
func installFlux(ctx context.Context, s *site, h *hub, folder string) error {
	ca, err := os.ReadFile(h.CAFile())
	if err != nil {
		return err
	}
	if err := gauge.CopyPrograms(s.node, folder); err != nil {
		return err
	}
	if err := s.kubectl(ctx, "", "create", "-f", fluxDir+"definitions.yaml"); err != nil {
		return err
	}
	if err := s.kubectl(ctx, "", "wait", "--for=condition=Established", "-f", fluxDir+"definitions.yaml"); err != nil {
		return err
	}
	return s.kubectl(ctx, fmt.Sprintf(fluxObjects, user, h.password, ca, h.gitURL(), fluxBranch, fluxPoll), "create", "-f", "-")
}

// controllers are their command lines: Flux's defaults, but for ports and paths.
func controllers() [][]string {
	return [][]string{
		{fluxDir + "source-controller", "--metrics-addr=:18080", "--health-addr=:19440",
			"--storage-path=" + fluxDir, "--storage-addr=:19090", "--storage-adv-addr=127.0.0.1:19090"},
		{fluxDir + "kustomize-controller", "--metrics-addr=:18081", "--health-addr=:19441"},
	}
}

// runController runs one on a box until ctx ends. It writes into the box's log.
func runController(ctx context.Context, n *lab.Node, argv []string) error {
	log, err := os.OpenFile(n.LogFile(), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer log.Close()
	code, err := n.Attach(ctx, argv, []string{"KUBECONFIG=/etc/atoll/kubeconfig.yaml", "RUNTIME_NAMESPACE=default"}, os.Stdin, log, log)
	if ctx.Err() != nil {
		return nil
	}
	return errors.Join(fmt.Errorf("%s has ended with code %d", argv[0], code), err)
}

// requestReconcile does what Flux's receiver of webhooks does when it is called.
func requestReconcile(ctx context.Context, s *site) error {
	patch := fmt.Sprintf(`{"metadata": {"annotations": {"reconcile.fluxcd.io/requestedAt": %q}}}`, time.Now().Format(time.RFC3339Nano))
	answer, err := s.request(ctx, http.MethodPatch, "/apis/source.toolkit.fluxcd.io/v1/namespaces/default/gitrepositories/apps", patch)
	if err != nil {
		return err
	}
	return answer.Close()
}
