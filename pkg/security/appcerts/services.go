package appcerts

import (
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

const otherName = "name another Secret in " + appcert.Annotation

func newSecret(namespace, name string) *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}, Type: corev1.SecretTypeTLS}
}

// store creates a Secret, or replaces the version that was read.
func (cfg Config) store(ctx context.Context, secret *corev1.Secret) (err error) {
	secrets := cfg.Client.CoreV1().Secrets(secret.Namespace)
	if secret.ResourceVersion == "" {
		_, err = secrets.Create(ctx, secret, metav1.CreateOptions{FieldManager: fieldManager})
	} else {
		_, err = secrets.Update(ctx, secret, metav1.UpdateOptions{FieldManager: fieldManager})
	}
	if err != nil {
		return fmt.Errorf("write the Secret %s: %w", secret.Name, err)
	}
	cfg.Log.Info("certificate stored", "secret", secret.Namespace+"/"+secret.Name)
	return nil
}

// serviceOf returns the Service for which the site wrote a Secret, or "". An app that applies the Secret takes it over.
func serviceOf(secret *corev1.Secret) string {
	if secret.Labels[owner.AppLabel] != "" {
		return ""
	}
	return secret.Labels[appcert.Label]
}

func (c *Controller) reconcileServices(ctx context.Context, is issuer, services []*corev1.Service) error {
	list, err := c.cfg.Client.CoreV1().Secrets("").List(ctx, metav1.ListOptions{LabelSelector: appcert.Label})
	if err != nil {
		return fmt.Errorf("list the Services' Secrets: %w", err)
	}
	var errs []error
	for _, service := range services {
		current, err := c.prune(ctx, service, list.Items)
		if err == nil {
			err = c.reconcileService(ctx, is, service, current)
		}
		if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) { // the cache was behind
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// prune deletes the Secrets that a Service no longer names, since those would expire unnoticed. It returns the Secret
// that the Service names, or nil. Kubernetes deletes the Secret of a deleted Service.
func (c *Controller) prune(ctx context.Context, service *corev1.Service, all []corev1.Secret) (current *corev1.Secret, _ error) {
	name, annotated := service.Annotations[appcert.Annotation]
	mistyped := annotated && appcert.CheckSecretName(name) != nil
	for i := range all {
		switch secret := &all[i]; {
		case secret.Namespace != service.Namespace || serviceOf(secret) != service.Name || mistyped:
		case secret.Name == name:
			current = secret
		default:
			unchanged := metav1.NewRVDeletionPrecondition(secret.ResourceVersion)
			if err := c.cfg.Client.CoreV1().Secrets(secret.Namespace).Delete(ctx, secret.Name, *unchanged); err != nil {
				return nil, fmt.Errorf("delete the Secret %s/%s: %w", secret.Namespace, secret.Name, err)
			}
		}
	}
	return current, nil
}

func (c *Controller) reconcileService(ctx context.Context, is issuer, service *corev1.Service, current *corev1.Secret) error {
	conditions := slices.Clone(service.Status.Conditions)
	if !metav1.HasAnnotation(service.ObjectMeta, appcert.Annotation) {
		meta.RemoveStatusCondition(&conditions, appcert.Condition)
		return c.writeConditions(ctx, service, conditions)
	}
	if service.DeletionTimestamp != nil { // a new Secret would hold up the deletion
		return nil
	}
	condition := metav1.Condition{Type: appcert.Condition, Status: metav1.ConditionFalse, Reason: "Failed"}
	problem := c.provide(ctx, is, service, current)
	if problem == nil {
		condition.Status, condition.Reason, condition.Message = metav1.ConditionTrue, "Issued", is.subject(service).Host
	} else {
		condition.Message = strings.TrimSuffix(problem.Error()+"; "+remedy.Of(problem), "; ")
	}
	meta.SetStatusCondition(&conditions, condition)
	return c.writeConditions(ctx, service, conditions)
}

// provide brings a Service's Secret up to date, and returns what keeps the certificate from being issued or renewed.
func (c *Controller) provide(ctx context.Context, is issuer, service *corev1.Service, current *corev1.Secret) (err error) {
	if current == nil {
		current, err = c.claim(ctx, service)
	}
	if err != nil {
		return err
	}
	if is.ca == nil {
		return is.problem
	}
	wanted, err := is.fill(current, service, c.cfg.Now())
	if err == nil && !equality.Semantic.DeepEqual(wanted, current) {
		err = c.cfg.store(ctx, wanted)
	}
	if err != nil {
		return err
	}
	return is.problem
}

// claim returns the Secret that a Service names and does not have yet, unless that Secret is somebody else's.
func (c *Controller) claim(ctx context.Context, service *corev1.Service) (*corev1.Secret, error) {
	name := service.Annotations[appcert.Annotation]
	if err := appcert.CheckSecretName(name); err != nil {
		return nil, err
	}
	secret, err := c.cfg.Client.CoreV1().Secrets(service.Namespace).Get(ctx, name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return newSecret(service.Namespace, name), nil
	case err != nil:
		return nil, fmt.Errorf("read the Secret %s: %w", name, err)
	case serviceOf(secret) == "":
		return nil, remedy.Wrap(fmt.Errorf("the Secret %s exists, and is not atoll's", name), "delete it, or "+otherName)
	}
	object, _, _ := c.cfg.Services.GetStore().GetByKey(service.Namespace + "/" + serviceOf(secret)) // cannot fail
	if holder, ok := object.(*corev1.Service); ok && holder.Name != service.Name && holder.Annotations[appcert.Annotation] == name {
		return nil, remedy.Wrap(fmt.Errorf("the Secret %s belongs to the Service %s", name, holder.Name), otherName)
	}
	return secret, nil
}

// subject takes nothing from a Service but its name and namespace, so a team gets only its own names.
func (is issuer) subject(service *corev1.Service) siteca.Subject {
	name := service.Name + "." + service.Namespace
	return siteca.Subject{
		Name: pkix.Name{Organization: []string{is.ca.Site}, CommonName: name},
		Host: name + "." + appcert.Zone(is.ca.Site), Client: true,
	}
}

// fill returns a Secret as it should be. The key pair stays unless it is due, damaged or from another CA.
func (is issuer) fill(current *corev1.Secret, service *corev1.Service, now time.Time) (*corev1.Secret, error) {
	secret, subject := current.DeepCopy(), is.subject(service)
	metav1.SetMetaDataLabel(&secret.ObjectMeta, appcert.Label, service.Name)
	secret.OwnerReferences = []metav1.OwnerReference{
		{APIVersion: "v1", Kind: "Service", Name: service.Name, UID: service.UID, Controller: new(true)},
	}
	secret.Data = map[string][]byte{}
	maps.Copy(secret.Data, current.Data)
	secret.Data[corev1.ServiceAccountRootCAKey] = is.trusted
	chain, key := siteca.KeyPair(secret.Data)
	if _, err := tls.X509KeyPair(chain, key); err == nil && is.ca.Current(chain, subject, now) {
		return secret, nil
	}
	pair, err := is.ca.Issue(subject, now)
	maps.Copy(secret.Data, pair)
	return secret, err
}

// writeConditions sends the version along, because the load balancer writes to the same list.
func (c *Controller) writeConditions(ctx context.Context, service *corev1.Service, conditions []metav1.Condition) error {
	if equality.Semantic.DeepEqual(conditions, service.Status.Conditions) {
		return nil
	}
	list, _ := json.Marshal(conditions) // conditions always encode
	patch := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q},"status":{"conditions":%s}}`, service.ResourceVersion, list)
	_, err := c.cfg.Client.CoreV1().Services(service.Namespace).Patch(ctx, service.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: fieldManager}, "status")
	if err != nil {
		return fmt.Errorf("write the status of Service %s/%s: %w", service.Namespace, service.Name, err)
	}
	return nil
}
