package certs

import (
	"context"
	"errors"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/ingress/htpasswd"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// usersKey holds an htpasswd file, in an owner's Secret and in its copy.
const usersKey = "auth"

func usersName(ref source.UserSecret) string { return hashed("users", ref.String()) }

// Users implements that method of source.Resolver. Unlike a certificate, the last valid copy of a spoilt Secret does
// not stay in use, because the edit may have been meant to remove a user.
func (v *View) Users(ref source.UserSecret) (htpasswd.Users, error) {
	v.users[ref] = true
	original, err := v.store.originalUsers(ref)
	if errors.Is(err, source.ErrPending) {
		err = nil // not the leader, or a new one
	} else if len(original) == 0 {
		return nil, err
	}
	if copied := v.stored[usersName(ref)]; copied != nil {
		if users, _ := htpasswd.Parse(copied.Data[usersKey]); len(users) > 0 { // a newer leader may know more hashes
			return users, err
		}
	}
	return nil, fmt.Errorf("the Secret %s %w", ref.Name, source.ErrPending)
}

func (s *Store) originalUsers(ref source.UserSecret) (htpasswd.Users, error) {
	secret, err := s.original(ref.Name)
	if secret == nil {
		return nil, fmt.Errorf("the Secret %s %w", ref.Name, err)
	}
	file, found := secret.Data[usersKey]
	what := "the key " + usersKey
	if ref.Map {
		all := htpasswd.Users{}
		for name, hash := range secret.Data {
			all[name] = strings.Join(strings.Fields(string(hash)), " ") // one line for each key
		}
		file, what = all.Format(), "the sorted keys"
	} else if !found {
		return nil, fmt.Errorf("the Secret %s has no key %s", ref.Name, usersKey)
	}
	users, err := htpasswd.Parse(file)
	if err != nil {
		err = fmt.Errorf("%s of the Secret %s: %w", what, ref.Name, err)
	}
	return users, err
}

// syncUsers copies names and hashes and nothing else, so an Ingress cannot publish another Secret to the nodes.
func (s *Store) syncUsers(ctx context.Context, v *View, stored map[string]*corev1.Secret, keep map[string]bool) error {
	var errs []error
	for ref := range v.users {
		name := usersName(ref)
		keep[name] = true
		// An unusable Secret empties its copy at once, whereas pruning would wait for all certificates.
		if users, err := s.originalUsers(ref); !errors.Is(err, source.ErrPending) {
			errs = append(errs, s.put(ctx, stored[name], name, "the users of Secret "+ref.String(), map[string][]byte{usersKey: users.Format()}))
		}
	}
	return errors.Join(errs...)
}
