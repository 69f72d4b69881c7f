package fleet_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
)

// patroniConfig takes a name, an address, a directory and the directory of PostgreSQL's programs. It leaves every time
// and the mode of replication at Patroni's defaults. As in Debian's template, a former primary is rewound.
const patroniConfig = `scope: shop
name: %[1]s
restapi: {listen: "%[2]s:8008", connect_address: "%[2]s:8008"}
etcd3: {host: "%[2]s:2379"}
bootstrap:
  dcs: {postgresql: {use_pg_rewind: true, remove_data_directory_on_rewind_failure: true, remove_data_directory_on_diverged_timelines: true}}
  initdb: [data-checksums]
  pg_hba: [host all all all trust, host replication all all trust]
postgresql:
  listen: "%[2]s:5432"
  connect_address: "%[2]s:5432"
  data_dir: %[3]s/pg
  bin_dir: %[4]s
  pgpass: %[3]s/pgpass
  authentication: {superuser: {username: postgres, password: unchecked}, replication: {username: replicator, password: unchecked}}
  parameters: {unix_socket_directories: %[3]s}
`

// patroniShop is the usual alternative: etcd and Patroni on three machines, and on a fourth the till API behind HAProxy.
// The lab gives the machines their network and cuts their power. Their programs and files are this machine's.
type patroniShop struct {
	t        *testing.T
	root     string // of Debian's unpacked packages
	dir      string
	machines []*lab.Node
	stop     map[*lab.Node]func()
	sales    *salesLog
}

func openPatroniShop(t *testing.T) *patroniShop {
	root := os.Getenv("ATOLL_PATRONI")
	if root == "" {
		t.Skip("set ATOLL_PATRONI to the directory that `scripts/peers Patroni` prints")
	}
	site := lab.New(t, lab.Options{Binary: binary(t), Nodes: 4, Images: []string{}}).Site(1)
	p := &patroniShop{t: t, root: root, dir: t.TempDir(), machines: site.Nodes()[:3], stop: map[*lab.Node]func(){}}
	t.Cleanup(func() {
		for n, stop := range p.stop {
			stop()
			if log, err := os.ReadFile(filepath.Join(p.dir, n.Hostname()+".log")); t.Failed() {
				t.Log(n.Name(), tail(string(log), 40), err)
			}
		}
	})
	for _, n := range p.machines {
		p.startServer(n)
	}
	front := site.Node(4)
	p.boot(front, map[string]string{"till": string(tillBinary(t)), "haproxy.cfg": p.haproxyConfig()},
		"/mnt/usr/sbin/haproxy -db -f haproxy.cfg & PGHOST=127.0.0.1 PGPORT=5000 ./till")
	p.sales = newSalesLog(t, site, front.Address(), 2*time.Second)
	p.sales.address += ":8080"
	p.sales.start(t)
	return p
}

// haproxyConfig is the example of Patroni's package, with these servers.
func (p *patroniShop) haproxyConfig() string {
	example, err := os.ReadFile(filepath.Join(p.root, "usr/share/doc/patroni/examples/haproxy.cfg"))
	noError(p.t, err)
	config, _, _ := strings.Cut(string(example), "    server ")
	for _, n := range p.machines {
		config += fmt.Sprintf("    server %s %s:5432 maxconn 100 check port 8008\n", n.Hostname(), n.Address())
	}
	return config
}

func (p *patroniShop) startServer(n *lab.Node) {
	var members []string
	for _, m := range p.machines {
		members = append(members, fmt.Sprintf("%s=http://%s:2380", m.Hostname(), m.Address()))
	}
	programs, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	if err != nil || len(programs) == 0 {
		p.t.Fatal("PostgreSQL is missing: scripts/deps test")
	}
	config := fmt.Sprintf(patroniConfig, n.Hostname(), n.Address(), "/srv", programs[len(programs)-1])
	p.boot(n, map[string]string{"patroni.yml": config}, fmt.Sprintf(`rm -f pg/postmaster.pid .s.PGSQL.*
		/mnt/usr/bin/etcd --name %[1]s --initial-cluster %[3]s --listen-peer-urls http://%[2]s:2380 --initial-advertise-peer-urls http://%[2]s:2380 \
			--listen-client-urls http://%[2]s:2379 --advertise-client-urls http://%[2]s:2379 &
		/mnt/usr/bin/python3 /mnt/usr/bin/patroni patroni.yml`, n.Hostname(), n.Address(), strings.Join(members, ",")))
}

