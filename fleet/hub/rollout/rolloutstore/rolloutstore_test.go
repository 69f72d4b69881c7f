package rolloutstore_test

import (
	"errors"
	"path/filepath"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutstore"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/versioned"
)

// A row that a newer hub wrote is neither misread nor overwritten. A row without a marker is read as format 1.
func TestMembershipFormat(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")})
	checktest.NoError(t, err)
	t.Cleanup(func() { _ = rows.Close() })
	const newer = `{"format":2,"members":{}}`
	for name, body := range map[string]string{"r-000001": `{"members":["a","b"],"waves":[1,1],"changed":["pos"]}`, "r-000002": newer} {
		checktest.NoError(t, rows.ChangeObject(t.Context(), sites.KindWaves, name, func([]byte) ([]byte, error) { return []byte(body), nil }))
	}
	store := &rolloutstore.Store{Sites: rows}
	old := &assignment.Rollout{Name: "r-000001"}
	if err := store.LoadMembers(t.Context(), old); err != nil || old.Wave["b"] != 1 || !old.Changed["pos"] {
		t.Errorf("a row without a marker: %+v, %v", old, err)
	}
	if err := store.LoadMembers(t.Context(), &assignment.Rollout{Name: "r-000002"}); !errors.Is(err, versioned.ErrNewer) {
		t.Errorf("reading a newer row: %v", err)
	}
	err = store.Create(t.Context(), &api.Rollout{ObjectMeta: metav1.ObjectMeta{Name: "r-000002"}}, assignment.Membership{})
	if !errors.Is(err, versioned.ErrNewer) {
		t.Errorf("overwriting a newer row: %v", err)
	}
	if body, err := rows.Object(t.Context(), sites.KindWaves, "r-000002"); err != nil || string(body) != newer {
		t.Errorf("the newer row is now %s, %v", body, err)
	}
}
