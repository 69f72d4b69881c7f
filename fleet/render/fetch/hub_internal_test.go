package fetch

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestTheHubLoginStaysAtTheHub(t *testing.T) {
	other := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the hub's transport has called another host")
	}))
	defer other.Close()
	hub := httptest.NewTLSServer(http.RedirectHandler(other.URL+"/v2/", http.StatusFound))
	defer hub.Close()
	f := New(Config{}).WithHubLogin(func(string) (http.RoundTripper, error) { return hub.Client().Transport, nil })
	repository, err := f.openOCI(t.Context(), ociScheme+hub.Listener.Addr().String()+"/charts/menu")
	if err == nil {
		_, err = repository.tag(t.Context(), "1.0.0")
	}
	if err == nil || !strings.Contains(err.Error(), "redirected away") {
		t.Errorf("a redirect to another host: %v", err)
	}
}
