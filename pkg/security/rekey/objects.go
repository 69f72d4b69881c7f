package rekey

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// deleteNode also ends an agent's membership, because servers revoke an agent whose Node is deleted.
func deleteNode(ctx context.Context, kube kubernetes.Interface, name string) error {
	if err := kube.CoreV1().Nodes().Delete(ctx, name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete node %s: %w", name, err)
	}
	return nil
}

// eachSecret visits the Secrets of a type, or all for "". Secrets can be large, so they are listed in pages.
func eachSecret(ctx context.Context, kube kubernetes.Interface, kind corev1.SecretType, visit func(*corev1.Secret) error) error {
	for options := (metav1.ListOptions{Limit: 50}); ; {
		page, err := kube.CoreV1().Secrets("").List(ctx, options)
		if err != nil {
			return fmt.Errorf("list Secrets: %w", err)
		}
		for _, secret := range page.Items {
			if kind != "" && secret.Type != kind {
				continue
			}
			if err := visit(&secret); err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("change the Secret %s/%s: %w", secret.Namespace, secret.Name, err)
			}
		}
		if options.Continue = page.Continue; page.Continue == "" {
			return nil
		}
	}
}

func deleteJoinTokens(ctx context.Context, kube kubernetes.Interface) error {
	return eachSecret(ctx, kube, corev1.SecretTypeBootstrapToken, func(secret *corev1.Secret) error {
		return kube.CoreV1().Secrets(secret.Namespace).Delete(ctx, secret.Name, metav1.DeleteOptions{})
	})
}

// resetTokenSecrets makes Kubernetes sign long-lived service account tokens again, which it does only for a missing one.
func resetTokenSecrets(ctx context.Context, kube kubernetes.Interface) error {
	return eachSecret(ctx, kube, corev1.SecretTypeServiceAccountToken, func(secret *corev1.Secret) error {
		delete(secret.Data, corev1.ServiceAccountTokenKey)
		_, err := kube.CoreV1().Secrets(secret.Namespace).Update(ctx, secret, metav1.UpdateOptions{})
		return err
	})
}

// rewriteSecrets relies on the API server, which stores an unchanged object again if an older key encrypted it.
func rewriteSecrets(ctx context.Context, kube kubernetes.Interface) error {
	return eachSecret(ctx, kube, "", func(secret *corev1.Secret) error {
		_, err := kube.CoreV1().Secrets(secret.Namespace).Update(ctx, secret, metav1.UpdateOptions{})
		if apierrors.IsConflict(err) { // the other writer has used the new key
			return nil
		}
		return err
	})
}

// awaitRootCA fails while a new pod could still mount the old CA.
func awaitRootCA(ctx context.Context, kube kubernetes.Interface, serverCA string) error {
	list, err := kube.CoreV1().ConfigMaps("").List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=kube-root-ca.crt"})
	if err != nil {
		return fmt.Errorf("list the namespaces' copies of the CA: %w", err)
	}
	for _, published := range list.Items {
		if fingerprint([]byte(published.Data["ca.crt"])) != serverCA {
			return remedy.Wrap(fmt.Errorf("the ConfigMap %s/%s does not have the new CA yet", published.Namespace, published.Name),
				"check kube-controller-manager in `atoll status` on the leader")
		}
	}
	return nil
}

// podsWithTokens returns the pods to restart: Kubernetes clients reload their token, but many never reload the CA. A pod
// that nothing would recreate, or whose Job would count a failure, is left to the operator.
func podsWithTokens(ctx context.Context, kube kubernetes.Interface, nodes []string) (restart []types.UID, todo []string, err error) {
	list, err := kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, nil, fmt.Errorf("list pods: %w", err)
	}
	var left []string
	for _, pod := range list.Items {
		ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed || pod.DeletionTimestamp != nil
		if ended || !slices.Contains(nodes, pod.Spec.NodeName) || !slices.ContainsFunc(pod.Spec.Volumes, holdsToken) {
			continue
		}
		if owner := metav1.GetControllerOf(&pod); owner == nil || owner.Kind == "Job" {
			left = append(left, pod.Namespace+"/"+pod.Name)
		} else {
			restart = append(restart, pod.UID)
		}
	}
	if len(left) > 0 {
		todo = []string{"Recreate these pods if they use the Kubernetes API: " + prose.Truncate(strings.Join(left, ", "), 800)}
	}
	return restart, todo, nil
}

func holdsToken(v corev1.Volume) bool {
	return v.Projected != nil &&
		slices.ContainsFunc(v.Projected.Sources, func(p corev1.VolumeProjection) bool { return p.ServiceAccountToken != nil })
}

// deletePods fails until the pods are gone.
func deletePods(ctx context.Context, kube kubernetes.Interface, uids []types.UID) error {
	list, err := kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	var waiting error
	for _, pod := range list.Items {
		if !slices.Contains(uids, pod.UID) {
			continue
		}
		if pod.DeletionTimestamp == nil {
			err := kube.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, *metav1.NewPreconditionDeleteOptions(string(pod.UID)))
			if err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("delete pod %s/%s: %w", pod.Namespace, pod.Name, err)
			}
		}
		waiting = remedy.Wrap(fmt.Errorf("pod %s/%s is still stopping", pod.Namespace, pod.Name),
			"check that node %s runs, and the pod's grace period and finalizers", pod.Spec.NodeName)
	}
	return waiting
}
