package onboard

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/spare"
)

func TestAFailedInstallationIsReportedAndRepeated(t *testing.T) {
	dir := t.TempDir()
	site := Site{Reach: "admin", Flags: map[string]string{"vip": "auto"}, Token: func(time.Duration) (string, error) { return "s3cret", nil }}
	checkIns := make(chan spare.CheckIn, 10)
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var c spare.CheckIn
		if json.NewDecoder(r.Body).Decode(&c) != nil {
			fmt.Fprintf(w, `cd %q; [ -e ran ] || { touch ran; echo "Error: no TPM for $ATOLL_TOKEN"; exit 1; }; echo $ATOLL_TOKEN "$@" >>ran`, dir)
			return
		}
		checkIns <- c
		sealed, err := site.grant(spare.Request{Recipient: c.Recipient, Site: "shop", Node: "n2"})
		if err != nil || json.NewEncoder(w).Encode(spare.Answer{Grant: sealed}) != nil {
			t.Error("no grant was sent:", err)
		}
	}))
	defer hub.Close()
	var screen strings.Builder
	m := Machine{Hub: hub.URL, HTTP: hub.Client(), Dir: dir, DataDir: dir, CodeOf: strings.ToUpper, Poll: time.Millisecond, Screen: &screen}
	for range 2 { // the second run is the next boot
		if err := m.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if ran, err := os.ReadFile(dir + "/ran"); string(ran) != "s3cret server --node-name=n2 --vip=auto\n" {
		t.Errorf("the installer got %q, %v", ran, err)
	}
	if len(checkIns) != 3 || (<-checkIns).Problem != "" || !strings.Contains((<-checkIns).Problem, "no TPM for [redacted]") || !(<-checkIns).Installed {
		t.Error("the hub was not told of the failure and then of the success")
	}
	if exists(dir+"/key") || !strings.Contains(screen.String(), "server n2 of shop") {
		t.Errorf("the key is left, or the screen is wrong:\n%s", &screen)
	}
}

func TestANodeIsNoSpare(t *testing.T) {
	m := Machine{Dir: t.TempDir(), DataDir: t.TempDir()}
	if err := os.MkdirAll(m.DataDir+"/server/tls", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := m.Run(t.Context()); !strings.Contains(fmt.Sprint(err), "has a node's data") {
		t.Errorf("got %v", err)
	}
}

func TestALowerHubReachKeepsTheToken(t *testing.T) {
	if _, err := (Site{Reach: "operator"}).grant(spare.Request{}); !strings.Contains(fmt.Sprint(err), "hub-reach is operator") {
		t.Errorf("got %v", err)
	}
}
