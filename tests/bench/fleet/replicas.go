package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
)

const databaseURL = "postgres://atoll@127.0.0.1:5432/postgres?sslmode=disable"

// postgres is a server with its default settings, so commits are durable.
type postgres struct {
	bin, dir string
	cmd      *exec.Cmd
}

func startPostgres(ctx context.Context) (_ *postgres, err error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	owner, err := user.Lookup("postgres") // the server refuses to run as root
	if len(found) == 0 || err != nil {
		return nil, errors.New("replicas need PostgreSQL's server: run scripts/deps test")
	}
	uid, _ := strconv.Atoi(owner.Uid) // always digits on Linux
	gid, _ := strconv.Atoi(owner.Gid)
	p := &postgres{bin: found[len(found)-1]}
	if p.dir, err = os.MkdirTemp("", "atoll-bench-postgres-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.stop())
		}
	}()
	if err := os.Chown(p.dir, uid, gid); err != nil {
		return nil, err
	}
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(p.bin, name), args...)
		cmd.Dir = p.dir
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
		return cmd
	}
	if out, err := command("initdb", "-D", "data", "-U", "atoll", "-A", "trust", "--no-sync").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("initdb: %w\n%s", err, out)
	}
	server := command("postgres", "-D", "data", "-k", p.dir, "-c", "listen_addresses=127.0.0.1")
	if err := server.Start(); err != nil {
		return nil, err
	}
	p.cmd = server
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for command("pg_isready", "-q", "-h", "127.0.0.1").Run() != nil {
		if err := wait(ctx, 200*time.Millisecond); err != nil {
			return nil, fmt.Errorf("wait for PostgreSQL: %w", err)
		}
	}
	return p, nil
}

func (p *postgres) stop() error {
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(syscall.SIGQUIT)
		_ = p.cmd.Wait() // its status says nothing after that signal
	}
	return os.RemoveAll(p.dir)
}

// cpuSeconds is the CPU time of the server and of its backends, those that have ended included. It is 0 without a server.
func (p *postgres) cpuSeconds() float64 {
	if p == nil {
		return 0
	}
	pid := p.cmd.Process.Pid
	pids := []int{pid}
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	var ended float64
	for _, file := range stats {
		data, _ := os.ReadFile(file) // the process may have ended
		_, rest, _ := strings.Cut(string(data), ") ")
		fields := strings.Fields(rest)
		id, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		const parent, childrenUser, childrenSystem, ticksPerSecond = 1, 13, 14, 100
		switch {
		case len(fields) <= childrenSystem:
		case id == pid:
			inUser, _ := strconv.ParseFloat(fields[childrenUser], 64)
			inSystem, _ := strconv.ParseFloat(fields[childrenSystem], 64)
			ended = (inUser + inSystem) / ticksPerSecond
		case fields[parent] == strconv.Itoa(pid):
			pids = append(pids, id)
		}
	}
	return gauge.CPU(pids) + ended
}

// sizeBytes is the size of the tables and indexes of the database.
func (p *postgres) sizeBytes(ctx context.Context) (int64, error) {
	return p.number(ctx, "SELECT pg_database_size('postgres')")
}

// writes counts what a server has written since its start.
type writes struct{ logBytes, transactions int64 }

// writes is zero without a server.
func (p *postgres) writes(ctx context.Context) (w writes, err error) {
	if p == nil {
		return w, nil
	}
	if w.logBytes, err = p.number(ctx, "SELECT pg_current_wal_lsn() - '0/0'"); err != nil {
		return w, err
	}
	// Only transactions that write get an ID.
	w.transactions, err = p.number(ctx, "SELECT pg_snapshot_xmax(pg_current_snapshot())")
	return w, err
}

func (p *postgres) number(ctx context.Context, query string) (int64, error) {
	out, err := exec.CommandContext(ctx, filepath.Join(p.bin, "psql"), "-At", "-c", query, databaseURL).Output()
	if err != nil {
		return 0, fmt.Errorf("psql: %w", err)
	}
	return strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
}

// asReplicas gives each hub an address of its own and the shared database. The kernel balances the connections to
// hubAddress over them, so no proxy takes a share of the cores.
func asReplicas(ctx context.Context, hubs []*hub, dir string) error {
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, []byte(rand.Text()+rand.Text()), 0o600); err != nil {
		return err
	}
	var targets []string
	for i, h := range hubs {
		ip := fmt.Sprintf("127.0.1.%d", i+1)
		h.address = ip + ":" + hubPort
		h.args = []string{"--url", "https://" + hubAddress, "--peer-url", "https://" + h.address, "--datastore", databaseURL, "--secret-file", secret}
		targets = append(targets, fmt.Sprintf("%d : %s", i, ip))
	}
	nft := exec.CommandContext(ctx, "nft", "-f", "-")
	nft.Stdin = strings.NewReader(fmt.Sprintf(`table ip balancer {
	chain output {
		type nat hook output priority -100
		ip daddr 127.0.0.1 tcp dport %s dnat to numgen inc mod %d map { %s }
	}
}
`, hubPort, len(hubs), strings.Join(targets, ", ")))
	if out, err := nft.CombinedOutput(); err != nil {
		return fmt.Errorf("balance connections: %w: %s", err, out)
	}
	return nil
}
