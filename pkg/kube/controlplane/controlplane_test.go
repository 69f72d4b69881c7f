package controlplane_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/client-go/kubernetes"
	"k8s.io/kubernetes/plugin/pkg/auth/authorizer/rbac/bootstrappolicy"

	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// tokens knows one.
type tokens struct{}

func (tokens) AuthenticateToken(_ context.Context, token string) (*authenticator.Response, bool, error) {
	if token != "of-ann" {
		return nil, false, nil
	}
	return &authenticator.Response{User: &user.DefaultInfo{Name: "ann", Groups: []string{"system:masters"}}}, true, nil
}

// It starts on a real datastore, lets the caller's handler go first, knows the caller's tokens, and stops when asked. Everything else that it
// promises is tested where it is used, in fleet/hub: it cannot be started twice in one process.
func TestControlPlane(t *testing.T) {
	dir := t.TempDir()
	set, err := pki.Ensure(dir, pki.Subject{NodeName: "test"}, pki.NewClock(dir, time.Time{}), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	log := slog.New(slog.DiscardHandler)
	store := datastore.New(datastore.Config{Dir: filepath.Join(dir, "data"), Socket: filepath.Join(dir, "data.sock")}, log)
	storeCtx, stopStore := context.WithCancel(context.WithoutCancel(ctx))
	stored, ready := make(chan error, 1), make(chan struct{})
	go func() { stored <- store.Run(storeCtx, func() { close(ready) }) }()
	defer func() {
		stopStore()
		if err := <-stored; err != nil {
			t.Error(err)
		}
	}()
	<-ready

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var server *controlplane.Server
	server = controlplane.New(controlplane.Config{
		Args: controlplane.Args{
			"etcd-servers": store.Servers(), "advertise-address": "127.0.0.1", "cert-dir": dir,
			"tls-cert-file": set.APIServer, "tls-private-key-file": set.APIServer, "client-ca-file": set.ClientCA.Cert, "authorization-mode": "RBAC",
			"api-audiences": "https://test", "service-account-issuer": "https://test",
			"service-account-key-file": set.ServiceAccountKey, "service-account-signing-key-file": set.ServiceAccountKey,
		},
		Listener: l, Tokens: tokens{}, Archival: []schema.GroupResource{records.GroupResource()},
		Front: func(api http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/mine" {
					api.ServeHTTP(w, r)
					return
				}
				who, err := server.Access().Who(r)
				if err != nil {
					http.Error(w, err.Error(), http.StatusUnauthorized)
					return
				}
				for _, verb := range []string{"get", "fly"} {
					if ok, err := server.Access().May(r.Context(), who, verb, "example.com", "things/part", "a"); err != nil || !ok {
						http.Error(w, "may not "+verb, http.StatusForbidden)
						return
					}
				}
				_, _ = io.WriteString(w, who.GetName())
			})
		},
	}, log)
	if server.Started() || server.Access() != nil {
		t.Error("it claims to run before it does")
	}
	ended, up := make(chan error, 1), make(chan struct{})
	go func() { ended <- server.Run(ctx, func() { close(up) }) }()
	select {
	case <-up:
	case err := <-ended:
		t.Fatal(err)
	case <-time.After(3 * time.Minute):
		t.Fatal("not ready within three minutes")
	}

	client, err := kubernetes.NewForConfig(server.Loopback())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.CoreV1().Namespaces().List(ctx, metav1.ListOptions{}); err != nil {
		t.Error(err)
	}
	checkRoles(ctx, t, client)
	checkArchival(t, server.Loopback())
	for _, row := range []struct {
		token, want string
		status      int
	}{{"of-ann", "ann", 200}, {"of-eve", "", 401}, {"", "", 401}} {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+l.Addr().String()+"/mine", nil)
		if err != nil {
			t.Fatal(err)
		}
		if row.token != "" {
			r.Header.Set("Authorization", "Bearer "+row.token)
		}
		transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true} //nolint:gosec // itself
		answer, err := (&http.Client{Transport: transport}).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || answer.StatusCode != row.status || (row.want != "" && string(body) != row.want) {
			t.Errorf("token %q: %s, %s, %v", row.token, answer.Status, body, err)
		}
	}
	if _, err := server.Access().Who(&http.Request{Header: http.Header{}}); !errors.Is(err, controlplane.ErrNobody) {
		t.Errorf("a request of nobody: %v", err)
	}
	cancel()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("it does not stop within a minute")
	}
}

// checkRoles looks for what package boot makes in the place of upstream's start hooks. They must be there when the server says that it is ready.
func checkRoles(ctx context.Context, t *testing.T, client kubernetes.Interface) {
	t.Helper()
	bindings, err := client.RbacV1().ClusterRoleBindings().List(ctx, metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	there := map[string]bool{}
	for _, b := range bindings.Items {
		there[b.Name] = true
	}
	for _, want := range slices.Concat(bootstrappolicy.ClusterRoleBindings(), bootstrappolicy.ControllerRoleBindings()) {
		if !there[want.Name] {
			t.Errorf("no cluster role binding %s", want.Name)
		}
	}
	for namespace, roles := range bootstrappolicy.NamespaceRoles() {
		for _, want := range roles {
			if _, err := client.RbacV1().Roles(namespace).Get(ctx, want.Name, metav1.GetOptions{}); err != nil {
				t.Error(err)
			}
		}
	}
}
