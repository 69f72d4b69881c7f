package rolloutstore

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// Windows returns all windows and freezes, including those that the repository declares.
func (s *Store) Windows(ctx context.Context) ([]api.Window, error) {
	return kinds.List[api.Window](ctx, s.Objects, metav1.ListOptions{})
}

// DeclareWindows makes the declared Window objects equal to the repository's. It can be repeated after a crash.
func (s *Store) DeclareWindows(ctx context.Context, declared []api.Window) error {
	stored, err := s.Windows(ctx)
	if err != nil {
		return err
	}
	// Freezes come first and deletions last, so that a site is not left open between two steps.
	for _, kind := range []string{api.KindFreeze, api.KindWindow} {
		for i := range declared {
			if w := &declared[i]; w.Spec.Kind == kind {
				if err := s.writeWindow(ctx, w, stored); err != nil {
					return fmt.Errorf("write window %s: %w", w.Name, err)
				}
			}
		}
	}
	for i := range stored {
		name := stored[i].Name
		if stored[i].Labels[api.LabelDeclared] == "" || slices.ContainsFunc(declared, func(w api.Window) bool { return w.Name == name }) {
			continue
		}
		if err := s.Objects.Resource(objects.Windows).Delete(ctx, name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete window %s: %w", name, err)
		}
	}
	return nil
}

func (s *Store) writeWindow(ctx context.Context, declared *api.Window, stored []api.Window) error {
	w := declared.DeepCopy()
	w.TypeMeta = metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Window"}
	w.Labels = map[string]string{api.LabelDeclared: "true"}
	i := slices.IndexFunc(stored, func(o api.Window) bool { return o.Name == w.Name })
	if i < 0 {
		return s.Objects.Create(ctx, objects.Windows, w)
	}
	if stored[i].Labels[api.LabelDeclared] != "" && objects.SameJSON(stored[i].Spec, w.Spec) {
		return nil
	}
	w.ResourceVersion = stored[i].ResourceVersion
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(w)
	if err != nil {
		return err
	}
	_, err = s.Objects.Resource(objects.Windows).Update(ctx, objects.New(w.APIVersion, w.Kind, w.Name, fields), metav1.UpdateOptions{FieldManager: objects.FieldManager})
	return err
}
