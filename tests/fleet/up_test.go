package fleet_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// `make up` and `make down` as people run them, in a folder and under a number of their own.
func TestUpAndDown(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	if os.Geteuid() != 0 {
		t.Skip("needs root, for the lab")
	}
	root, err := lab.Repository()
	if err != nil {
		t.Fatal(err)
	}
	parent := t.TempDir()
	dir := filepath.Join(parent, "lab")
	script := func(name string, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, filepath.Join(root, "scripts", name), args...)
		cmd.Env = append(os.Environ(), "ATOLL_LAB_DIR="+dir, "ATOLL_SOAK=")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("scripts/%s: %v\n%s", name, err, out)
		}
		return string(out)
	}
	t.Cleanup(func() { script("down") }) // a second time it has nothing to do

	out := script("up", "--id=-1")
	if !strings.Contains(out, "runs the fleet's apps") {
		t.Fatalf("it does not say that the site runs:\n%s", out)
	}
	if !regexp.MustCompile(`(?s)in waves\n.*sites get something new.*APP +CHANGE.* pos .*WAVE +SITES.* first +15 +5 `).MatchString(out) {
		t.Errorf("it does not show the plan of the new version, and its waves:\n%s", out)
	}
	tills := regexp.MustCompile(`The tills answer in the shop: (http://\S+)`).FindStringSubmatch(out)
	if tills == nil || !strings.Contains(out, "hello from pos-") {
		t.Fatalf("it has not requested the address of the tills:\n%s", out)
	}
	for range 20 { // each request may reach another pod, on another node
		if _, err := fetchFromLAN(t.Context(), tills[1]); err != nil {
			t.Fatalf("the tills: %v", err)
		}
	}
	watchable(t, out, filepath.Join(dir, "hub/data/server/tls/server-ca.crt"))
	var made struct{ ID int }
	data, err := os.ReadFile(filepath.Join(dir, "lab.json"))
	if err != nil || json.Unmarshal(data, &made) != nil {
		t.Fatalf("read the lab's record: %v", err)
	}
	card, err := net.InterfaceByName(fmt.Sprint("atoll-lab", made.ID))
	if err != nil {
		t.Fatal(err)
	}
	status := exec.Command(binary(t), "fleet", "status")
	status.Env = append(os.Environ(), "ATOLL_FLEET_KUBECONFIG="+filepath.Join(dir, "hub/data/admin.kubeconfig"))
	if out, err := status.CombinedOutput(); err != nil || !strings.Contains(string(out), " 301 connected") {
		t.Errorf("the fleet of 300 simulated shops and a real one: %v\n%s", err, out)
	}
	script("down")
	if left, err := os.ReadDir(parent); err != nil || len(left) != 0 {
		t.Errorf("make down leaves %v, %v", left, err)
	}
	if _, err := net.InterfaceByIndex(card.Index); err == nil {
		t.Errorf("make down leaves the interface %s", card.Name)
	}
	processes, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range processes {
		if line, err := os.ReadFile(path); err == nil && strings.Contains(string(line), parent) {
			t.Errorf("make down leaves a process: %s", strings.ReplaceAll(string(line), "\x00", " "))
		}
	}
}

// watchable signs in at the address and with the token that `make up` has ended with, and finds a rollout under way there.
func watchable(t *testing.T, out, caFile string) {
	t.Helper()
	said := regexp.MustCompile(`(https://\S+)/ +in a browser; sign in with the token (\S+)`).FindStringSubmatch(out)
	if said == nil {
		t.Fatalf("it does not say where the dashboard is:\n%s", out)
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	browser := &http.Client{Jar: jar, Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(t, caFile)}}}
	defer browser.CloseIdleConnections()
	ask := func(method, path, body string, into any) {
		r, err := http.NewRequestWithContext(t.Context(), method, said[1]+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Origin", said[1])
		answer, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		if err := json.NewDecoder(answer.Body).Decode(into); err != nil || answer.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s, %v", path, answer.Status, err)
		}
	}
	ask(http.MethodPost, "/ui/login", fmt.Sprintf(`{"token":%q}`, said[2]), &dashboard.Me{})
	eventually(t, 30*time.Second, "a rollout to watch", func() error {
		var board dashboard.Board
		ask(http.MethodGet, "/ui/api/board", "", &board)
		if news := dashboard.Text(board.News); !strings.Contains(news, "is rolling out in wave 1 of 3") {
			return fmt.Errorf("the dashboard says %q", news)
		}
		return nil
	})
}
