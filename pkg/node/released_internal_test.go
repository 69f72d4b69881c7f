package node

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	extensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	extensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	extensionsv1beta1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/restmapper"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/confirm"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/kube/apiserver"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
)

// envStoredSite names the data directory to the child process of one start.
const envStoredSite = "ATOLL_TEST_STORED_SITE"

// storedSite is a server's data as a release left it.
type storedSite struct {
	name    string
	minor   kubeminor.Minor
	unpack  func(*testing.T) (dataDir string)
	objects int               // at least
	texts   map[string]string // what some paths of the API must show
}

// A real API server reads every object that a release has stored: first as the stored minor, and again after each
// confirmation. A Kubernetes that cannot get there from 1.36 fails this test.
func TestObjectsOfReleases(t *testing.T) {
	const (
		tillSecret = "/api/v1/namespaces/default/secrets/till"
		dbSecret   = "/api/v1/namespaces/shop/secrets/db"
		lastWrite  = "/api/v1/namespaces/default/configmaps/last-write"
	)
	for _, site := range []storedSite{
		{"datastore_of_0.1", 36, firstDatastore, 350, map[string]string{tillSecret: "pin-4711", lastWrite: "acknowledged"}},
		{"snapshot_of_0.1", 36, firstSnapshot, 330, map[string]string{tillSecret: "pin-4711"}},
		{"datastore_of_0.6", 37, sixthDatastore, 410, map[string]string{dbSecret: "4711-of-the-card-terminal", lastWrite: "acknowledged"}},
	} {
		t.Run(site.name, func(t *testing.T) {
			if dir := os.Getenv(envStoredSite); dir != "" {
				site.serve(t, dir)
				return
			}
			t.Parallel()
			dir := site.unpack(t)
			for minor := site.minor; minor <= max(site.minor, kubeminor.Own()); minor++ {
				// A process can run one API server, and chooses its minor once.
				start := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
				start.Env = append(os.Environ(), envStoredSite+"="+dir)
				out, err := start.CombinedOutput()
				t.Logf("%s", out)
				if err != nil || !bytes.Contains(out, []byte("served as Kubernetes "+minor.String())) {
					t.Fatalf("the start as Kubernetes %s: %v", minor, err)
				}
			}
		})
	}
}

// openFirstSnapshot leaves the site's keys in a new data directory.
func openFirstSnapshot(t *testing.T, f releasedtest.Fixture) (dataDir, saved string) {
	key, err := snapshot.LoadKey(f.Path("server/" + snapshot.KeyFile))
	checktest.NoError(t, err)
	dataDir = filepath.Join(f.Dir(), "opened")
	_, _, saved, err = snapshot.Open(t.Context(), bytes.NewReader(f.Read("server/server/snapshots/fixture-*")),
		[]age.Identity{key.Identity}, []snapshot.Signer{key.Signer()}, dataDir)
	checktest.NoError(t, err)
	return dataDir, saved
}

func firstSnapshot(t *testing.T) string {
	dir, saved := openFirstSnapshot(t, releasedtest.Open(t, "fixtures.tar.zst"))
	_, err := datastore.Restore(t.Context(), layout.New(dir).Datastore, saved, "n1", "")
	checktest.NoError(t, err)
	return dir
}

// firstDatastore is that of a killed server, whose last write is only in the Raft log.
func firstDatastore(t *testing.T) string {
	f := releasedtest.Open(t, "fixtures.tar.zst")
	dir, _ := openFirstSnapshot(t, f)
	p := layout.New(dir)
	checktest.NoError(t, os.Rename(f.Path("server/server/db"), p.Datastore))
	checktest.NoError(t, os.MkdirAll(filepath.Dir(p.KubeletConfig), 0o700))
	checktest.NoError(t, os.WriteFile(p.KubeletConfig, nil, 0o600)) // the sign that the node has run
	return dir
}

func sixthDatastore(t *testing.T) string {
	return releasedtest.Open(t, "993c5ade/datastore.tar.zst").Dir()
}

