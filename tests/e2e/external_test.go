package e2e_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/pkg/datastore/external/mysqltest"
	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestExternalDatastores runs a server on databases that somebody else looks after, and restarts it.
func TestExternalDatastores(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.Databases, tier.Etcd)
	for _, database := range []struct {
		name  string
		start func(t *testing.T) (endpoint string)
	}{
		{"PostgreSQL", func(t *testing.T) string { return postgrestest.Start(t, "kubernetes") }},
		{"MariaDB", func(t *testing.T) string { return mysqltest.Start(t, "kubernetes") }},
		{"etcd", startEtcd},
	} {
		t.Run(database.name, func(t *testing.T) {
			endpoint := database.start(t)
			n1 := newLab(t, lab.Options{}).Site(1).Node(1)
			must(t, n1.PowerOn(within(t, 30*time.Second, "powering on")))
			endpoint = reachable(t, endpoint, n1)
			must(t, n1.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--datastore-endpoint", endpoint) }))
			must(t, n1.Start(within(t, 30*time.Second, "starting")))
			working(t, n1)
			onNode(t, n1, "atoll", "kubectl", "create", "configmap", "kept", "--from-literal=a=b")
			restart(t, n1)
			if got := onNode(t, n1, "atoll", "kubectl", "get", "configmap", "kept", "-o", "jsonpath={.data.a}"); got != "b" {
				t.Errorf("after a restart the object holds %q", got)
			}
			if r := runOnNode(t, n1, "ls", dataDir+"/server/db/state.db"); r.code == 0 {
				t.Error("the node has a datastore of its own")
			}
			reportsThatItHasNoBackups(t, n1)
		})
	}
}

func reportsThatItHasNoBackups(t *testing.T, n *lab.Node) {
	owner, err := age.GenerateX25519Identity()
	must(t, err)
	settings := "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {backups: {recipients: [" + owner.Recipient().String() + "]}}\n"
	eventually(t, time.Minute, "the SiteSettings being taken", func(ctx context.Context) error {
		_, err := n.ExecInput(ctx, []byte(settings), "atoll", "kubectl", "apply", "--validate=false", "-f", "-")
		return err
	})
	for _, argv := range [][]string{
		{"atoll", "status"},
		{"atoll", "kubectl", "get", "sitesettings", "atoll", "-o", `jsonpath={.status.conditions[?(@.status=="False")].message}`},
	} {
		eventually(t, time.Minute, "a report on spec.backups", func(context.Context) error {
			if r := runOnNode(t, n, argv...); !strings.Contains(r.out, "nothing is backed up") {
				return errors.New(r.String())
			}
			return nil
		})
	}
}

// startEtcd runs a stock etcd of the test's own.
func startEtcd(t *testing.T) string {
	program := filepath.Join(repository(t), "out/datastore/bin/etcd")
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("%v\nTry:   scripts/datastore build", err)
	}
	clients, peers := "http://"+porttest.Reserve(t).String(), "http://"+porttest.Reserve(t).String()
	etcd := exec.Command(program, "--data-dir", t.TempDir(), "--listen-client-urls", clients, "--advertise-client-urls", clients,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers, "--log-level", "error")
	etcd.Stderr, etcd.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, etcd.Start())
	t.Cleanup(func() {
		_ = etcd.Process.Kill()
		_ = etcd.Wait()
	})
	eventually(t, 30*time.Second, "etcd answering", func(ctx context.Context) error {
		_, err := get(ctx, clients+"/health")
		return err
	})
	return clients
}

// reachable returns an endpoint on this machine's loopback as a node can reach it.
func reachable(t *testing.T, endpoint string, n *lab.Node) string {
	t.Helper()
	probe, err := net.Dial("udp", net.JoinHostPort(n.Address().String(), "9")) // sends nothing, but chooses an address
	must(t, err)
	host := probe.LocalAddr().(*net.UDPAddr).IP.String()
	_ = probe.Close()
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	at := strings.Index(endpoint, "127.0.0.1:")
	end := at + strings.IndexFunc(endpoint[at:]+"/", func(r rune) bool { return r == '/' || r == ')' })
	to := endpoint[at:end]
	go func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			go relay(from, to)
		}
	}()
	return endpoint[:at] + l.Addr().String() + endpoint[end:]
}

func relay(from net.Conn, address string) {
	defer from.Close()
	to, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer to.Close()
	go func() {
		_, _ = io.Copy(to, from)
		_ = to.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(from, to)
}
