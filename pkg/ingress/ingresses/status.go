package ingresses

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

const (
	// repeatEvery keeps the event of a lasting problem alive: the API server deletes events after an hour.
	repeatEvery = 30 * time.Minute
	// maxListed bounds the problems in one event.
	maxListed = 3
)

// statusWriter writes the addresses and events of Ingresses. One goroutine uses it.
type statusWriter struct {
	client   kubernetes.Interface
	recorded map[event]time.Time
}

type event struct {
	ingress types.UID
	warning
}

func (w *statusWriter) write(ctx context.Context, r result, exposure source.Exposure, events record.EventRecorder) error {
	errs := []error{w.markDefault(ctx, r)}
	recorded := map[event]time.Time{}
	for _, rep := range r.reports {
		addresses, warnings := outcome(rep, exposure)
		for _, warning := range warnings {
			e := event{rep.ingress.UID, warning}
			if recorded[e] = w.recorded[e]; time.Since(recorded[e]) >= repeatEvery {
				events.Event(rep.ingress, corev1.EventTypeWarning, e.reason, e.message)
				recorded[e] = time.Now()
			}
		}
		// Clients connect as soon as they see an address, so the first one waits for the certificate.
		waits := rep.pending && !hasAddresses(rep.ingress)
		if (rep.ours && !waits) || (!rep.ours && wroteAddresses(rep.ingress)) {
			errs = append(errs, setAddresses(ctx, w.client, rep.ingress, addresses))
		}
	}
	w.recorded = recorded
	return errors.Join(errs...)
}

// outcome returns the addresses that an Ingress should have, and its events.
func outcome(r *report, exposure source.Exposure) (addresses []networkingv1.IngressLoadBalancerIngress, warnings []warning) {
	problems := r.problems
	if why := cmp.Or(exposure.Conflict, exposure.Problem); r.ours && why != "" {
		problems = append([]string{why}, problems...)
	}
	if len(problems) > maxListed {
		problems = append(slices.Clone(problems[:maxListed]), fmt.Sprintf("%d more problems", len(problems)-maxListed))
	}
	if len(problems) > 0 {
		return nil, append([]warning{{annotation.ReasonNotServed, strings.Join(problems, ". Also: ")}}, r.warnings...)
	}
	if r.ours {
		for _, addr := range exposure.Addresses {
			addresses = append(addresses, networkingv1.IngressLoadBalancerIngress{IP: addr.String()})
		}
	}
	return addresses, r.warnings
}

func setAddresses(ctx context.Context, client kubernetes.Interface, ing *networkingv1.Ingress, want []networkingv1.IngressLoadBalancerIngress) error {
	same := func(a, b networkingv1.IngressLoadBalancerIngress) bool {
		return a.IP == b.IP && a.Hostname == b.Hostname
	}
	if slices.EqualFunc(ing.Status.LoadBalancer.Ingress, want, same) {
		return nil
	}
	updated := ing.DeepCopy()
	updated.ManagedFields = nil // the cached list is partial; without one the API server keeps its own
	updated.Status.LoadBalancer.Ingress = want
	_, err := client.NetworkingV1().Ingresses(ing.Namespace).UpdateStatus(ctx, updated, metav1.UpdateOptions{FieldManager: source.FieldManager})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write the status of Ingress %s/%s: %w", ing.Namespace, ing.Name, err)
	}
	return nil
}

// markDefault makes the built-in class the default for as long as the site shows no sign of another controller.
func (w *statusWriter) markDefault(ctx context.Context, r result) error {
	want := strconv.FormatBool(r.mayBeDefault)
	if r.class == nil || r.class.Spec.Controller != annotation.Controller || r.class.Annotations[annotation.DefaultClass] == want {
		return nil
	}
	patch, err := json.Marshal(metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{annotation.DefaultClass: want}}})
	if err != nil {
		return err
	}
	_, err = w.client.NetworkingV1().IngressClasses().Patch(ctx, r.class.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: source.FieldManager})
	if err != nil {
		return fmt.Errorf("mark IngressClass %s as the default: %w", r.class.Name, err)
	}
	return nil
}

// Withdraw removes the addresses that this controller wrote, for a site that has turned it off. Otherwise those Ingresses
// would still look served.
func Withdraw(ctx context.Context, client kubernetes.Interface) error {
	list, err := client.NetworkingV1().Ingresses(metav1.NamespaceAll).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return fmt.Errorf("list Ingresses: %w", err)
	}
	var errs []error
	for i := range list.Items {
		if ing := &list.Items[i]; wroteAddresses(ing) {
			errs = append(errs, setAddresses(ctx, client, ing, nil))
		}
	}
	return errors.Join(errs...)
}