// serve starts the datastore and the API server as a node does, checks the objects, and confirms the next minor.
func (s storedSite) serve(t *testing.T, dir string) {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	_, err := process.Init(process.Config{}, log)
	checktest.NoError(t, err)
	cfg, p := config.Default(), layout.New(dir)
	cfg.DataDir, cfg.NodeName, cfg.Audit = dir, "n1", false
	checktest.NoError(t, CheckData(cfg, uint(kubeminor.Own())))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	checktest.NoError(t, err)
	_, err = pki.Ensure(dir, pki.Subject{NodeName: "n1", APIServer: "https://" + listener.Addr().String()}, pki.NewClock(dir, time.Time{}), log)
	checktest.NoError(t, err)
	checktest.NoError(t, kubeargs.WriteServerFiles(cfg, p))

	socket, site := filepath.Join(dir, "s"), &siteServer{}
	checktest.NoError(t, site.connect(socket))
	t.Cleanup(func() { checktest.NoError(t, site.client.Close()) })
	minor := (&Node{cfg: cfg, log: log}).newMinor()
	server := &kubeminor.Server{
		Node: minor, Store: kubeminor.Datastore{KV: site.client, Prefix: kubeargs.StoragePrefix(cfg)},
		Servers:     func(context.Context) ([]corev1.Node, error) { return nil, nil },
		Period:      func(context.Context) (time.Duration, error) { return confirm.DefaultPeriod, nil },
		Exclusive:   func(ctx context.Context, do func(context.Context) error) error { return do(ctx) },
		RestartGate: func(context.Context) string { return "the test restarts the server" },
	}
	var stored *clientv3.GetResponse
	group, up := &run.Group{Log: log}, make(chan struct{})
	store := group.Add(datastore.New(datastore.Config{Name: "n1", Dir: p.Datastore, Socket: socket}, log))
	chosen := group.Add(server, run.Needs(store))
	read := group.Add(run.Func("read", func(ctx context.Context, ready func()) (err error) {
		if stored, err = takeStock(ctx, site.client); err == nil {
			ready()
			<-ctx.Done()
		}
		return err
	}), run.Needs(chosen))
	addr := netip.MustParseAddr("192.0.2.1") // for the endpoint of the Service; nothing connects to it
	api := group.Add(apiserver.New(apiserver.Config{
		Args: kubeargs.APIServer(cfg, p, addr, "unix://"+socket), Listener: listener, IsOut: registration.IsRevoked,
	}, log), run.Needs(read))
	group.Add(run.Func("up", func(ctx context.Context, ready func()) error {
		ready()
		close(up)
		<-ctx.Done()
		return nil
	}), run.Needs(api))
	alive := background(t, group)
	waitFor(t, 4*time.Minute, "the API is ready", func() bool {
		alive()
		select {
		case <-up:
			return true
		default:
			return false
		}
	})

	admin := lazyClient(t, p.AdminKubeconfig)
	count := wantAllObjects(t, admin, stored)
	if count < s.objects {
		t.Errorf("the datastore has %d objects, want at least %d", count, s.objects)
	}
	for path, text := range s.texts {
		got, err := admin.Discovery().RESTClient().Get().AbsPath(path).SetHeader("Accept", runtime.ContentTypeProtobuf).DoRaw(t.Context())
		if err != nil || !bytes.Contains(got, []byte(text)) {
			t.Errorf("%s lacks %q: %s, %v", path, text, got, err)
		}
	}
	served, err := admin.Discovery().ServerVersion()
	checktest.NoError(t, err)
	t.Logf("%d objects served as Kubernetes 1.%s", count, served.EmulationMinor)
	checktest.NoError(t, server.Confirm(t.Context()))
}

