// Package adopt installs the fleet agent into a cluster that atoll does not run, predicts what the agent will do to
// the objects there, and removes it again.
//
// Install and Remove can be interrupted and repeated. Both order their steps so that the Secret with the agent's
// settings exists whenever anything else does.
package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	installManager = "atoll-adopt"
	// reachPrefix starts the names of the roles and bindings that package reach keeps for users of the hub.
	reachPrefix = "atoll:reach"
)

// Cluster is the API of the cluster that is adopted.
type Cluster struct {
	host    string
	typed   kubernetes.Interface
	dynamic dynamic.Interface
	mapper  meta.RESTMapper
}

// Connect makes no request.
func Connect(config *rest.Config) (*Cluster, error) {
	config = rest.CopyConfig(config)
	config.QPS, config.Burst, config.Timeout, config.WarningHandler = 100, 200, 30*time.Second, rest.NoWarnings{}
	typed, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	objects, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	return &Cluster{config.Host, typed, objects, restmapper.NewDeferredDiscoveryRESTMapper(memory.NewMemCacheClient(typed.Discovery()))}, nil
}

// Facts describe a cluster.
type Facts struct {
	Host          string
	Version       string // of Kubernetes
	Nodes         int
	Architectures []string           // of its Linux nodes
	Installed     *agentpod.Settings // nil if the cluster has no agent
	// EnrolledAtoll is set for a site that atoll runs and whose built-in agent already works for a hub.
	EnrolledAtoll bool
	ThroughHub    bool // the connection depends on the agent
}

// Inspect changes nothing.
func (c *Cluster) Inspect(ctx context.Context) (Facts, error) {
	f := Facts{Host: c.host, ThroughHub: strings.Contains(c.host, "/sites/") && strings.HasSuffix(strings.TrimSuffix(c.host, "/"), "/k8s")}
	nodes, err := c.typed.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return f, c.explain(err)
	}
	version, err := c.typed.Discovery().ServerVersion()
	if err != nil {
		return f, c.explain(err)
	}
	f.Version, f.Nodes = version.GitVersion, len(nodes.Items)
	for _, n := range nodes.Items {
		if info := n.Status.NodeInfo; info.OperatingSystem == "linux" && !slices.Contains(f.Architectures, info.Architecture) {
			f.Architectures = append(f.Architectures, info.Architecture)
		}
	}
	if f.Installed, err = c.Installed(ctx); err != nil || f.Installed != nil || !strings.Contains(f.Version, "+atoll") {
		return f, err
	}
	_, err = c.typed.RbacV1().ClusterRoles().Get(ctx, reachPrefix+":look", metav1.GetOptions{})
	f.EnrolledAtoll = err == nil
	return f, ignoreNotFound(err)
}

// Installed returns the settings of the cluster's agent, or nil.
func (c *Cluster) Installed(ctx context.Context) (*agentpod.Settings, error) {
	secret, err := c.typed.CoreV1().Secrets(agentpod.Namespace).Get(ctx, agentpod.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, c.explain(err)
	}
	s, err := agentpod.ParseSettings(secret.Data[agentpod.SettingsKey])
	if err != nil && remedy.Of(err) == "" {
		err = remedy.Wrap(err, "delete that Secret, run `atoll fleet leave`, and adopt the cluster again")
	}
	return &s, err
}

func (c *Cluster) explain(err error) error {
	try := "check the file with `kubectl --kubeconfig FILE get nodes`; K3s writes 127.0.0.1 into it, which works only on its own node"
	if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
		try = "use a kubeconfig with the role cluster-admin"
	}
	return remedy.Wrap(fmt.Errorf("cluster %s: %w", c.host, err), "%s", try)
}

// resource returns the client for an object, and gives the object a namespace exactly if its kind has one.
func (c *Cluster) resource(o *unstructured.Unstructured) (dynamic.ResourceInterface, error) {
	gvk := o.GroupVersionKind()
	mapping, err := c.mapper.RESTMapping(gvk.GroupKind(), gvk.Version)
	if err != nil {
		return nil, err
	}
	namespace := ""
	if mapping.Scope.Name() == meta.RESTScopeNameNamespace {
		namespace = cmp.Or(o.GetNamespace(), metav1.NamespaceDefault)
	}
	o.SetNamespace(namespace)
	return c.dynamic.Resource(mapping.Resource).Namespace(namespace), nil
}

// Install applies agentpod.Manifests. With dryRun it only checks that the cluster would accept them.
func (c *Cluster) Install(ctx context.Context, objects []*unstructured.Unstructured, dryRun bool) error {
	options := metav1.ApplyOptions{FieldManager: installManager, Force: true}
	if dryRun {
		options.DryRun = []string{metav1.DryRunAll}
	}
	for _, o := range objects {
		client, err := c.resource(o)
		if err == nil {
			_, err = client.Apply(ctx, o.GetName(), o, options)
		}
		if err != nil {
			return c.explain(fmt.Errorf("apply %s: %w", nameOf(o), err))
		}
	}
	return nil
}

// ErrImagePull means that a node cannot pull the agent's image.
var ErrImagePull = errors.New("cannot pull the agent's image")

// Progress returns nil when every pod of the agent runs the installed version, and otherwise what they wait for.
func (c *Cluster) Progress(ctx context.Context) error {
	d, err := c.typed.AppsV1().Deployments(agentpod.Namespace).Get(ctx, agentpod.Name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	want, st := *d.Spec.Replicas, d.Status
	if st.ObservedGeneration >= d.Generation && st.Replicas == want && st.UpdatedReplicas == want && st.AvailableReplicas == want {
		return nil
	}
	pods, err := c.pods(ctx)
	if err != nil {
		return err
	}
	for _, p := range pods {
		if p.DeletionTimestamp == nil && p.Spec.Containers[0].Image == d.Spec.Template.Spec.Containers[0].Image {
			if err := podProblem(&p); err != nil {
				return err
			}
		}
	}
	for _, condition := range st.Conditions {
		if condition.Type == "ReplicaFailure" {
			return errors.New(wire.OneLine(condition.Message))
		}
	}
	return errors.New("the agent is starting")
}

func (c *Cluster) pods(ctx context.Context) ([]corev1.Pod, error) {
	list, err := c.typed.CoreV1().Pods(agentpod.Namespace).List(ctx, metav1.ListOptions{LabelSelector: agentpod.LabelName + "=" + agentpod.Name})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

func podProblem(p *corev1.Pod) error {
	for _, condition := range p.Status.Conditions {
		if condition.Type == corev1.PodScheduled && condition.Status == corev1.ConditionFalse {
			return fmt.Errorf("pod %s has no node: %s", p.Name, wire.OneLine(condition.Message))
		}
	}
	for _, c := range p.Status.ContainerStatuses {
		switch waiting, last := c.State.Waiting, c.LastTerminationState.Terminated; {
		case waiting != nil && slices.Contains([]string{"ErrImagePull", "ImagePullBackOff", "InvalidImageName"}, waiting.Reason):
			// The runtime nests its causes, and the last one is what matters.
			text := waiting.Message[max(0, len(waiting.Message)-wire.MaxText):]
			return fmt.Errorf("node %s %w: %s", p.Spec.NodeName, ErrImagePull, wire.OneLine(text))
		case !c.Ready && last != nil:
			return fmt.Errorf("pod %s has exited: %s", p.Name, wire.OneLine(last.Message))
		}
	}
	return nil
}

func nameOf(o *unstructured.Unstructured) string {
	return path.Join(o.GetKind(), o.GetNamespace(), o.GetName())
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
