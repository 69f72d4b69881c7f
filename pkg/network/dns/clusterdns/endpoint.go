package clusterdns

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	discoveryapply "k8s.io/client-go/applyconfigurations/discovery/v1"
	metaapply "k8s.io/client-go/applyconfigurations/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/node/registration"
)

// Publish adds a node to the Service kube-dns. The Node object owns the EndpointSlice, so both are deleted together.
func Publish(ctx context.Context, client kubernetes.Interface, nodeName string, addr netip.Addr) error {
	node, err := client.CoreV1().Nodes().Get(ctx, nodeName, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read the node object: %w", err)
	}
	port := func(name string, protocol corev1.Protocol) *discoveryapply.EndpointPortApplyConfiguration {
		return discoveryapply.EndpointPort().WithName(name).WithPort(53).WithProtocol(protocol)
	}
	slice := discoveryapply.EndpointSlice("kube-dns-"+nodeName, metav1.NamespaceSystem).
		WithLabels(map[string]string{discoveryv1.LabelServiceName: "kube-dns", discoveryv1.LabelManagedBy: "atoll"}).
		WithOwnerReferences(metaapply.OwnerReference().WithAPIVersion("v1").WithKind("Node").WithName(nodeName).WithUID(node.UID)).
		WithAddressType(discoveryv1.AddressTypeIPv4).
		WithEndpoints(discoveryapply.Endpoint().WithAddresses(addr.String()).WithNodeName(nodeName).
			WithConditions(discoveryapply.EndpointConditions().WithReady(true))).
		WithPorts(port("dns", corev1.ProtocolUDP), port("dns-tcp", corev1.ProtocolTCP))
	_, err = client.DiscoveryV1().EndpointSlices(metav1.NamespaceSystem).Apply(ctx, slice,
		metav1.ApplyOptions{FieldManager: registration.FieldManager, Force: true})
	return err
}

// Disabled returns the component that removes the endpoint of an earlier run, because the operator's own DNS server may
// also use the Service kube-dns.
func Disabled(client kubernetes.Interface, nodeName string, log *slog.Logger) run.Component {
	return run.Func("no-dns", func(ctx context.Context, ready func()) error {
		ready()
		for ctx.Err() == nil {
			err := withdraw(ctx, client, nodeName)
			if err == nil {
				break
			}
			log.Debug("cannot withdraw the DNS endpoint yet", "err", err)
			retry.Sleep(ctx, time.Second)
		}
		<-ctx.Done()
		return nil
	})
}

// withdraw empties the node's EndpointSlice, which nodes have no permission to delete.
func withdraw(ctx context.Context, client kubernetes.Interface, nodeName string) error {
	_, err := client.DiscoveryV1().EndpointSlices(metav1.NamespaceSystem).Patch(ctx, "kube-dns-"+nodeName, types.MergePatchType,
		[]byte(`{"endpoints":[]}`), metav1.PatchOptions{FieldManager: registration.FieldManager})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
