package incluster

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

// secrets has what was created, and nothing before.
type secrets struct {
	corev1client.SecretInterface
	created []corev1.Secret
}

func (s *secrets) Get(_ context.Context, name string, _ metav1.GetOptions) (*corev1.Secret, error) {
	return nil, apierrors.NewNotFound(corev1.Resource("secrets"), name)
}

func (s *secrets) Update(ctx context.Context, secret *corev1.Secret, _ metav1.UpdateOptions) (*corev1.Secret, error) {
	return s.Get(ctx, secret.Name, metav1.GetOptions{})
}

func (s *secrets) Create(_ context.Context, secret *corev1.Secret, _ metav1.CreateOptions) (*corev1.Secret, error) {
	secret.Namespace, secret.ResourceVersion = metav1.NamespaceSystem, "7"
	s.created = append(s.created, *secret)
	return secret, nil
}

func TestRecorder(t *testing.T) {
	api := &secrets{}
	s := &Store{secrets: api}
	recorder.Value(s.Put(t.Context(), "epoch", []byte("7"), -1))(t)
	recorder.Value(s.Put(t.Context(), "piece/large", bytes.Repeat([]byte("0123456789"), 100_000), -1))(t) // needs two Secrets
	dir := t.TempDir()
	recorder.Must(t, os.WriteFile(filepath.Join(dir, "secrets.json"), recorder.Value(json.Marshal(api.created))(t), 0o644))
	recorder.SaveArchive(t, "site/adopted-state.tar.zst", dir)
}
