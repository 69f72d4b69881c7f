package formation

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"
)

const (
	outSuffix = ".put-out.atoll" // after the name of a node: a Secret without content
	outType   = corev1.SecretType("atoll/put-out")
)

// PutOut ends the membership of a node whose object was deleted at a revision: its certificates are not renewed, and it is out until it has joined again. A
// password that is younger than the revision is that of a machine which got the name since, and stays.
func (s *Secrets) PutOut(ctx context.Context, node, revision string) error {
	password, err := s.client.Secrets(namespace).Get(ctx, PasswordSecret(node), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look up the password of the node %s: %w", node, err)
	}
	if order, err := resourceversion.CompareResourceVersion(password.ResourceVersion, revision); err != nil || order > 0 {
		return err
	}
	// The mark first: it says nothing while there is a password.
	mark := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: node + outSuffix, Namespace: namespace}, Type: outType}
	if _, err := s.client.Secrets(namespace).Create(ctx, mark, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("revoke the node %s: %w", node, err)
	}
	asSeen := metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &password.UID}}
	if err := s.client.Secrets(namespace).Delete(ctx, password.Name, asSeen); err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete the password of the node %s: %w", node, err)
	}
	return nil
}

// IsOut tells whether a node was put out and has not joined again.
func (s *Secrets) IsOut(ctx context.Context, node string) (bool, error) {
	_, err := s.client.Secrets(namespace).Get(ctx, node+outSuffix, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("look up whether the node %s was revoked: %w", node, err)
	}
	known, err := s.Known(ctx, node, "")
	return !known, err
}
