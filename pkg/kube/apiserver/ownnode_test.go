package apiserver_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/manifests"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/kube/apiserver"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// site is an API server on a datastore, with the rights that every site has from the start.
type site struct {
	dir, url string
	admin    kubernetes.Interface
}

func startSite(t *testing.T) *site {
	t.Helper()
	if testing.Short() {
		t.Skip("starts an API server")
	}
	log := slog.New(slog.DiscardHandler)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	port := strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	s := &site{dir: t.TempDir(), url: "https://127.0.0.1:" + port}
	_, err = pki.Ensure(s.dir, pki.Subject{NodeName: "n1", APIServer: s.url}, pki.NewClock(s.dir, time.Time{}), log)
	must(t, err)
	p := pki.PathsIn(s.dir)
	store := datastore.New(datastore.Config{Name: "n1", Dir: filepath.Join(s.dir, "db"), Socket: filepath.Join(s.dir, "db.sock")}, log)
	const issuer = "https://test"
	g := run.Group{Log: log}
	data := g.Add(store)
	server := g.Add(apiserver.New(apiserver.Config{Listener: l, Args: map[string]string{
		"etcd-servers": store.Servers(), "bind-address": "127.0.0.1", "secure-port": port, "advertise-address": "192.0.2.1",
		"cert-dir": p.ServerTLS, "tls-cert-file": p.APIServer, "tls-private-key-file": p.APIServer, "client-ca-file": p.ClientCA.Cert,
		"authorization-mode": "Node,RBAC", "api-audiences": issuer, "service-account-issuer": issuer, "service-cluster-ip-range": "10.43.0.0/16",
		"service-account-key-file": p.ServiceAccountKey, "service-account-signing-key-file": p.ServiceAccountKey,
	}}, log), run.Needs(data))
	up := make(chan struct{})
	g.Add(run.Func("up", func(ctx context.Context, ready func()) error { ready(); close(up); <-ctx.Done(); return nil }), run.Needs(server))
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- g.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	select {
	case <-up:
	case <-time.After(2 * time.Minute):
		t.Fatal("the API server does not start")
	}
	config := &rest.Config{Host: s.url, QPS: -1, TLSClientConfig: rest.TLSClientConfig{CAFile: p.ServerCA.Cert, CertFile: p.Admin, KeyFile: p.Admin}}
	s.admin, err = kubernetes.NewForConfig(config)
	must(t, err)
	s.giveRights(t, config)
	return s
}

// giveRights makes the objects of manifests/access.yaml.
func (s *site) giveRights(t *testing.T, config *rest.Config) {
	t.Helper()
	client, err := dynamic.NewForConfig(config)
	must(t, err)
	text, err := manifests.Files.ReadFile("access.yaml")
	must(t, err)
	for documents := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), 4096); ; {
		o := &unstructured.Unstructured{}
		if err := documents.Decode(o); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
		kind := schema.GroupVersionResource{Group: "rbac.authorization.k8s.io", Version: "v1", Resource: strings.ToLower(o.GetKind()) + "s"}
		_, err := client.Resource(kind).Namespace(o.GetNamespace()).Create(t.Context(), o, metav1.CreateOptions{})
		must(t, err)
	}
}

// agent has the certificate with which the parts of a node come.
func (s *site) agent(t *testing.T, node string) kubernetes.Interface {
	t.Helper()
	keys, err := pki.NewNodeKeys()
	must(t, err)
	requests, err := keys.Requests()
	must(t, err)
	signed, err := pki.SignNode(s.dir, node, nil, requests, time.Now())
	must(t, err)
	dir := t.TempDir()
	must(t, signed.Save(dir, keys))
	p := pki.PathsIn(dir)
	client, err := kubernetes.NewForConfig(&rest.Config{Host: s.url, QPS: -1, TLSClientConfig: rest.TLSClientConfig{CAFile: p.AgentServerCA, CertFile: p.AgentClient, KeyFile: p.AgentClient}})
	must(t, err)
	return client
}

