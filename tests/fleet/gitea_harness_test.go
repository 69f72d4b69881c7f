package fleet_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

const giteaConfig = `[server]
HTTP_ADDR = %s
HTTP_PORT = %d
ROOT_URL = %s/
PROTOCOL = https
CERT_FILE = %s/cert.pem
KEY_FILE = %[4]s/key.pem
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[actions]
ENABLED = false
`

// gitea is a real Git host with the private repository ann/shops.
type gitea struct {
	t               *testing.T
	dir, url, token string
	server          *exec.Cmd
}

func startGitea(t *testing.T) *gitea {
	t.Helper()
	program := os.Getenv("ATOLL_GITEA")
	if program == "" {
		t.Skip("needs Gitea in ATOLL_GITEA: scripts/peers Gitea")
	}
	address := porttest.Reserve(t)
	// Gitea does not run as root, and another user may reach neither t.TempDir nor the checkout.
	g := &gitea{t: t, dir: checktest.Must(os.MkdirTemp("", "gitea")), url: "https://" + address.String()}
	t.Cleanup(func() { noError(t, os.RemoveAll(g.dir)) })
	noError(t, os.WriteFile(g.dir+"/gitea", checktest.Must(os.ReadFile(program)), 0o700))
	noError(t, os.WriteFile(g.dir+"/app.ini", fmt.Appendf(nil, giteaConfig, address.Addr(), address.Port(), g.url, g.dir), 0o600))
	if user := giteaUser(); user != nil {
		for _, name := range []string{".", "gitea", "app.ini"} {
			noError(t, os.Chown(filepath.Join(g.dir, name), int(user.Uid), int(user.Gid)))
		}
	}
	g.run("cert --ca --host " + address.Addr().String())
	g.run("migrate")
	g.run("admin user create --username ann --email ann@example.com --random-password --must-change-password=false")
	g.token = g.newToken("all")
	g.server = g.command(context.Background(), "web")
	noError(t, g.server.Start())
	t.Cleanup(func() {
		_ = syscall.Kill(-g.server.Process.Pid, syscall.SIGKILL) // with its Git processes
		_ = g.server.Wait()
	})
	eventually(t, 2*time.Minute, "a repository at Gitea", func() error {
		return g.call(http.MethodPost, "/user/repos", `{"name": "shops", "private": true}`, nil)
	})
	return g
}

func (g *gitea) caFile() string { return g.dir + "/cert.pem" }

func giteaUser() *syscall.Credential {
	if os.Getuid() != 0 {
		return nil
	}
	return &syscall.Credential{Uid: 65534, Gid: 65534}
}

func (g *gitea) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, g.dir+"/gitea", append([]string{"--config", g.dir + "/app.ini"}, strings.Fields(line)...)...)
	cmd.Dir, cmd.Env = g.dir, []string{"HOME=" + g.dir, "GITEA_WORK_DIR=" + g.dir, "PATH=/usr/bin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: giteaUser(), Setpgid: true}
	return cmd
}

func (g *gitea) run(line string) string {
	g.t.Helper()
	out, err := g.command(g.t.Context(), line).CombinedOutput()
	if err != nil {
		g.t.Fatalf("gitea %s: %v\n%s", line, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (g *gitea) newToken(scope string) string {
	return tail(g.run("admin user generate-access-token --raw --username ann --token-name "+scope+" --scopes "+scope), 1)
}

func (g *gitea) call(method, path, body string, out any) error {
	request := checktest.Must(http.NewRequestWithContext(g.t.Context(), method, g.url+"/api/v1"+path, strings.NewReader(body)))
	request.Header.Set("Authorization", "token "+g.token)
	request.Header.Set("Content-Type", "application/json")
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: pool(g.t, g.caFile())}}
	response, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	data, err := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s: %s", response.Status, data)
	}
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(data, out)
}

// feed makes Gitea the worktree's origin, and the hub's source.
func (g *gitea) feed(w *worktree) {
	w.env = append(w.env, "GIT_SSL_CAINFO="+g.caFile())
	w.git("remote", "add", "origin", strings.Replace(g.url, "//", "//ann:"+g.token+"@", 1)+"/ann/shops.git")
	w.git("push", "origin", "main")
	w.h.kubectl("-n", "atoll-fleet", "create", "secret", "generic", "upstream", "--from-file", "ca.crt="+g.caFile(),
		"--from-literal", "username=ann", "--from-literal", "password="+g.newToken("read:repository"))
	w.h.kubectl("patch", "source", "fleet", "--type", "merge", "-p",
		`{"spec": {"type": "Git", "url": "`+g.url+`/ann/shops.git", "secretRef": "upstream"}}`)
}

// runManual runs commands of the manual in dir, with the binary under test as atoll and kubectl.
func runManual(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	bin := t.TempDir()
	noError(t, os.Symlink(binary(t), bin+"/atoll"))
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", "kubectl() { atoll kubectl \"$@\"; }\n"+script)
	cmd.Dir, cmd.Env = dir, append([]string{"HOME=" + dir, "PATH=" + bin + ":" + os.Getenv("PATH")}, env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}
