package agent_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/incluster"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredStateOfAnAdoptedCluster(t *testing.T) {
	var secrets []corev1.Secret
	checktest.NoError(t, json.Unmarshal(releasedtest.Open(t, "882947c5/site/adopted-state.tar.zst").Read("secrets.json"), &secrets))
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if i := slices.IndexFunc(secrets, func(s corev1.Secret) bool { return s.Name == path.Base(r.URL.Path) }); i >= 0 {
			_ = json.NewEncoder(w).Encode(secrets[i])
			return
		}
		selector, err := labels.Parse(r.URL.Query().Get("labelSelector"))
		if err != nil || path.Base(r.URL.Path) != "secrets" {
			http.NotFound(w, r)
			return
		}
		list := metav1.PartialObjectMetadataList{TypeMeta: metav1.TypeMeta{APIVersion: "meta.k8s.io/v1", Kind: "PartialObjectMetadataList"}}
		for _, s := range secrets {
			if selector.Matches(labels.Set(s.Labels)) {
				list.Items = append(list.Items, metav1.PartialObjectMetadata{ObjectMeta: s.ObjectMeta})
			}
		}
		_ = json.NewEncoder(w).Encode(list)
	}))
	defer api.Close()

	store, err := incluster.NewStore(&rest.Config{Host: api.URL}, metav1.NamespaceSystem)
	checktest.NoError(t, err)
	if keys, err := store.List(t.Context(), ""); err != nil || !slices.Equal(keys, []string{"epoch", "piece/large"}) {
		t.Errorf("the keys are %q, %v", keys, err)
	}
	if value, _, err := store.Get(t.Context(), "piece/large"); err != nil || string(value) != strings.Repeat("0123456789", 100_000) {
		t.Errorf("the value in two Secrets has %d bytes, %v", len(value), err)
	}
}
