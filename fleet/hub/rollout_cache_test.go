package hub_test

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestCachedRolloutsEqualFreshOnes(t *testing.T) {
	ctx, store := t.Context(), shared.hub.RolloutStore()
	compare := func(after string) {
		eventually(t, "a moment in which the controller writes no status", func() string {
			want, err1 := shared.hub.RolloutStore().List(ctx)
			got, err2 := store.List(ctx)
			versions, err3 := store.Versions(ctx)
			checktest.NoError(t, errors.Join(err1, err2, err3))
			if len(versions) != len(want) {
				return fmt.Sprintf("%d versions of %d rollouts", len(versions), len(want))
			}
			for _, r := range want {
				if versions[r.Name] != r.ResourceVersion {
					return r.Name + " has another version in the datastore"
				}
			}
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("after %s, the cached rollouts differ", after)
			}
			return ""
		})
	}
	simulate(t, "cached", 1)
	c := fleetClone(t, "cacher")
	var names []string
	for i := range 4 {
		c.commit("a change", map[string]string{"cached/app.yaml": "description: cached\n", "cached/c.yaml": waveConfig(fmt.Sprint("step-", i))})
		names = append(names, c.release())
		compare("a push")
		awaitRollout(t, names[i], api.RolloutDone)
		compare("a new status")
	}
	checktest.NoError(t, shared.objects.Resource(rolloutsResource).Delete(ctx, names[1], metav1.DeleteOptions{}))
	compare("a deletion")
}
