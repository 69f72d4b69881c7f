package fleet_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestServicesObeyGrantsAndHubReach(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	s := newTwoSites(t, 1)
	hub := s.hubs[0]
	bob := newPerson(hub, relay(t, hub), "bob", "viewer", "")
	grant := func(site string) {
		hub.atoll("fleet", "user", "grant", "bob", "--role", "operator", "--sites", "name="+site)
	}
	grant("hq")
	proxy, stop := bob.serviceProxy(t)

	t.Log("an operator of another site is refused")
	if _, err := connectThrough(t, proxy); err == nil {
		t.Fatal("bob has connected")
	}

	t.Log("an operator of the shop connects through the proxy, until the grant changes")
	grant("shop-7")
	var open *pgx.Conn
	eventually(t, time.Minute, "a connection", func() (err error) {
		open, err = connectThrough(t, proxy)
		return err
	})
	noError(t, open.Ping(t.Context()))
	grant("hq")
	eventually(t, time.Minute, "the end of the connection", func() error {
		if open.Ping(t.Context()) == nil {
			return errors.New("it still works")
		}
		return nil
	})
	if errs := stop(); !strings.Contains(errs, "not an operator of a site named shop-7") {
		t.Errorf("the proxy printed: %s", errs)
	}

	t.Log("hub-reach at the shop overrules its export, its allow list and the hub's grants")
	hub.atoll("fleet", "user", "grant", "bob", "--role", "admin", "--sessions", "shell,tunnel,reboot", "--all-sites")
	settings := "hub-reach: viewer\nhub-allow: [shell, reboot, 'localhost:6443']\n"
	noError(t, s.shop.WriteFile("/etc/atoll/config.yaml", []byte(settings), 0o600))
	noError(t, s.shop.Restart(t.Context()))
	stock := s.addressOf("stock")
	eventually(t, 2*time.Minute, "a refusal that names hub-reach", func() error {
		if _, err := s.connect(stock); err == nil {
			t.Fatal("the head office has connected")
		}
		out, err := onNode(t, s.hq, "atoll", "kubectl", "get", "serviceimport", "stock", "-o", "jsonpath={.status.conditions[*].message}")
		if err == nil && !strings.Contains(out, "hub-reach") {
			err = fmt.Errorf("the import says %q", out)
		}
		return err
	})
	node := "shop-7/" + s.shop.Hostname()
	bob.isRefused(t, "hub-reach", "ssh", node)
	bob.isRefused(t, "hub-reach", "tunnel", node, "localhost:6443", "--stdio")
	bob.isRefused(t, "hub-reach", "site", "reboot", node, "--dry-run")
}

// serviceProxy runs `atoll fleet service proxy`. stop ends the command and returns its standard error.
func (p *person) serviceProxy(t *testing.T) (address string, stop func() string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cmd := p.command(ctx, "fleet", "service", "proxy", "--listen", "0")
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.StdoutPipe()
	noError(t, err)
	noError(t, cmd.Start())
	stop = func() string { cancel(); _ = cmd.Wait(); return errs.String() }
	t.Cleanup(func() { stop() })
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("%v: %s", err, stop())
	}
	return strings.TrimSpace(strings.TrimPrefix(line, "Listening on ")), stop
}

// connectThrough opens a session of the shop's PostgreSQL with the CONNECT method of an HTTP proxy.
func connectThrough(t *testing.T, proxy string) (*pgx.Conn, error) {
	t.Helper()
	cfg, err := pgx.ParseConfig("postgres://postgres@" + proxy + "/postgres?sslmode=disable&connect_timeout=20")
	noError(t, err)
	cfg.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { _ = conn.Close() })
		if _, err := fmt.Fprintf(conn, "CONNECT %[1]s:5432 HTTP/1.1\r\nHost: %[1]s:5432\r\n\r\n", stockAtShop); err != nil {
			return nil, err
		}
		// PostgreSQL's client speaks first, so the reader cannot take more than the proxy's response.
		response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: http.MethodConnect})
		if err == nil && response.StatusCode != http.StatusOK {
			err = errors.New(response.Status)
		}
		return conn, err
	}
	return pgx.ConnectConfig(t.Context(), cfg)
}