// A stolen agent must not change other nodes, their volumes, or what the site's names lead to.
func TestAnAgentChangesItsOwnNodeAlone(t *testing.T) {
	s := startSite(t)
	t.Run("taint eviction", s.checkTaintEviction)
	ctx := t.Context()
	for _, node := range []string{"n1", "a1"} {
		_, err := s.admin.CoreV1().Nodes().Create(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}}, metav1.CreateOptions{})
		must(t, err)
		_, err = s.admin.CoreV1().PersistentVolumes().Create(ctx, volume("of-"+node, node), metav1.CreateOptions{})
		must(t, err)
		_, err = s.admin.CoreV1().PersistentVolumeClaims("default").Create(ctx, claim("of-"+node, node), metav1.CreateOptions{})
		must(t, err)
	}
	a1 := s.agent(t, "a1")
	address := []byte(`{"metadata":{"annotations":{"flannel.alpha.coreos.com/public-ip":"192.0.2.9"}}}`)
	patch := func(node, body string, sub ...string) error {
		_, err := a1.CoreV1().Nodes().Patch(ctx, node, types.StrategicMergePatchType, []byte(body), metav1.PatchOptions{}, sub...)
		return err
	}
	makeVolume := func(pv *corev1.PersistentVolume) error {
		_, err := a1.CoreV1().PersistentVolumes().Create(ctx, pv, metav1.CreateOptions{})
		return err
	}
	dns := func(name, service, node string) error {
		_, err := a1.DiscoveryV1().EndpointSlices("kube-system").Create(ctx, slice(name, service, node), metav1.CreateOptions{})
		return err
	}
	for _, row := range []struct {
		name string
		may  bool
		err  error
	}{
		{"its own address", true, patch("a1", string(address), "status")},
		{"the address of another", false, patch("n1", string(address), "status")},
		{"its own labels", false, patch("a1", `{"metadata":{"labels":{"node-role.kubernetes.io/control-plane":"true"}}}`, "status")},
		{"a taint on another", false, patch("n1", `{"spec":{"taints":[{"key":"x","effect":"NoExecute"}]}}`)},
		{"a volume of its own", true, makeVolume(volume("new-a1", "a1"))},
		{"a volume of another", false, makeVolume(volume("new-n1", "n1"))},
		{"a volume that is somewhere else", false, makeVolume(elsewhere(volume("nfs", "a1")))},
		{"deletes its volume", true, a1.CoreV1().PersistentVolumes().Delete(ctx, "of-a1", metav1.DeleteOptions{})},
		{"deletes that of another", false, a1.CoreV1().PersistentVolumes().Delete(ctx, "of-n1", metav1.DeleteOptions{})},
		{"sends back a claim", true, sendBack(ctx, a1, "of-a1")},
		{"takes that of another", false, sendBack(ctx, a1, "of-n1")},
		{"its own DNS", true, dns("kube-dns-a1", "kube-dns", "a1")},
		{"the DNS of another", false, dns("kube-dns-n1", "kube-dns", "n1")},
		{"itself as all of DNS", false, dns("kube-dns-a1", "kube-dns", "n1")},
		{"another service", false, dns("kube-dns-a1", "metrics-server", "a1")},
	} {
		if row.may && row.err != nil || !row.may && !apierrors.IsForbidden(row.err) {
			t.Errorf("%s: %v, allowed should be %v", row.name, row.err, row.may)
		}
	}
}

func sendBack(ctx context.Context, client kubernetes.Interface, name string) error {
	claims := client.CoreV1().PersistentVolumeClaims("default")
	c, err := claims.Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	c.Annotations = nil
	_, err = claims.Update(ctx, c, metav1.UpdateOptions{})
	return err
}

func volume(name, node string) *corev1.PersistentVolume {
	on := corev1.NodeSelectorRequirement{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}
	return &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{"atoll.dev/node": node}},
		Spec: corev1.PersistentVolumeSpec{
			Capacity: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: "/data/" + name}},
			NodeAffinity:           &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{on}}}}},
		},
	}
}

func elsewhere(pv *corev1.PersistentVolume) *corev1.PersistentVolume {
	pv.Spec.PersistentVolumeSource = corev1.PersistentVolumeSource{NFS: &corev1.NFSVolumeSource{Server: "192.0.2.9", Path: "/"}}
	return pv
}

func claim(name, node string) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{"volume.kubernetes.io/selected-node": node}},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources:   corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
		},
	}
}

func slice(name, service, node string) *discoveryv1.EndpointSlice {
	return &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Name: name, Labels: map[string]string{discoveryv1.LabelServiceName: service}},
		AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.42.9.1"}, NodeName: &node}},
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
