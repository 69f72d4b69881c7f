package apply

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
)

func servicePorts(service *unstructured.Unstructured) (ports []map[string]any) {
	field, _, _ := unstructured.NestedFieldNoCopy(service.Object, "spec", "ports")
	list, _ := field.([]any)
	for _, item := range list {
		if port, ok := item.(map[string]any); ok {
			ports = append(ports, port)
		}
	}
	return ports
}

// statedNodePorts returns nothing for other kinds than Service.
func statedNodePorts(service *unstructured.Unstructured) (all []int32) {
	if cluster.RefOf(service).GroupKind() != "/Service" {
		return nil
	}
	add := func(n int64) {
		if n != 0 {
			all = append(all, int32(n))
		}
	}
	for _, port := range servicePorts(service) {
		n, _ := port["nodePort"].(int64)
		add(n)
	}
	n, _, _ := unstructured.NestedInt64(service.Object, "spec", "healthCheckNodePort")
	add(n)
	return all
}

// allocations lists what the API server gives to only one Service at a time: node ports and the cluster IP.
func allocations(service *unstructured.Unstructured) (all []string) {
	for _, port := range statedNodePorts(service) {
		all = append(all, fmt.Sprint("port ", port))
	}
	if ip, _, _ := unstructured.NestedString(service.Object, "spec", "clusterIP"); ip != "" && ip != "None" {
		all = append(all, ip)
	}
	return all
}

// movePorts finds Services that take over a node port or a cluster IP from another Service of their app. Such a Service
// is applied last: by then the other one has been changed, or deleted if the release prunes it anyway.
func movePorts(ctx context.Context, c *cluster.Cluster, changes []change, p Policy) error {
	var services []cluster.Ref
	var takers []*change
	for i := range changes {
		if r := cluster.RefOf(changes[i].object); r.GroupKind() == "/Service" {
			services = append(services, r)
			if changes[i].stage == inPlace && len(allocations(changes[i].object)) > 0 {
				takers = append(takers, &changes[i])
			}
		}
	}
	if len(takers) == 0 {
		return nil
	}
	pruned, err := p.prunes()
	if err != nil {
		return err
	}
	for _, r := range slices.Concat(services, pruned) {
		if r.GroupKind() != "/Service" {
			continue
		}
		holder, err := c.Get(ctx, r.GVK(), r.Namespace, r.Name)
		if err != nil {
			return fmt.Errorf("%s: %w", r, err)
		}
		if holder == nil {
			continue
		}
		held := allocations(holder)
		for _, taker := range takers {
			if r.Is(cluster.RefOf(taker.object)) || !slices.ContainsFunc(allocations(taker.object), func(a string) bool { return slices.Contains(held, a) }) {
				continue
			}
			if err := validateNew(ctx, c, taker.object); err != nil {
				return fmt.Errorf("%s: %w", cluster.RefOf(taker.object), err)
			}
			taker.stage = appliedLast
			if slices.Contains(pruned, r) {
				taker.displaces = append(taker.displaces, holder)
			}
		}
	}
	return nil
}
