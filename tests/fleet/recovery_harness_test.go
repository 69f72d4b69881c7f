package fleet_test

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/lab"
)

const terminalPIN = "4711-of-the-card-terminal"

// chain is the example fleet with backups to the hub and a secret, and its owner's key.
type chain struct {
	t       *testing.T
	hub     *hubProcess
	key     string // file
	release string
}

func keyFile(t *testing.T) (path, recipient string) {
	t.Helper()
	key, err := age.GenerateX25519Identity()
	noError(t, err)
	return write(t, key.String()+"\n"), key.Recipient().String()
}

func openChain(t *testing.T, l *lab.Lab) *chain {
	t.Helper()
	c := &chain{t: t, hub: hubInLab(t, l)}
	c.hub.start()
	w := newWorktree(c.hub, "ann")
	noError(t, os.CopyFS(w.dir, os.DirFS("../../manifests/examples/fleet")))
	var recipient string
	c.key, recipient = keyFile(t)
	secret := filepath.Join(w.dir, "apps", "base", "terminal.yaml")
	manifest := "apiVersion: v1\nkind: Secret\nmetadata: {name: terminal, namespace: shop}\nstringData: {pin: " + terminalPIN + "}\n"
	noError(t, os.WriteFile(secret, []byte(manifest), 0o600))
	c.hub.atoll("fleet", "secret", "encrypt", secret)
	w.commit("the example, with backups", map[string]string{
		"apps/backups/app.yaml":      "{}\n",
		"apps/backups/settings.yaml": "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {backups: {recipients: [" + recipient + "]}}\n",
	})
	c.release = w.push()
	return c
}

// install gives blank nodes a site token.
func (c *chain) install(token string, nodes ...*lab.Node) {
	c.t.Helper()
	ca, err := os.ReadFile(c.hub.caFile())
	noError(c.t, err)
	for _, n := range nodes {
		err := n.Configure(func(config *lab.Config) {
			config.Args = []string{"--token", token, "--hub", c.hub.url(), "--hub-ca-file", "/etc/atoll/hub-ca.crt"}
		})
		noError(c.t, cmp.Or(err, n.WriteFile("/etc/atoll/hub-ca.crt", ca, 0o600)))
	}
}

// add prepares a shop of one node.
func (c *chain) add(name string, n *lab.Node) {
	c.t.Helper()
	c.install(c.hub.atoll("fleet", "site", "add", name, "--servers", "1", "--label", "town="+name, "--variable", "shopName="+name), n)
}

// awaitShown waits until `site show` matches a pattern, and returns what it printed.
func (c *chain) awaitShown(name, pattern string) (out string) {
	c.t.Helper()
	eventually(c.t, 5*time.Minute, name+" showing "+pattern, func() (err error) {
		if out, err = c.hub.ask("fleet", "site", "show", name); err == nil && !regexp.MustCompile(pattern).MatchString(out) {
			err = fmt.Errorf("it shows\n%s", out)
		}
		return err
	})
	return out
}

func (c *chain) awaitTrading(name string) {
	c.t.Helper()
	c.awaitShown(name, "Connected, release "+c.release+"\n")
}

func (c *chain) on(n *lab.Node, args ...string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 150*time.Second)
	defer cancel()
	out, err := n.Exec(ctx, append([]string{"atoll"}, args...)...)
	if err != nil {
		c.t.Fatalf("atoll %s on %s: %v\n%s", strings.Join(args, " "), n.Name(), err, out)
	}
	return out
}

// backUp returns when the hub knows of the backup.
func (c *chain) backUp(name string, n *lab.Node) {
	c.t.Helper()
	c.on(n, "backup", "now")
	c.on(n, "backup", "verify")
	c.awaitShown(name, `shop/data-ledger-0 +healthy .* current +\S+ ago`)
}

func (c *chain) refuses(want string, args ...string) {
	c.t.Helper()
	if out, err := c.hub.ask(append([]string{"fleet", "site"}, args...)...); err == nil || !strings.Contains(err.Error(), want) {
		c.t.Errorf("%v: %s, %v; want a refusal with %q", args, out, err, want)
	}
}

func (c *chain) burn(n *lab.Node) {
	c.t.Helper()
	noError(c.t, errors.Join(n.Kill(c.t.Context()), n.Blank(c.t.Context())))
}

// tokenOf begins a recovery that waits for blank nodes, interrupts the command, and returns the nodes' token.
func (c *chain) tokenOf(args ...string) string {
	c.t.Helper()
	_, printed, err := c.hub.try(slices.Concat([]string{"fleet", "site"}, args, []string{"--key", c.key, "--timeout", "1s"})...)
	token := regexp.MustCompile(`ATOLL_TOKEN=(\S+);`).FindStringSubmatch(printed)
	if err == nil || token == nil {
		c.t.Fatalf("%v: %v\n%s", args, err, printed)
	}
	return token[1]
}

// recover runs `atoll fleet site ...` to its end, logs its progress, and returns its result.
func (c *chain) recover(args ...string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 15*time.Minute) // new nodes may first have to upgrade
	defer cancel()
	argv := slices.Concat(c.hub.in, []string{binary(c.t), "fleet", "site"}, args, []string{"--key", c.key})
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "ATOLL_FLEET_KUBECONFIG="+c.hub.kubeconfig(), "HOME="+c.t.TempDir())
	var result strings.Builder
	cmd.Stdout = &result
	progress, err := cmd.StderrPipe()
	began := time.Now()
	noError(c.t, cmp.Or(err, cmd.Start()))
	for lines := bufio.NewScanner(progress); lines.Scan(); {
		c.t.Log(lines.Text())
	}
	if err := cmd.Wait(); err != nil {
		c.t.Fatalf("%v: %v\n%s", args, err, result.String())
	}
	c.t.Logf("%s took %s:\n%s", strings.Join(args, " "), time.Since(began).Round(time.Second), result.String())
	return result.String()
}

// counter is a shop's till as the LAN sees it, through the Ingress of the example's app pos.
type counter struct {
	t             *testing.T
	address, host string
}

func (c counter) get(path string) (string, error) {
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "http://"+c.address+path, nil)
	if err != nil {
		return "", err
	}
	request.Host = c.host
	body, err := checktest.Body((&http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}).Do(request))
	return strings.TrimSpace(body), err
}

// sales returns the first list that the till gives.
func (c counter) sales() (list string) {
	c.t.Helper()
	eventually(c.t, 3*time.Minute, "an answer of the till", func() (err error) {
		list, err = c.get("/sales")
		return err
	})
	return strings.ReplaceAll(list, "\n", ", ")
}

func (c counter) sell(items ...string) {
	c.t.Helper()
	c.sales()
	for _, item := range items {
		if _, err := c.get("/sales?add=" + item); err != nil {
			c.t.Fatalf("sell %s: %v", item, err)
		}
	}
}

func (c counter) expect(want string) {
	c.t.Helper()
	if got := c.sales(); got != want {
		c.t.Fatalf("the till at %s %s lists %q, want %q", c.address, c.host, got, want)
	}
}
