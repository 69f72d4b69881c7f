package hub_test

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/state"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// The hub starts on a backup of 0.1, whose Kubernetes was 1.36. The other releases' objects are put into the history of
// that datastore, one release after another. So one API server reads them all, and no controller acts on them: their
// Receivers name other hosts.
func TestHubStartsOnReleasedBackup(t *testing.T) {
	if ranInChild(t) {
		return
	}
	first, dir := releasedtest.Open(t, "fixtures.tar.zst"), t.TempDir()
	data := filepath.Join(dir, "hub")
	original := restoreObjects(t, first.Read("hub.backup"), data)
	history := map[string][]storedObject{"993c5ade/hub/kinds": filledObjects(releasedtest.Open(t, "993c5ade/hub/kinds"))}
	for _, fixture := range []string{
		"882947c5/shop.tar.zst", "882947c5/images.backup", "806ea0a9/shop.tar.zst", "4ed177bf/rollouts.tar.zst",
		"cb6f6711/rollouts.tar.zst", "cb6f6711/shop.tar.zst",
	} {
		other := filepath.Join(t.TempDir(), "hub")
		history[fixture] = restoreObjects(t, releasedtest.Open(t, fixture).Read("*.backup"), other)
		acceptSecretsOf(t, data, other)
	}
	withDatastore(t, data, func(client *clientv3.Client) {
		for _, objects := range history {
			replaceObjects(t, client, objects)
		}
		replaceObjects(t, client, original)
	})
	history["fixtures.tar.zst"] = original

	startOn(t, dir, "", "")
	for fixture, objects := range history {
		expectServed(t, fixture, objects)
	}
	checktest.Must(shared.kube.RbacV1().ClusterRoleBindings().Create(t.Context(), &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: "tills"},
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "atoll-fleet-editor"},
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.GroupKind, APIGroup: rbacv1.GroupName, Name: "tills"}},
	}, metav1.CreateOptions{}))
	expectWorkGoesOn(t, releasedtest.Site, string(first.Read("user-token")), "new prices\nthe till's secret\nthe shop's apps\n")
}

// restoreObjects restores a backup as the data directory dir, and returns the API's objects.
func restoreObjects(t *testing.T, archive []byte, dir string) (objects []storedObject) {
	ctx := t.Context()
	checktest.Must(backup.Restore(ctx, bytes.NewReader(archive), dir, nil))
	st := checktest.Must(state.Open(ctx, state.Config{Dir: filepath.Join(dir, "datastore")}, slog.New(slog.DiscardHandler)))
	defer func() { checktest.NoError(t, st.Close(ctx)) }()
	for _, kv := range checktest.Must(st.Range(ctx, &etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})).Kvs {
		if o := (storedObject{key: string(kv.Key), value: kv.Value}); o.isServed() {
			objects = append(objects, o)
		}
	}
	return objects
}

// filledObjects returns one object of each kind, with every field set.
func filledObjects(f releasedtest.Fixture) (objects []storedObject) {
	for _, file := range checktest.Must(os.ReadDir(f.Dir())) {
		resource := strings.TrimSuffix(file.Name(), ".json")
		objects = append(objects, storedObject{key: "/hub/" + api.GroupName + "/" + resource + "/filled", value: f.Read(file.Name())})
	}
	return objects
}

// acceptSecretsOf adds the key with which another hub has encrypted its Secrets.
func acceptSecretsOf(t *testing.T, dir, other string) {
	var own, added apiserverv1.EncryptionConfiguration
	path := pki.PathsIn(dir).EncryptionConfig
	checktest.NoError(t, json.Unmarshal(checktest.Must(os.ReadFile(path)), &own))
	checktest.NoError(t, json.Unmarshal(checktest.Must(os.ReadFile(pki.PathsIn(other).EncryptionConfig)), &added))
	own.Resources[0].Providers = append(own.Resources[0].Providers, added.Resources[0].Providers[0])
	checktest.NoError(t, os.WriteFile(path, checktest.Must(json.Marshal(own)), 0o600))
}

// withDatastore runs the datastore of a hub that is stopped.
func withDatastore(t *testing.T, dir string, use func(*clientv3.Client)) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	store := datastore.New(datastore.Config{
		Name: "hub", Dir: filepath.Join(dir, "datastore"), Socket: filepath.Join(dir, "datastore.sock"),
	}, slog.New(slog.DiscardHandler))
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- store.Run(ctx, func() { close(ready) }) }()
	select {
	case err := <-ended:
		t.Fatalf("the datastore ended: %v", err)
	case <-ready:
	}
	client := checktest.Must(clientv3.New(clientv3.Config{Endpoints: []string{store.Servers()}, Logger: zap.NewNop()}))
	use(client)
	checktest.NoError(t, client.Close())
	cancel()
	checktest.NoError(t, <-ended)
}

// replaceObjects makes objects the only ones, and gives each its new revision.
func replaceObjects(t *testing.T, client *clientv3.Client, objects []storedObject) {
	checktest.Must(client.Delete(t.Context(), "/hub/", clientv3.WithPrefix()))
	for i, o := range objects {
		objects[i].revision = checktest.Must(client.Put(t.Context(), o.key, string(o.value))).Header.Revision
	}
}
