package preflight

import (
	"context"
	"slices"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	psa "k8s.io/pod-security-admission/api"

	"github.com/atollhq/atoll/fleet/agent/transfer"
)

// rules are the objects that admission reads.
type rules struct {
	namespaces map[string]*namespace // only those that are checked
	// quoted holds the policies, bindings and webhook configurations by the words in which a refusal names them.
	quoted   map[string]Object
	policies []string // their versions
}

type namespace struct {
	quotas   []corev1.ResourceQuota
	limits   []corev1.LimitRangeItem
	versions []string
}

func (s *scan) readNamespaces(ctx context.Context) error {
	core := s.kube.CoreV1()
	namespaces, err := core.Namespaces().List(ctx, cached())
	if err != nil {
		return err
	}
	s.namespaces = map[string]*namespace{}
	for _, o := range namespaces.Items {
		if strings.HasPrefix(o.Name, "kube-") || o.DeletionTimestamp != nil {
			continue
		}
		s.namespaces[o.Name] = &namespace{versions: []string{o.ResourceVersion}}
		// Apps share namespaces, so a namespace's stamp stands for its Pod Security level alone.
		if level := o.Labels[psa.EnforceLevelLabel]; level != "" {
			s.Stamps[ObjectOf("Namespace", "", o.Name)] = Stamp{
				digest(level, o.Labels[psa.EnforceVersionLabel]), lastWriter(&o.ObjectMeta, psa.EnforceLevelLabel),
			}
		}
	}
	quotas, err := core.ResourceQuotas("").List(ctx, cached())
	if err != nil {
		return err
	}
	for _, o := range quotas.Items {
		if o.Name == transfer.StopQuota {
			delete(s.namespaces, o.Namespace)
		}
		version := s.stamp("ResourceQuota", &o.ObjectMeta, o.Spec)
		if n := s.namespaces[o.Namespace]; n != nil {
			n.quotas, n.versions = append(n.quotas, o), append(n.versions, version, digest(o.Status.Hard))
		}
	}
	ranges, err := core.LimitRanges("").List(ctx, cached())
	if err != nil {
		return err
	}
	for _, o := range ranges.Items {
		version := s.stamp("LimitRange", &o.ObjectMeta, o.Spec)
		if n := s.namespaces[o.Namespace]; n != nil {
			n.limits, n.versions = append(n.limits, o.Spec.Limits...), append(n.versions, version)
		}
	}
	return nil
}

func (s *scan) readPolicies(ctx context.Context) error {
	s.quoted = map[string]Object{}
	for _, k := range []struct{ kind, resource, word string }{
		{"ValidatingAdmissionPolicy", "validatingadmissionpolicies", "ValidatingAdmissionPolicy"},
		{"ValidatingAdmissionPolicyBinding", "validatingadmissionpolicybindings", "binding"},
	} {
		list, err := s.metadata.Resource(admissionv1.SchemeGroupVersion.WithResource(k.resource)).List(ctx, cached())
		if err != nil {
			return err
		}
		for _, o := range list.Items {
			s.policies = append(s.policies, s.stamp(k.kind, &o.ObjectMeta, o.UID, o.Generation))
			s.quoted[k.word+" '"+o.Name+"'"] = ObjectOf(k.kind, "", o.Name)
		}
	}
	validating, err := s.kube.AdmissionregistrationV1().ValidatingWebhookConfigurations().List(ctx, cached())
	if err != nil {
		return err
	}
	for _, o := range validating.Items {
		const kind = "ValidatingWebhookConfiguration"
		s.policies = append(s.policies, s.stamp(kind, &o.ObjectMeta, o.UID, o.Generation))
		for _, hook := range o.Webhooks {
			s.quoted[`webhook "`+hook.Name+`"`] = ObjectOf(kind, "", o.Name)
		}
	}
	mutating, err := s.kube.AdmissionregistrationV1().MutatingWebhookConfigurations().List(ctx, cached())
	if err != nil {
		return err
	}
	for _, o := range mutating.Items {
		const kind = "MutatingWebhookConfiguration"
		s.policies = append(s.policies, s.stamp(kind, &o.ObjectMeta, o.UID, o.Generation))
		for _, hook := range o.Webhooks {
			s.quoted[`webhook "`+hook.Name+`"`] = ObjectOf(kind, "", o.Name)
		}
	}
	return nil
}

// behind returns the objects that a refusal comes from. The API server names them only in its message.
func (r *rules) behind(refusal, namespace string) (causes []Object) {
	for words, o := range r.quoted {
		if strings.Contains(refusal, words) {
			causes = append(causes, o)
		}
	}
	slices.Sort(causes)
	limits := ObjectOf("LimitRange", namespace, "")
	switch quota, failed := strings.CutPrefix(refusal, "failed quota: "); {
	case len(causes) > 0:
		return causes
	case strings.HasPrefix(refusal, "violates PodSecurity"):
		return []Object{ObjectOf("Namespace", "", namespace)}
	case failed:
		name, _, _ := strings.Cut(quota, ":")
		return []Object{ObjectOf("ResourceQuota", namespace, name), limits}
	}
	return []Object{limits}
}