// takeStock reads all objects before the API server changes any. It then deletes the registration of the metrics API,
// or the API server would call whatever has that port on this machine.
func takeStock(ctx context.Context, kv clientv3.KV) (*clientv3.GetResponse, error) {
	stored, err := kv.Get(ctx, "/registry/", clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	for _, object := range stored.Kvs {
		key := string(object.Key)
		if strings.Contains(key, "/apiservices/") && strings.HasSuffix(key, ".metrics.k8s.io") {
			if _, err := kv.Delete(ctx, key); err != nil {
				return nil, err
			}
		}
	}
	return stored, nil
}

// protobufMagic begins what Kubernetes stores or serves as protobuf.
const protobufMagic = "k8s\x00"

// wantAllObjects lists each stored kind at the stored revision, which the start of the API server has not changed.
func wantAllObjects(t *testing.T, admin kubernetes.Interface, stored *clientv3.GetResponse) (count int) {
	kinds := map[schema.GroupKind]map[string][]byte{}
	for _, object := range stored.Kvs {
		key := string(object.Key)
		if slices.Contains([]string{"ranges", "masterleases", "peerserverleases"}, strings.Split(key, "/")[2]) {
			continue // the API server's own records, which it serves to nobody
		}
		kind := kindOf(t, key, object.Value)
		if kinds[kind] == nil {
			kinds[kind] = map[string][]byte{}
		}
		kinds[kind][key] = object.Value
		count++
	}
	var mapper meta.RESTMapper
	// Custom kinds enter the discovery shortly after the server is ready.
	waitFor(t, time.Minute, "the discovery of custom kinds", func() bool {
		groups, err := restmapper.GetAPIGroupResources(admin.Discovery())
		checktest.NoError(t, err)
		mapper = restmapper.NewDiscoveryRESTMapper(groups)
		for kind := range kinds {
			if _, err := mapper.RESTMapping(kind); err != nil {
				return false
			}
		}
		return true
	})
	for kind, objects := range kinds {
		mapping, err := mapper.RESTMapping(kind)
		checktest.NoError(t, err)
		wantListed(t, admin, mapping.Resource, stored.Header.Revision, objects)
	}
	return count
}

func kindOf(t *testing.T, key string, value []byte) schema.GroupKind {
	switch {
	case strings.HasPrefix(key, "/registry/secrets/"):
		return schema.GroupKind{Kind: "Secret"}
	case json.Valid(value):
		var object metav1.TypeMeta
		checktest.NoError(t, json.Unmarshal(value, &object))
		return object.GroupVersionKind().GroupKind()
	}
	return unwrap(t, value).GroupVersionKind().GroupKind()
}

func unwrap(t *testing.T, value []byte) *runtime.Unknown {
	var envelope runtime.Unknown
	checktest.NoError(t, envelope.Unmarshal(bytes.TrimPrefix(value, []byte(protobufMagic))))
	return &envelope
}

// wantListed fails unless the list has each object with all that was stored. Secrets are encrypted, so of them it
// checks the number: a list fails if one does not decrypt.
func wantListed(t *testing.T, admin kubernetes.Interface, resource schema.GroupVersionResource, revision int64, objects map[string][]byte) {
	root := "/apis"
	if resource.Group == "" {
		root = "/api"
	}
	list := func(contentType string) []byte {
		data, err := admin.Discovery().RESTClient().Get().AbsPath(root, resource.Group, resource.Version, resource.Resource).
			Param("resourceVersion", strconv.FormatInt(revision, 10)).Param("resourceVersionMatch", "Exact").
			SetHeader("Accept", contentType).DoRaw(t.Context())
		if err != nil {
			t.Fatalf("list %s: %v: %s", resource, err, data)
		}
		return data
	}
	var asJSON struct{ Items []json.RawMessage }
	checktest.NoError(t, json.Unmarshal(list(runtime.ContentTypeJSON), &asJSON))
	// Both are in the order of the keys.
	keys := slices.Sorted(maps.Keys(objects))
	if len(asJSON.Items) != len(keys) {
		t.Fatalf("%s: %d are served, and %d were stored", resource, len(asJSON.Items), len(keys))
	}
	switch first := objects[keys[0]]; {
	case resource.Resource == "customresourcedefinitions":
		for i, key := range keys {
			wantDefinition(t, objects[key], asJSON.Items[i])
		}
	case json.Valid(first):
		for i, key := range keys {
			releasedtest.Whole(t, objects[key], asJSON.Items[i], ".apiVersion", ".kind") // a list has these once
		}
	case bytes.HasPrefix(first, []byte(protobufMagic)):
		const items = 2
		served, _ := fieldsOf(unwrap(t, list(runtime.ContentTypeProtobuf)).Raw)
		for i, key := range keys {
			if !holdsAll(served[items][i], unwrap(t, objects[key]).Raw) {
				t.Errorf("%s has lost something:\nstored %q\nserved %q", key, objects[key], served[items][i])
			}
		}
	}
}

// wantDefinition compares a stored CustomResourceDefinition with the served one, converted back to v1beta1.
func wantDefinition(t *testing.T, stored, served []byte) {
	var was extensionsv1beta1.CustomResourceDefinition
	var is extensionsv1.CustomResourceDefinition
	var internal extensions.CustomResourceDefinition
	checktest.NoError(t, json.Unmarshal(served, &is))
	checktest.NoError(t, extensionsv1.Convert_v1_CustomResourceDefinition_To_apiextensions_CustomResourceDefinition(&is, &internal, nil))
	checktest.NoError(t, extensionsv1beta1.Convert_apiextensions_CustomResourceDefinition_To_v1beta1_CustomResourceDefinition(&internal, &was, nil))
	releasedtest.Whole(t, stored, was, ".apiVersion", ".kind")
}

// holdsAll reports whether a protobuf value has all that the stored one has. It reads the wire format, because today's
// types would drop a field that they no longer know from both.
func holdsAll(served, stored []byte) bool {
	if bytes.Equal(served, stored) {
		return true
	}
	has, isMessage := fieldsOf(served)
	had, wasMessage := fieldsOf(stored)
	if len(stored) > 0 && (!isMessage || !wasMessage) {
		return false
	}
	for number, values := range had {
		for _, value := range values {
			if !slices.ContainsFunc(has[number], func(now []byte) bool { return holdsAll(now, value) }) {
				return false
			}
		}
	}
	return true
}

func TestHoldsAllNoticesALoss(t *testing.T) {
	pod := func(c corev1.Container) []byte {
		data, err := (&corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{c}}}).Marshal()
		checktest.NoError(t, err)
		return data
	}
	stored := pod(corev1.Container{Image: "till:1", Args: []string{"sell"}})
	if !holdsAll(pod(corev1.Container{Image: "till:1", Args: []string{"sell"}, WorkingDir: "/"}), stored) {
		t.Error("a new default counts as a loss")
	}
	if holdsAll(pod(corev1.Container{Image: "till:1"}), stored) || holdsAll(pod(corev1.Container{Image: "till:2", Args: []string{"sell"}}), stored) {
		t.Error("a lost or changed field passes")
	}
}

// fieldsOf returns the values of a message's fields, or false if the bytes are no message.
func fieldsOf(message []byte) (map[protowire.Number][][]byte, bool) {
	fields := map[protowire.Number][][]byte{}
	for len(message) > 0 {
		number, wireType, length := protowire.ConsumeField(message)
		if length < 0 {
			return nil, false
		}
		value := message[protowire.SizeTag(number):length]
		if wireType == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		fields[number], message = append(fields[number], value), message[length:]
	}
	return fields, true
}
