package cli

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// On a server, kubectl reaches any API server that is well, unless somebody says where to go.
func TestAnyServer(t *testing.T) {
	file := filepath.Join(t.TempDir(), "kubeconfig.yaml")
	if err := os.WriteFile(file, pki.Kubeconfig("https://127.0.0.1:6443", "admin", pki.Credentials{}), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		args []string
		want string
	}{
		{[]string{"get", "nodes"}, "https://127.0.0.1:6444"},
		{[]string{"get", "nodes", "--server", "https://127.0.0.1:6443"}, ""},
		{[]string{"--kubeconfig=other.yaml", "get", "nodes"}, ""},
	} {
		if got := anyServer(file, row.args); got != row.want {
			t.Errorf("%v: %v, want %v", row.args, got, row.want)
		}
	}
	if got := anyServer(file+".gone", nil); got != "" {
		t.Errorf("without a kubeconfig: %v", got)
	}
}

// With atoll stopped on this machine, kubectl asks another server, and says so.
func TestAnotherServer(t *testing.T) {
	api := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer api.Close()
	dead := porttest.Reserve(t)
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, data, 0o600)); err != nil {
			t.Fatal(err)
		}
		return file
	}
	authority := write("ca.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw}))
	kubeconfig := write("kubeconfig.yaml", []byte("apiVersion: v1\nkind: Config\ncurrent-context: a\ncontexts: [{name: a, context: {cluster: a}}]\n"+
		"clusters: [{name: a, cluster: {server: 'https://127.0.0.1:6443', certificate-authority: "+authority+"}}]\n"))
	own := "https://" + dead.String()
	ask := func() (url, said string) {
		var says bytes.Buffer
		url = orAnother(t.Context(), &says, own, kubeconfig, dir)
		return url, says.String()
	}
	if url, said := ask(); url != own || !strings.Contains(said, "no other server of the site answers") {
		t.Errorf("with nobody there: %s, %q", url, said)
	}
	places := []netip.AddrPort{netip.MustParseAddrPort(dead.String()), netip.MustParseAddrPort(api.Listener.Addr().String())}
	known, err := json.Marshal([]formation.Place{{Box: strings.Repeat("ab", 32), Name: "n2", Server: true, Places: places}})
	if err != nil {
		t.Fatal(err)
	}
	write("server/box/boxes.json", known)
	if url, said := ask(); url != api.URL || !strings.Contains(said, "Asking n2 at "+places[1].String()) {
		t.Errorf("with another server: %s, %q", url, said)
	}
	own = api.URL
	if url, said := ask(); url != own || said != "" {
		t.Errorf("with the own one: %s, %q", url, said)
	}
}
