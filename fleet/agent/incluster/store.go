package incluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	stateType   = "fleet.atoll.dev/agent-state.v1" // the type holds the format's version
	statePrefix = "atoll-fleet-state-"
	valueKey    = "value"

	annotationKey = "fleet.atoll.dev/key"
	// annotationRest names the Secrets with the rest of a value that is too long for one.
	annotationRest = "fleet.atoll.dev/rest"

	// Values of agentpod.LabelState.
	roleValue = "value"
	roleRest  = "rest"

	// maxPartBytes leaves room below the 1 MiB of a Secret.
	maxPartBytes = 768 << 10
)

// Store is an agent.KV in Secrets, one for each key. A value's revision is the resourceVersion of its Secret, so the
// API server decides every compare-and-swap.
//
// The rest of a long value is written before the Secret that names it, under names that depend on the content. An
// interrupted write thus leaves the old value whole.
type Store struct {
	secrets  corev1client.SecretInterface
	metadata metadata.ResourceInterface
}

// NewStore keeps its Secrets in a namespace. It makes no request.
func NewStore(config *rest.Config, namespace string) (*Store, error) {
	core, err := corev1client.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	names, err := metadata.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	return &Store{core.Secrets(namespace), names.Resource(corev1.SchemeGroupVersion.WithResource("secrets")).Namespace(namespace)}, nil
}

// secretName hashes a key, which may be too long for a name or contain slashes.
func secretName(key string) string { return statePrefix + wire.DigestOf([]byte(key)).Hex()[:32] }

func restOf(s *corev1.Secret) []string {
	if s == nil {
		return nil
	}
	return strings.Fields(s.Annotations[annotationRest])
}

// read returns nil if the Secret does not exist.
func (s *Store) read(ctx context.Context, name string) (*corev1.Secret, error) {
	secret, err := s.secrets.Get(ctx, name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read the agent's state: %w", err)
	case secret.Type != stateType:
		return nil, fmt.Errorf("the Secret %s has the type %s, so it was %w", name, secret.Type, versioned.ErrNewer)
	}
	return secret, nil
}

// Get implements agent.KV.
func (s *Store) Get(ctx context.Context, key string) ([]byte, int64, error) {
	head, err := s.read(ctx, secretName(key))
	if err != nil || head == nil {
		return nil, 0, err
	}
	revision, err := strconv.ParseInt(head.ResourceVersion, 10, 64)
	if err != nil {
		return nil, 0, fmt.Errorf("read the revision of %s: %w", key, err)
	}
	value := append([]byte{}, head.Data[valueKey]...) // an empty value is not a missing one
	for _, name := range restOf(head) {
		part, err := s.read(ctx, name)
		if err != nil {
			return nil, 0, err
		}
		if part == nil {
			return nil, 0, fmt.Errorf("read %s: its Secret %s was deleted or has just been replaced", key, name)
		}
		value = append(value, part.Data[valueKey]...)
	}
	return value, revision, nil
}

// Put implements agent.KV.
func (s *Store) Put(ctx context.Context, key string, value []byte, revision int64) (bool, error) {
	for {
		ok, err := s.put(ctx, key, value, revision)
		if err != nil {
			return false, fmt.Errorf("write %s to the agent's state: %w", key, err)
		}
		if ok || revision >= 0 {
			return ok, nil
		}
	}
}

func (s *Store) put(ctx context.Context, key string, value []byte, revision int64) (bool, error) {
	name := secretName(key)
	old, err := s.read(ctx, name)
	if err != nil {
		return false, err
	}
	present := "0"
	if old != nil {
		present = old.ResourceVersion
	}
	if revision >= 0 && strconv.FormatInt(revision, 10) != present {
		return false, nil
	}
	first := min(len(value), maxPartBytes)
	head := newSecret(name, roleValue, value[:first])
	head.Annotations = map[string]string{annotationKey: key}
	var rest []string
	for part := range slices.Chunk(value[first:], maxPartBytes) {
		secret := newSecret(name+"-"+wire.DigestOf(part).Hex()[:32], roleRest, part)
		if _, err := s.secrets.Create(ctx, secret, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
			return false, err
		}
		rest = append(rest, secret.Name)
		head.Annotations[annotationRest] = strings.Join(rest, " ")
	}
	if old == nil {
		_, err = s.secrets.Create(ctx, head, metav1.CreateOptions{})
	} else {
		head.ResourceVersion = old.ResourceVersion
		_, err = s.secrets.Update(ctx, head, metav1.UpdateOptions{})
	}
	if apierrors.IsAlreadyExists(err) || apierrors.IsConflict(err) || (old != nil && apierrors.IsNotFound(err)) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	// The value is written. A part that stays behind takes only room.
	_ = s.delete(ctx, slices.DeleteFunc(restOf(old), func(name string) bool { return slices.Contains(rest, name) }))
	return true, nil
}

func newSecret(name, role string, data []byte) *corev1.Secret {
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{agentpod.LabelState: role}},
		Type:       stateType, Data: map[string][]byte{valueKey: data},
	}
}

// Delete implements agent.KV.
func (s *Store) Delete(ctx context.Context, key string) error {
	head, err := s.read(ctx, secretName(key))
	if err == nil && head != nil {
		if err = s.delete(ctx, []string{head.Name}); err == nil {
			err = s.delete(ctx, restOf(head))
		}
	}
	if err != nil {
		return fmt.Errorf("remove %s from the agent's state: %w", key, err)
	}
	return nil
}

func (s *Store) delete(ctx context.Context, names []string) (errs error) {
	for _, name := range names {
		if err := s.secrets.Delete(ctx, name, metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
			errs = errors.Join(errs, err)
		}
	}
	return errs
}

// List implements agent.KV.
func (s *Store) List(ctx context.Context, prefix string) (keys []string, err error) {
	list, err := s.metadata.List(ctx, metav1.ListOptions{LabelSelector: agentpod.LabelState + "=" + roleValue})
	if err != nil {
		return nil, fmt.Errorf("list %s in the agent's state: %w", prefix, err)
	}
	for _, secret := range list.Items {
		if key := secret.Annotations[annotationKey]; strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys, nil
}
