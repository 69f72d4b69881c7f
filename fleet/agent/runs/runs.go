// Package runs connects package runsite to a real site: to its API server, and to the stager of its images.
package runs

import (
	"context"
	"io"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/link/reach"
)

// Pods implements runsite.Pods. It makes a client for each call, so that a site without runs holds none; client-go
// shares their connections.
type Pods struct{ Kube *rest.Config }

// Create implements runsite.Pods. The site's RBAC, Pod Security and quotas decide, and its audit log names the user.
func (p Pods) Create(ctx context.Context, order *runapi.Order, role access.Role, pod *corev1.Pod, dryRun bool) error {
	config := rest.CopyConfig(p.Kube)
	config.Impersonate, config.WarningHandler = reach.Impersonation(order.User, role, "run-"+order.ID), rest.NoWarnings{}
	client, err := typedcore.NewForConfig(config)
	if err != nil {
		return err
	}
	options := metav1.CreateOptions{FieldManager: "atoll-run"}
	if dryRun {
		options.DryRun = []string{metav1.DryRunAll}
	}
	_, err = client.Pods(pod.Namespace).Create(ctx, pod, options)
	return err
}

// Get implements runsite.Pods.
func (p Pods) Get(ctx context.Context, namespace, name string) (*corev1.Pod, error) {
	client, err := typedcore.NewForConfig(p.Kube)
	if err != nil {
		return nil, err
	}
	return client.Pods(namespace).Get(ctx, name, metav1.GetOptions{})
}

// Delete implements runsite.Pods.
func (p Pods) Delete(ctx context.Context, namespace, name string) error {
	client, err := typedcore.NewForConfig(p.Kube)
	if err != nil {
		return err
	}
	return client.Pods(namespace).Delete(ctx, name, metav1.DeleteOptions{})
}

// Logs implements runsite.Pods.
func (p Pods) Logs(ctx context.Context, pod *corev1.Pod, container string, lastLines int) (io.ReadCloser, error) {
	client, err := typedcore.NewForConfig(p.Kube)
	if err != nil {
		return nil, err
	}
	options := &corev1.PodLogOptions{Container: container, TailLines: new(int64(lastLines))}
	return client.Pods(pod.Namespace).GetLogs(pod.Name, options).Stream(ctx)
}

// Events implements runsite.Pods.
func (p Pods) Events(ctx context.Context, pod *corev1.Pod) ([]corev1.Event, error) {
	client, err := typedcore.NewForConfig(p.Kube)
	if err != nil {
		return nil, err
	}
	list, err := client.Events(pod.Namespace).List(ctx, metav1.ListOptions{FieldSelector: "involvedObject.uid=" + string(pod.UID)})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}
