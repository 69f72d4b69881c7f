// Package controller validates a site's SiteSettings and publishes the last good ones to its nodes.
//
// The published Secret always exists, empty when nothing is set, so a node can tell "no settings" from "not published
// yet". It is also the only record of the last good settings: a blank node gets those while newer ones are refused.
package controller

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

var resource = schema.GroupVersionResource{Group: settings.Group, Version: settings.Version, Resource: settings.Resource}

const (
	reconcileTimeout = 30 * time.Second
	firstRetry       = 500 * time.Millisecond
	maxRetry         = 30 * time.Second
)

// Controller runs on one server at a time. Several at once are safe, because each write is conditional on a read that
// came before the reads of the input.
type Controller struct {
	Client  kubernetes.Interface
	Dynamic dynamic.Interface
	// Nodes is the node's shared informer of Node objects, which its owner runs.
	Nodes   cache.SharedIndexInformer
	Cluster settings.Cluster
	// VirtualIP is nil at a site that cannot have one.
	VirtualIP VirtualIP
	Log       *slog.Logger

	mu       sync.Mutex
	unusable error
	trigger  func() // of the Run in progress
}

// SetUnusable reports that the accepted settings do not work, or with nil that they do. They stay published, but the
// object is not Ready, so that a rollout does not carry them on to other sites.
func (c *Controller) SetUnusable(problem error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unusable = problem; c.trigger != nil {
		c.trigger()
	}
}

// Wake makes the controller read VirtualIP again.
func (c *Controller) Wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.trigger != nil {
		c.trigger()
	}
}

// Run reconciles after every change of the input until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	trigger := func() {
		loop.Wake(changed)
	}
	c.mu.Lock()
	c.trigger = trigger
	c.mu.Unlock()
	var informers sync.WaitGroup
	defer informers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, informer := range c.informers() {
		if _, err := informer.AddEventHandler(onChange(trigger, func(_, _ any) bool { return true })); err != nil {
			return err
		}
		informers.Go(func() { informer.RunWithContext(ctx) })
	}
	nodes, err := c.Nodes.AddEventHandler(onChange(trigger, func(before, after any) bool {
		return !slices.Equal(addresses(before), addresses(after))
	}))
	if err != nil {
		return err
	}
	defer func() { _ = c.Nodes.RemoveEventHandler(nodes) }() // fails only for a handle of another informer
	if !cache.WaitForCacheSync(ctx.Done(), c.Nodes.HasSynced) {
		return nil
	}
	for failures := 0; ; {
		var again <-chan time.Time
		if recheck, err := c.reconcile(ctx); err != nil {
			level := slog.LevelDebug
			if failures == 5 { // once for each lasting failure
				level = slog.LevelWarn
			}
			c.Log.Log(ctx, level, "site settings not published", "err", err)
			again = time.After(retry.Delay(firstRetry, maxRetry, failures))
			failures++
		} else if failures = 0; recheck {
			again = time.After(recheckAfter)
		}
		if !loop.WaitUntil(ctx, changed, again) {
			return nil
		}
	}
}

// informers only trigger reconciles, so they cache no content.
func (c *Controller) informers() []cache.SharedIndexInformer {
	all := []cache.SharedIndexInformer{
		dynamicinformer.NewFilteredDynamicInformer(c.Dynamic, resource, "", 0, nil, nil).Informer(),
		coreinformers.NewSecretInformer(c.Client, settings.Namespace, 0, nil),
		coreinformers.NewFilteredConfigMapInformer(c.Client, settings.Namespace, 0, nil, func(o *metav1.ListOptions) {
			o.FieldSelector = "metadata.name=" + settings.CoreDNSConfigMap
		}),
	}
	for _, informer := range all {
		// Both calls fail only on an informer that already runs.
		_ = informer.SetTransform(func(o any) (any, error) {
			if secret, ok := o.(*corev1.Secret); ok {
				secret.Data, secret.Annotations, secret.ManagedFields = nil, nil, nil
			}
			return o, nil
		})
		_ = informer.SetWatchErrorHandler(func(_ *cache.Reflector, err error) { c.Log.Debug("watch site settings", "err", err) })
	}
	return all
}

func onChange(trigger func(), matters func(before, after any) bool) cache.ResourceEventHandler {
	return cache.ResourceEventHandlerFuncs{
		AddFunc:    func(any) { trigger() },
		DeleteFunc: func(any) { trigger() },
		UpdateFunc: func(before, after any) {
			if matters(before, after) {
				trigger()
			}
		},
	}
}

