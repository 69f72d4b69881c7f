package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/contract/owner"
)

const (
	lastNodePort = 32767 // of Kubernetes' default range
	// portRounds outlasts the team's drift repair, which may take a stated port back before the platform has it.
	portRounds = 4
)

func applyOverTeams(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, did *Result) error {
	return overTeams(ctx, c, objects, did, func() error { return applyAll(ctx, c, objects, did) })
}

// overTeams repeats an attempt on the platform's objects after it has taken their node ports away from teams. The API
// server gives a node port to the first Service that asks, so no controller can rank the owners afterwards.
func overTeams(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, did *Result, attempt func() error) error {
	for round := 0; ; round++ {
		err := attempt()
		if !portTaken(err) || c.Team != "" || c.Guest != nil || round == portRounds {
			return err
		}
		takers, moveErr := freeNodePorts(ctx, c, objects, did)
		switch {
		case apierrors.IsConflict(moveErr):
			continue
		case moveErr != nil:
			return moveErr
		case len(takers) == 0:
			return err
		}
		// The dry runs of a whole app would give the team time to take the port back.
		err = applyAll(ctx, c, takers, did)
		if err != nil && !portTaken(err) {
			return err
		}
	}
}

func portTaken(err error) bool {
	return err != nil && strings.Contains(err.Error(), "provided port is already allocated")
}

// freeNodePorts moves teams' Services off the node ports that objects state, and returns the objects that state those.
func freeNodePorts(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, did *Result) (takers []*unstructured.Unstructured, err error) {
	teams, err := teamsOf(ctx, c)
	if err != nil {
		return nil, err
	}
	var services corev1.ServiceList
	if err := c.Client.List(ctx, &services); err != nil {
		return nil, fmt.Errorf("find the holder of a node port: %w", err)
	}
	wanted, used := map[int32]*unstructured.Unstructured{}, map[int32]bool{}
	for _, o := range objects {
		for _, port := range statedNodePorts(o) {
			wanted[port], used[port] = o, true
		}
	}
	for _, service := range services.Items {
		used[service.Spec.HealthCheckNodePort] = true
		for _, p := range service.Spec.Ports {
			used[p.NodePort] = true
		}
	}
	for _, holder := range services.Items {
		for i := range len(holder.Spec.Ports) + 1 {
			port := *nodePortAt(&holder, i)
			taker := wanted[port]
			if taker == nil || !teams.Own(&holder) || client.ObjectKeyFromObject(taker) == client.ObjectKeyFromObject(&holder) {
				continue
			}
			if err := validateNew(ctx, c, taker); err != nil { // a typing error must not cost the team its port
				return nil, fmt.Errorf("%s: %w", cluster.RefOf(taker), err)
			}
			what := fmt.Sprintf("node port %d from a team's Service %s/%s", port, holder.Namespace, holder.Name)
			if err := moveNodePort(ctx, c, &holder, i, used); err != nil {
				return nil, fmt.Errorf("take %s: %w", what, err)
			}
			if !slices.Contains(did.Remarks, "took "+what) {
				did.Remarks = append(did.Remarks, "took "+what)
			}
			if !slices.Contains(takers, taker) {
				takers = append(takers, taker)
			}
		}
	}
	return takers, nil
}

// nodePortAt returns the node port of a Service's port, or the health check's for the index after the last port.
func nodePortAt(service *corev1.Service, index int) *int32 {
	if index == len(service.Spec.Ports) {
		return &service.Spec.HealthCheckNodePort
	}
	return &service.Spec.Ports[index].NodePort
}

func teamsOf(ctx context.Context, c *cluster.Cluster) (owner.Teams, error) {
	var namespaces corev1.NamespaceList
	if err := c.Client.List(ctx, &namespaces, client.HasLabels{owner.TeamLabel}); err != nil {
		return nil, fmt.Errorf("list the teams' namespaces: %w", err)
	}
	teams := map[string]string{}
	for _, namespace := range namespaces.Items {
		teams[namespace.Name] = namespace.Labels[owner.TeamLabel]
	}
	return func(namespace string) string { return teams[namespace] }, nil
}

// moveNodePort gives one port of a Service another node port. Deleting the Service would also end its cluster IP and
// its other ports, and an update without a number keeps the old one. The API server does not publish its range, so the
// search starts at the end of the default range, where nobody states ports, and then on both sides of the old port.
func moveNodePort(ctx context.Context, c *cluster.Cluster, service *corev1.Service, index int, used map[int32]bool) (err error) {
	old, fieldOwner := *nodePortAt(service, index), client.FieldOwner(takeover.FieldManager+"/node-ports")
	if index == len(service.Spec.Ports) { // the health check's port is immutable while the traffic policy is Local
		service.Spec.ExternalTrafficPolicy, service.Spec.HealthCheckNodePort = corev1.ServiceExternalTrafficPolicyCluster, 0
		if err := c.Client.Update(ctx, service, fieldOwner); err != nil {
			return err
		}
		service.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
	}
	for _, next := range []struct{ port, step int32 }{{lastNodePort, -1}, {old, 1}, {old, -1}} {
		for used[next.port] {
			next.port += next.step
		}
		*nodePortAt(service, index), used[next.port] = next.port, true
		err = c.Client.Update(ctx, service, fieldOwner)
		if !apierrors.IsInvalid(err) {
			break
		}
	}
	return err
}
