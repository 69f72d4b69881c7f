// Package appcerts gives each Service with the annotation atoll.dev/tls-secret a certificate, in a Secret.
//
// The leader generates the key of the site's intermediate CA, has the hub certify it, and issues and renews the
// Services' certificates without the hub. Certificates live in Secrets, and not in Kubernetes' pod certificates,
// because a kubelet that restarts without quorum can read a Secret but cannot write a request.
//
// Each outcome goes into a condition of the Service, where the other servers and the fleet agent read it. At a site
// that has neither opted in nor annotated a Service, the controller has no timer and sends no request.
package appcerts

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// reconcileEvery bounds how late a new leader, a new connection or an edited Secret is noticed.
	reconcileEvery   = 10 * time.Second
	reconcileTimeout = time.Minute
	fieldManager     = "atoll-certificates"
)

// Config is what a Controller needs.
type Config struct {
	Client   kubernetes.Interface
	Services cache.SharedIndexInformer // the caller starts it
	Settings func() settings.AppCertificates
	Leads    func() bool
	Now      func() time.Time
	Log      *slog.Logger
}

// Controller is a run.Component for servers.
type Controller struct {
	cfg       Config
	wake      chan struct{}
	requester requester

	mu        sync.Mutex
	caProblem error
}

// New starts nothing.
func New(cfg Config) *Controller {
	cfg.Log = cfg.Log.With("component", "certificates")
	return &Controller{cfg: cfg, wake: make(chan struct{}, 1), requester: requester{cfg: cfg}}
}

// UseHub must be called before Run, if the site has a hub.
func (c *Controller) UseHub(hub Hub) { c.requester.hub = hub }

// Wake causes a reconcile. Call it when the settings change.
func (c *Controller) Wake() { loop.Wake(c.wake) }

// Name implements run.Component.
func (c *Controller) Name() string { return "certificates" }

// Run implements run.Component.
func (c *Controller) Run(ctx context.Context, ready func()) error {
	registration, err := c.cfg.Services.AddEventHandler(cache.FilteringResourceEventHandler{
		FilterFunc: involved,
		Handler:    cache.ResourceEventHandlerFuncs{AddFunc: func(any) { c.Wake() }, UpdateFunc: func(_, _ any) { c.Wake() }},
	})
	if err != nil {
		return fmt.Errorf("watch Services: %w", err)
	}
	defer func() { _ = c.cfg.Services.RemoveEventHandler(registration) }() // fails only for a foreign registration
	ready()
	for active := cache.WaitForCacheSync(ctx.Done(), registration.HasSynced); active; {
		var next <-chan time.Time
		var problem error
		if services := c.services(); len(services) > 0 || c.cfg.Settings().FromHub() {
			next, problem = time.After(reconcileEvery), c.reconcile(ctx, services)
		}
		c.mu.Lock()
		c.caProblem = problem
		c.mu.Unlock()
		active = loop.WaitUntil(ctx, c.wake, next)
	}
	return nil
}

// involved reports whether a Service asks for a certificate, or has stopped asking and is not cleaned up yet.
func involved(object any) bool {
	service, ok := object.(*corev1.Service)
	return ok && (metav1.HasAnnotation(service.ObjectMeta, appcert.Annotation) || conditionOf(service) != nil)
}

func conditionOf(service *corev1.Service) *metav1.Condition {
	return meta.FindStatusCondition(service.Status.Conditions, appcert.Condition)
}

func (c *Controller) services() (all []*corev1.Service) {
	for _, object := range c.cfg.Services.GetStore().List() {
		if service, ok := object.(*corev1.Service); ok && involved(service) {
			all = append(all, service)
		}
	}
	slices.SortFunc(all, func(a, b *corev1.Service) int {
		return strings.Compare(a.Namespace+"/"+a.Name, b.Namespace+"/"+b.Name)
	})
	return all
}

// reconcile returns a problem of the site's CA that no Service's condition reports.
func (c *Controller) reconcile(ctx context.Context, services []*corev1.Service) error {
	if !c.cfg.Leads() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	is := issuer{problem: remedy.Wrap(errors.New("the site issues no certificates"), settings.OptInToCertificates)}
	var err error
	if wanted := c.cfg.Settings(); wanted.FromHub() {
		is, err = c.requester.issuer(ctx, wanted)
	}
	switch {
	case err != nil:
		return err
	case len(services) == 0:
		return is.problem
	}
	return c.reconcileServices(ctx, is, services)
}

// Problems returns the Services whose certificates are not issued or renewed. Every server knows those.
func (c *Controller) Problems() (all []error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.caProblem != nil {
		all = append(all, fmt.Errorf("certificates for apps: %w", c.caProblem))
	}
	for _, s := range c.services() {
		if condition := conditionOf(s); condition != nil && condition.Status == metav1.ConditionFalse {
			all = append(all, fmt.Errorf("the certificate of Service %s/%s: %s", s.Namespace, s.Name, condition.Message))
		}
	}
	return all
}