func addresses(nodes ...any) []netip.Addr {
	var all []netip.Addr
	for _, o := range nodes {
		node, ok := o.(*corev1.Node)
		if !ok {
			continue
		}
		for _, a := range node.Status.Addresses {
			if addr, err := netip.ParseAddr(a.Address); err == nil && a.Type == corev1.NodeInternalIP {
				all = append(all, addr)
			}
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// reconcile reports whether its result may change without an event.
func (c *Controller) reconcile(ctx context.Context) (recheck bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	secret, err := c.Client.CoreV1().Secrets(settings.Namespace).Get(ctx, settings.SecretName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		secret, err = nil, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the published settings: %w", err)
	}
	var published settings.Document
	readable := false
	if secret != nil {
		published, err = settings.Decode(secret.Data[settings.SecretKey])
		readable = err == nil
	}
	in, err := c.read(ctx)
	if err != nil {
		return false, err
	}
	c.inspectVirtualIP(ctx, published, &in)
	next, problems := decide(published, in, c.Cluster)
	// Without a record of the last good settings, publishing a refusal would wipe the copies that the nodes hold.
	if readable || len(problems) == 0 {
		if err := c.publish(ctx, secret, next); err != nil {
			return false, fmt.Errorf("publish the settings: %w", err)
		}
	}
	if in.object == nil {
		return false, nil
	}
	c.mu.Lock()
	unusable := cmp.Or(in.vipFault, c.unusable, unsupported(next.Accepted.Spec, c.Cluster))
	c.mu.Unlock()
	return in.newVIPFault != nil, c.writeStatus(ctx, in.object, statusFor(in.object, problems, unusable))
}

func (c *Controller) read(ctx context.Context) (input, error) {
	in := input{secrets: settings.Secrets{}, nodes: addresses(c.Nodes.GetStore().List()...)}
	custom, err := c.Client.CoreV1().ConfigMaps(settings.Namespace).Get(ctx, settings.CoreDNSConfigMap, metav1.GetOptions{})
	if err == nil {
		in.coreDNS = custom.Data
	} else if !apierrors.IsNotFound(err) {
		return in, fmt.Errorf("read ConfigMap %s: %w", settings.CoreDNSConfigMap, err)
	}
	// A list, because a get answers "not found" also while an API server has not loaded the kind yet.
	list, err := c.Dynamic.Resource(resource).List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + settings.Name})
	if err != nil {
		return in, fmt.Errorf("read the SiteSettings: %w", err)
	}
	if len(list.Items) == 0 {
		return in, nil
	}
	in.object = &object{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(list.Items[0].Object, in.object); err != nil {
		return in, fmt.Errorf("read the SiteSettings: %w", err)
	}
	for _, name := range in.object.Spec.SecretNames() {
		secret, err := c.Client.CoreV1().Secrets(settings.Namespace).Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			in.secrets[name] = secret.Data
		} else if !apierrors.IsNotFound(err) {
			return in, fmt.Errorf("read Secret %s: %w", name, err)
		}
	}
	return in, nil
}

// publish updates secret, or creates the Secret when secret is nil.
func (c *Controller) publish(ctx context.Context, secret *corev1.Secret, d settings.Document) error {
	data, err := d.Encode()
	if err != nil {
		return err
	}
	secrets := c.Client.CoreV1().Secrets(settings.Namespace)
	if secret == nil {
		_, err = secrets.Create(ctx, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: settings.SecretName}, Data: map[string][]byte{settings.SecretKey: data},
		}, metav1.CreateOptions{})
	} else if !bytes.Equal(secret.Data[settings.SecretKey], data) {
		secret.Data = map[string][]byte{settings.SecretKey: data}
		_, err = secrets.Update(ctx, secret, metav1.UpdateOptions{})
	}
	return err
}

func (c *Controller) writeStatus(ctx context.Context, o *object, s status) error {
	if equality.Semantic.DeepEqual(o.Status, s) {
		return nil
	}
	o.Status = s
	content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	if err == nil {
		_, err = c.Dynamic.Resource(resource).UpdateStatus(ctx, &unstructured.Unstructured{Object: content}, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("write the status of the SiteSettings: %w", err)
	}
	return nil
}