// boot runs a script as the user postgres in the network of a machine. It finds the packages at /mnt, and the machine's
// files in its working directory, /srv.
func (p *patroniShop) boot(n *lab.Node, files map[string]string, script string) {
	p.t.Helper()
	noError(p.t, n.PowerOn(p.t.Context()))
	pids, err := n.Processes()
	noError(p.t, err)
	home := filepath.Join(p.dir, n.Hostname())
	noError(p.t, os.MkdirAll(home, 0o755))
	for name, content := range files {
		noError(p.t, os.WriteFile(filepath.Join(home, name), []byte(content), 0o755))
	}
	log, err := os.OpenFile(home+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	noError(p.t, err)
	libraries, err := images.LibraryPath(p.root)
	noError(p.t, err)
	// The shell stays as PID 1, whose end is that of all others. It ends with its input, and so with the test.
	const prepare = `mount -t proc proc /proc; mount -t tmpfs shm /dev/shm; mount --bind "$1" /mnt; mount --bind "$2" /srv; chown postgres /srv; cd /srv
		nsenter --net=/proc/self/fd/3 setpriv --reuid postgres --regid postgres --clear-groups env LD_LIBRARY_PATH="$3" sh -c "$4" &
		read -r _`
	cmd := exec.Command("sh", "-ec", prepare, "sh", p.root, home, strings.ReplaceAll(libraries, p.root, "/mnt"), script)
	network, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pids[0]))
	noError(p.t, err)
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = []string{"PATH=/usr/bin:/bin", "HOME=/srv"}, log, log, []*os.File{network}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC, Unshareflags: syscall.CLONE_NEWNS}
	input, err := cmd.StdinPipe()
	noError(p.t, err)
	noError(p.t, errors.Join(cmd.Start(), log.Close(), network.Close()))
	p.stop[n] = func() {
		_ = input.Close()
		_ = cmd.Wait() // says that read has failed
	}
}

// awaitWhole returns the primary, when it has two replicas that follow it and the till sells.
func (p *patroniShop) awaitWhole() (primary *lab.Node) {
	p.t.Helper()
	called := time.Now()
	eventually(p.t, 5*time.Minute, "a primary with two replicas", func() error {
		ctx, cancel := context.WithTimeout(p.t.Context(), 5*time.Second)
		defer cancel()
		for _, primary = range p.machines {
			var status struct{ Replication []struct{ State string } }
			answer, err := p.sales.request(ctx, http.MethodGet, fmt.Sprintf("http://%s:8008/primary", primary.Address()), nil)
			if err != nil || json.Unmarshal([]byte(answer), &status) != nil {
				continue
			}
			if !slices.Equal(status.Replication, []struct{ State string }{{"streaming"}, {"streaming"}}) {
				return fmt.Errorf("the replicas of %s are %v", primary.Hostname(), status.Replication)
			}
			return p.sales.selling(called)
		}
		return errors.New("no primary")
	})
	return primary
}

// measureDeath counts lost sales and does not fail on them, because Patroni replicates asynchronously by default.
func (p *patroniShop) measureDeath(b *shopBench) {
	p.awaitWhole()
	time.Sleep(rand.N(10 * time.Second)) // Patroni renews its lease every 10 s
	primary, fault := p.awaitWhole(), time.Now()
	noError(p.t, primary.Kill(p.t.Context()))
	p.stop[primary]()
	eventually(p.t, 5*time.Minute, "sales", func() error { return p.sales.selling(fault) })
	resumed, _ := p.sales.resumed(fault, 0)
	lost, err := p.sales.lost(p.t.Context())
	noError(p.t, err)
	p.sales.forgive(lost)
	b.record("Patroni's primary dies, s", "Patroni", []milestone{
		{"**the reconnecting till sells**", resumed.Sub(fault).Seconds()}, {"acknowledged sales lost, count", float64(len(lost))},
	})
	p.startServer(primary)
}
